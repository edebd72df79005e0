//  The addresses of the proxies of a cluster, which their clients receive as member list.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import Glibc
import JSON
import Logging
import NIOCore
import RuntimeCore

/// Registers this proxy, and follows the registrations of all. Callable from any thread.
package final class ProxyDirectory: Sendable {
    package struct Settings: Sendable, Hashable {
        /// The address of this proxy for clients. If it is empty, MemberList returns the members of
        /// the cluster instead of the proxies.
        package var address: String
        /// The key prefix under which the proxies register. If it is empty, this proxy does not
        /// register.
        package var prefix: String
        /// The time to live of the registration.
        package var seconds: Int64

        package init(address: String, prefix: String, seconds: Int64) {
            self.address = address
            self.prefix = prefix
            self.seconds = seconds
        }
    }

    private static let requestTimeout = TimeAmount.seconds(5)
    private static let retryDelay = Duration.seconds(1)

    private let settings: Settings
    private let namespace: KeyNamespace
    private let client: Client
    private let logger: Logger
    /// The registered proxies by key.
    private let registered = Locked<[Bytes: ClusterMember]>([:])

    init(_ settings: Settings, namespace: KeyNamespace, client: Client, logger: Logger) {
        self.settings = settings
        self.namespace = namespace
        self.client = client
        self.logger = logger
    }

    func method(_ forwarder: Forwarder) -> MethodDescriptor {
        .serving(MemberListRequest.method) {
            (request: MemberListRequest, call: ServerCall<MemberListResponse>) in
            if !self.settings.address.isEmpty {
                return call.respond(MemberListResponse(members: self.members))
            }
            forwarder.request(request, for: call) { call.respond($0) }
        }
    }

    /// The registered proxies, or only this proxy if there are no registrations.
    var members: [ClusterMember] {
        let known = registered.withLock { $0 }.sorted { $0.key < $1.key }.map(\.value)
        return known.isEmpty
            ? [ClusterMember(name: ProxyDirectory.hostName, clientURLs: [settings.address])]
            : known
    }

    private static let hostName: String = {
        var name = [CChar](repeating: 0, count: 256)
        guard gethostname(&name, name.count - 1) == 0 else { return "" }
        return String(
            decoding: name.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self)
    }()

    // MARK: Registration

    /// Registers this proxy and follows the registrations, until the task is cancelled. The
    /// registration is then deleted.
    func run() async {
        guard !settings.prefix.isEmpty else { return }
        await withTaskGroup { group in
            group.addTask { await self.repeatedly("failed to create a session", self.register) }
            group.addTask {
                await self.repeatedly("failed to establish endpoint watch", self.follow)
            }
        }
    }

    private func repeatedly(
        _ failure: Logger.Message, _ body: () async throws(GRPCStatus) -> Void
    ) async {
        while !Task.isCancelled {
            do throws(GRPCStatus) {
                try await body()
            } catch {
                if Task.isCancelled { return }
                logger.warning(failure, metadata: ["error": "\(error)"])
            }
            try? await Task.sleep(for: ProxyDirectory.retryDelay)
        }
    }

    private func register() async throws(GRPCStatus) {
        try await Session.run(client, seconds: settings.seconds) {
            [self] session throws(GRPCStatus) in
            let request = PutRequest(
                key: namespace.key(Bytes("\(settings.prefix)/\(settings.address)")),
                value: Self.record(address: settings.address, name: Self.hostName),
                lease: session.lease)
            try await client.call(request, timeout: Self.requestTimeout, isIdempotent: true)
            logger.info(
                "registered session with lease",
                metadata: ["addr": "\(settings.address)", "lease-ttl": "\(settings.seconds)"])
            while !Task.isCancelled { try? await Task.sleep(for: .seconds(3_600)) }
        }
    }

    private func follow() async throws(GRPCStatus) {
        let key = namespace.key(Bytes(settings.prefix + "/"))
        let end = RangeEnd.of(prefix: key)
        let found = try await client.call(
            RangeRequest(key: key, rangeEnd: end), timeout: Self.requestTimeout)
        registered.withLock { registered in
            registered = [:]
            for record in found.kvs {
                registered[record.key] = ProxyDirectory.member(of: record.value)
            }
        }
        let request = WatchCreateRequest(
            key: key, rangeEnd: end, startRevision: (found.header?.revision ?? 0) &+ 1)
        let stream = client.watch(request)
        while let response = try await stream.next(), !response.canceled {
            registered.withLock { registered in
                for event in response.events {
                    guard let record = event.kv else { continue }
                    registered[record.key] =
                        event.type == .put ? ProxyDirectory.member(of: record.value) : nil
                }
            }
        }
    }

    // MARK: Records

    /// Writes a registration in the format of etcd's naming library.
    static func record(address: String, name: String) -> Bytes {
        let metadata = JSONValue.quoted("{\"name\":\(JSONValue.quoted(name))}")
        return Bytes("{\"Op\":0,\"Addr\":\(JSONValue.quoted(address)),\"Metadata\":\(metadata)}")
    }

    static func member(of record: Bytes) -> ClusterMember? {
        guard let record = try? JSONValue.parse(record), let address = record["Addr"]?.text else {
            return nil
        }
        let metadata = record["Metadata"]?.bytes.flatMap { try? JSONValue.parse($0) }
        return ClusterMember(name: metadata?["name"]?.text ?? "", clientURLs: [address])
    }
}

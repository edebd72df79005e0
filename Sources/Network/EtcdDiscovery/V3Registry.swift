//  A discovery token in the v3 key space of an etcd cluster.

package import EtcdClient
import EtcdNet
import EtcdProto
package import NIOCore
import RuntimeCore

package struct V3Registry: DiscoveryRegistry {
    /// A watch without events is restarted after this time.
    private static let waitTimeout = TimeAmount.minutes(5)

    private let client: Client
    /// The prefix of the token's keys: `/_etcd/registry/TOKEN`.
    private let prefix: String
    private let requestTimeout: TimeAmount

    package init(_ client: Client, token: String, requestTimeout: TimeAmount) {
        self.client = client
        self.requestTimeout = requestTimeout
        prefix = V3Registry.cleaned("/_etcd/registry/" + token)
    }

    /// Cleans a path as Go's `path.Join` does: no empty segments and no dots.
    static func cleaned(_ path: String) -> String {
        var segments: [Substring] = []
        for segment in path.split(separator: "/") {
            switch segment {
            case "..": _ = segments.popLast()
            case ".": break
            default: segments.append(segment)
            }
        }
        return "/" + segments.joined(separator: "/")
    }

    private var membersPrefix: String { prefix + "/members/" }

    func size() async throws(RegistryFailure) -> String? {
        let reply = try await call(RangeRequest(key: Bytes(prefix + "/_config/size")))
        return reply.kvs.first { _ in true }?.value.text
    }

    func registrations() async throws(RegistryFailure) -> Registrations {
        let reply = try await call(
            RangeRequest(key: Bytes(membersPrefix), rangeEnd: membersEnd))
        var found: [(created: Int64, member: RegisteredMember)] = []
        for entry in reply.kvs {
            let value = entry.value.text
            guard value.contains("=") else { continue }
            let id = entry.key.dropFirst(membersPrefix.utf8.count).text
            found.append((entry.createRevision, RegisteredMember(id: id, value: value)))
        }
        found.sort { $0.created < $1.created }
        return Registrations(
            members: found.map(\.member),
            position: UInt64(max(0, reply.header?.revision ?? 0)))
    }

    private var membersEnd: Bytes { RangeEnd.of(prefix: Bytes(membersPrefix)) }

    /// Overwrites an existing registration, so that a member that has lost its data can register
    /// again.
    func register(_ member: RegisteredMember) async throws(RegistryFailure) -> Bool {
        let request = PutRequest(key: Bytes(membersPrefix + member.id), value: Bytes(member.value))
        try await call(request)
        return true
    }

    func waitForEvent(after position: UInt64) async throws(RegistryFailure) {
        let request = WatchCreateRequest(
            key: Bytes(membersPrefix), rangeEnd: membersEnd,
            startRevision: V3Registry.revision(after: position))
        do throws(GRPCStatus) {
            try await firstToFinish { () throws(GRPCStatus) in
                for try await response in client.watch(request) where !response.events.isEmpty {
                    return
                }
            } or: { () throws(GRPCStatus) in
                try await (NIODeadline.now() + Self.waitTimeout).wait()
            }
        } catch {
            throw V3Registry.failure(error)
        }
    }

    /// Returns the start revision for a watch of the changes after `position`. If that number would
    /// overflow, returns 0, which means "from now on".
    static func revision(after position: UInt64) -> Int64 { Int64(exactly: position &+ 1) ?? 0 }

    /// Creates a token, which contains the size of the new cluster.
    func create(size: Int) async throws(RegistryFailure) {
        let request = PutRequest(
            key: Bytes(prefix + "/_config/size"), value: Bytes(String(size)))
        try await call(request)
    }

    @discardableResult
    private func call<Request: ClientRequest>(
        _ request: Request
    ) async throws(RegistryFailure) -> Request.Response {
        do throws(GRPCStatus) {
            // Retrying a registration has no further effect.
            return try await client.call(request, timeout: requestTimeout, isIdempotent: true)
        } catch {
            throw V3Registry.failure(error)
        }
    }

    /// Classifies an error. It is permanent if waiting cannot resolve it.
    static func failure(_ status: GRPCStatus) -> RegistryFailure {
        let final: [GRPCStatus.Code] = [
            .invalidArgument, .permissionDenied, .unauthenticated, .unimplemented,
        ]
        return final.contains(status.code)
            ? .permanent(DiscoveryError(status.description)) : .transient(status.description)
    }
}

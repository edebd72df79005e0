//  The gRPC proxy: its services, pages and background work.

package import EtcdClient
import EtcdGRPC
package import EtcdHTTPClient
package import EtcdHTTPServer
package import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
package import EtcdTLS
package import Logging
import NIOCore
package import RuntimeCore

/// A proxy that serves the v3 API by forwarding calls to a cluster. Callable from any thread.
package final class GRPCProxy: Sendable {
    package struct Settings: Sendable, Hashable {
        /// The address for clients, and the registration of this proxy.
        package var directory: ProxyDirectory.Settings
        /// The prefix of all keys; empty for none.
        package var namespace = ""
        /// How long the response to a serializable range is served from the cache.
        package var cacheAgeMax = Duration.seconds(10)
        /// Whether revisions of serializable reads never decrease.
        package var isOrdered = false
        /// The prefix of the leasing keys, by which the proxy owns keys and serves their reads
        /// itself; empty to disable that.
        package var leasingPrefix = ""
        /// The interval at which the endpoints are replaced by the client URLs of the members;
        /// `nil` for never.
        package var syncInterval: Duration?
        /// Whether all requests and responses are logged.
        package var logsMessages = false

        package init(directory: ProxyDirectory.Settings) { self.directory = directory }
    }

    /// Serves client listeners.
    package let clientHandler: any HTTPHandler
    /// Serves listeners with health and metrics only.
    package let pageHandler: any HTTPHandler
    private let settings: Settings
    private let connections: MemberConnections
    /// The client for the proxy's own calls.
    private let client: Client
    private let dispatchers: ReplyDispatchers
    private let directory: ProxyDirectory
    private let leasing: LeasingKV?
    private let keys: ForwardedKV
    private let logger: Logger

    /// - Parameters:
    ///   - cluster: the endpoints of the members, and how to connect to them.
    ///   - tls: created from `cluster`.
    ///   - requests: for the metrics of a member.
    ///   - statistics: writes the metrics of the process.
    package init(
        _ settings: Settings, cluster: ClientSettings, tls: TLSContext, requests: HTTPClient,
        loops: EventLoops, logger: Logger,
        statistics: @escaping @Sendable (inout MetricsText) -> Void
    ) {
        self.settings = settings
        self.logger = logger
        var cluster = cluster
        // As in etcd's proxy, a call waits for a member as long as its client does.
        cluster.outageTimeout = nil
        let budget = cluster.connection.budget
        // The proxy holds each response as a whole.
        cluster.connection.messageBytesMax = min(
            cluster.connection.messageBytesMax, budget?.allocationMax ?? .max)
        connections = MemberConnections(cluster, tls: tls, loops: loops.all)
        let clients = connections.clients
        let client = clients[clients.count - 1]
        self.client = client
        let watchProbe = connections.watchProbe
        dispatchers = ReplyDispatchers(loops.all)
        let namespace = KeyNamespace(Bytes(settings.namespace))
        let counters = ProxyCounters()
        let forwarder = Forwarder(connections: connections)
        leasing =
            settings.leasingPrefix.isEmpty
            ? nil
            : LeasingKV(
                client, prefix: Bytes(settings.leasingPrefix), namespace: namespace,
                ageMax: settings.cacheAgeMax)
        let keys = ForwardedKV(
            forwarder, namespace: namespace,
            cache: RangeCache(ageMax: settings.cacheAgeMax, budget: budget),
            isOrdered: settings.isOrdered, leasing: leasing, metrics: counters)
        self.keys = keys
        directory = ProxyDirectory(
            settings.directory, namespace: namespace, client: client, logger: logger)
        let table = MethodRegistry(
            keys.methods
                + ForwardedWatch(connections, namespace: namespace, metrics: counters).methods
                + ForwardedLease(forwarder, namespace: namespace).methods
                + [directory.method(forwarder), SharedHealth.method(connections)]
                + forwarder.usageMethods(hasNamespace: !settings.namespace.isEmpty)
                + forwarder.methods(permissionsChanged: { keys.discardResponses() }),
            memberStatus: AssumedMemberStatus(), dispatchers: dispatchers,
            messages: settings.logsMessages ? MessageLog(logger) : nil)
        let metrics: @Sendable () -> [UInt8] = {
            var text = MetricsText()
            counters.write(into: &text, cachedResponses: keys.cache.count)
            table.write(into: &text)
            budget?.write(into: &text)
            statistics(&text)
            return text.bytes
        }
        let origins = cluster.endpoints.map(cluster.origin).shuffled()
        let checks = ProxyChecks(
            clients: clients, watchProbe: watchProbe, requests: requests, origins: origins)
        var pages = ProxyPages(checks, metrics: metrics)
        pageHandler = pages
        var limits = GRPCServer.Settings(maxRequestBytes: 0)
        limits.messageBytesMax = GRPCProxy.receivedBytesMax
        pages.grpcHandler = GRPCServer(table: table, dispatchers: dispatchers, settings: limits)
        clientHandler = pages
    }

    /// The longest message of a client, as in etcd's proxy.
    private static let receivedBytesMax = 4 << 20

    /// Reads the current revision of the cluster, so that no later response has a lower revision.
    /// Does nothing unless `Settings.isOrdered` is set.
    package func prepare() async {
        guard settings.isOrdered else { return }
        logger.info("waiting for linearized read from cluster to recover ordering")
        while !Task.isCancelled {
            do throws(GRPCStatus) {
                let response = try await client.call(
                    RangeRequest(key: Bytes("_"), keysOnly: true), timeout: .seconds(5))
                return keys.note(revision: response.header?.revision ?? 0)
            } catch {
                logger.warning(
                    "ordering recovery failed, retrying in 1s", metadata: ["error": "\(error)"])
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    /// Registers the proxy and follows the cluster, until the task is cancelled.
    package func run() async {
        await withTaskGroup { group in
            group.addTask { await self.directory.run() }
            group.addTask { await self.leasing?.run() }
            group.addTask {
                guard let interval = self.settings.syncInterval else { return }
                await self.connections.followMembers(
                    with: self.client, every: interval, logger: self.logger)
            }
        }
    }

    /// Ends the calls that have no end of their own, so that clients connect to another proxy.
    package func endCalls() { dispatchers.memberStops() }

    /// Closes the connections to the members.
    package func close() {
        for client in connections.clients + [connections.watchProbe] { client.close() }
    }
}

/// A member status that passes every check. The proxy leaves those checks to the members, which
/// reject calls themselves.
private struct AssumedMemberStatus: MemberStatusSource {
    let knowsLeader = true
    let isLearner = false
    let electionMilliseconds: UInt64 = 1_000
    let serverVersion = SemanticVersion.etcd37

    var permissionGate: PermissionGate? { nil }

    func may(_ duty: Duty) -> Bool { true }
}

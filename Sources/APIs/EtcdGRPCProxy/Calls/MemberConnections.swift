//  The connections of the proxy to the members of the cluster.

import EtcdClient
import EtcdGRPC
import EtcdTLS
import NIOCore

/// The proxy's clients of the cluster. There is one for each event loop, so that a forwarded call
/// stays on the loop that received it. Callable from any thread.
final class MemberConnections: Sendable {
    let settings: ClientSettings
    let clients: [Client]
    /// The client for the watch by which `/proxy/health` tests the cluster. It has its own
    /// connections, because a member limits the streams without credentials on each connection.
    let watchProbe: Client
    /// The identifiers of the event loops of `clients`. Searching these, instead of `clients`,
    /// changes no reference count that threads share.
    private let loopIDs: [ObjectIdentifier]
    private let leaderChecks: [NIOLoopBoundBox<LeaderCheck>]

    /// - Parameter tls: created from `settings`.
    init(_ settings: ClientSettings, tls: TLSContext, loops: [any EventLoop]) {
        self.settings = settings
        clients = loops.map { Client(settings, tls: tls, loop: $0) }
        loopIDs = loops.map { ObjectIdentifier($0) }
        watchProbe = Client(settings, tls: tls, loop: loops[0])
        leaderChecks = clients.map { .makeBoxSendingValue(LeaderCheck($0), eventLoop: $0.loop) }
    }

    /// Returns the position of an event loop in `clients`.
    func index(of loop: any EventLoop) -> Int {
        guard let index = loopIDs.firstIndex(of: ObjectIdentifier(loop)) else {
            preconditionFailure("event loop without a client")
        }
        return index
    }

    /// Returns the channel of `loop`, which must be the current event loop.
    func channel(of loop: any EventLoop) -> ClusterChannel { clients[index(of: loop)].channel }

    /// Lets a stream end when the cluster has no leader, if its client requires one.
    func checkLeader<Reply>(for call: ServerCall<Reply>) {
        guard call.metadata.requiresLeader else { return }
        leaderChecks[index(of: call.eventLoop)].value.add(call)
    }
}

/// What the streams of clients must have in common to share a call to a member.
struct Caller: Sendable, Hashable {
    /// The client's auth token; empty for none. A member checks each request of a call against it,
    /// and ends the call when the token is revoked.
    let token: String
    let requiresLeader: Bool
    /// The only stream that may use the call; `nil` for any.
    private let owner: ObjectIdentifier?

    /// - Parameter stream: the client's watch stream, if any. A watch stream with a token shares
    ///   its call with no other stream: if the other stream lost a permission, the token would be
    ///   outdated, and this stream's watches could not be created again.
    init(_ metadata: CallMetadata, stream: AnyObject? = nil) {
        token = metadata.token ?? ""
        owner = token.isEmpty ? nil : stream.map { ObjectIdentifier($0) }
        requiresLeader = metadata.requiresLeader
    }

    var options: CallOptions { CallOptions(requiresLeader: requiresLeader, token: token) }
}

//  The connections of the proxy to the members of the cluster.

import EtcdClient
import EtcdGRPC
import EtcdTLS
import NIOCore

/// One client for each event loop, so that calls stay on the event loop of their own client.
/// Callable from any thread.
final class MemberConnections: Sendable {
    let settings: ClientSettings
    let clients: [Client]
    /// For the watch of `/proxy/health`. A member limits the streams without credentials on each
    /// connection, so this one must not share its connections with clients.
    let watchProbe: Client
    /// Identifies the loops of `clients`, so that a search changes no shared reference count.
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
    /// Empty for none. A member checks each request of a call with it, and ends the call when it is
    /// revoked.
    let token: String
    let requiresLeader: Bool
    /// The only stream that may use the call; `nil` for any.
    private let owner: ObjectIdentifier?

    /// - Parameter stream: a stream of watches. With a token it shares nothing: if another stream
    ///   lost a permission, its watches could not be created again with that outdated token.
    init(_ metadata: CallMetadata, stream: AnyObject? = nil) {
        token = metadata.token ?? ""
        owner = token.isEmpty ? nil : stream.map { ObjectIdentifier($0) }
        requiresLeader = metadata.requiresLeader
    }

    var options: CallOptions { CallOptions(requiresLeader: requiresLeader, token: token) }
}

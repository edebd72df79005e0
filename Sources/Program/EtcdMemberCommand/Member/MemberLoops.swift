//  The event loops of a member (Threads.md).

import EtcdNet
import NIOCore

/// Three sets of event loops, so that no work of clients or strangers delays a heartbeat.
struct MemberLoops: Sendable {
    /// Serve the client and metrics ports.
    let clients = EventLoops(count: EventLoops.suitableCount)
    /// Serves the peer port, and sends requests to other members, such as forwarded keep-alives.
    let peers = EventLoops(count: 1)
    /// Carries Raft's messages. It has only the connections that the transport opens, and the
    /// streams that the peer port has accepted from members.
    let raft = EventLoops(count: 1)

    var all: [any EventLoop] { clients.all + peers.all + raft.all }

    /// Closes the open channels and ends the threads. The order lets each loop still report to
    /// those that wait for it.
    func shutdown() async {
        for loops in [peers, raft, clients] { try? await loops.shutdown() }
    }
}

//  Limits the connections per kind of listener. Each connection needs a file descriptor, and a
//  member that cannot open its next WAL segment must stop.

import EtcdHTTPServer
import EtcdNet
import RuntimeCore

/// The maximum numbers of client, peer and metrics connections, which share the file descriptors of
/// the process.
package struct ConnectionShares {
    package let clients: Int
    package let peers: Int
    package let metrics: Int

    /// - Parameter descriptors: the limit of file descriptors. A part of it is reserved for the
    ///   member's own files.
    package init(descriptors: Int) {
        let room = max(0, descriptors - Limits.reservedDescriptors)
        peers = max(Limits.peerConnectionsMin, room / 8)
        metrics = max(Limits.metricsConnectionsMin, room / 16)
        clients = max(1, room - room / 8 - room / 16)
    }
}

extension ListenerSettings {
    /// The connections that are reserved for each listener, so that a flood of a public address
    /// does not lock out the clients of a local one.
    private var reservedConnections: Int { max(256, maxConnections / 16) }

    /// Returns the settings for `count` listeners that share the connection limit.
    func shared(by count: Int, loops: EventLoops) -> ListenerSettings {
        var own = self
        own.maxConnections = max(1, min(reservedConnections, maxConnections / max(1, count)))
        own.sharedConnections = SharedConnections(
            count: max(0, maxConnections - count * own.maxConnections), loops: loops)
        return own
    }
}

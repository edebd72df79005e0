//  Limits the connections per kind of listener. Each needs a descriptor, and a member without free
//  descriptors cannot open its next log segment, which would stop it.

import EtcdHTTPServer
import RuntimeCore

package struct ConnectionShares {
    package let clients: Int
    package let peers: Int
    package let metrics: Int

    /// - Parameter descriptors: the descriptor limit of the process, including its own files.
    package init(descriptors: Int) {
        let room = max(0, descriptors - Limits.reservedDescriptors)
        peers = max(Limits.peerConnectionsMin, room / 8)
        metrics = max(Limits.metricsConnectionsMin, room / 16)
        clients = max(1, room - room / 8 - room / 16)
    }
}

extension ListenerSettings {
    /// Returns the settings for one of `count` listeners that share the connection limit.
    func shared(by count: Int) -> ListenerSettings {
        var own = self
        own.maxConnections = max(1, maxConnections / max(1, count))
        return own
    }
}

//  The limits of connections, derived from the process's file descriptors.

import EtcdHTTPServer
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdProcessSupport

@Suite("Connection shares", .oneAtATime)
struct ConnectionSharesTests {
    @Test(
        "peers and metrics have fixed shares, and clients the rest",
        arguments: [
            (151, 1, 48, 8), (200, 41, 48, 8), (1_024, 711, 109, 54),
            (65_536, 53_127, 8_173, 4_086),
        ])
    func parts(descriptors: Int, clients: Int, peers: Int, metrics: Int) {
        let shares = ConnectionShares(descriptors: descriptors)
        #expect(shares.clients == clients)
        #expect(shares.peers == peers)
        #expect(shares.metrics == metrics)
        // At least half of the reserve remains for files.
        let left = descriptors - shares.clients - shares.peers - shares.metrics
        #expect(left > Limits.reservedDescriptors / 2)
    }

    @Test("listeners of one kind share a limit")
    func split() {
        let settings = ListenerSettings(maxConnections: 100)
        #expect(settings.shared(by: 1).maxConnections == 100)
        #expect(settings.shared(by: 3).maxConnections == 33)
        #expect(settings.shared(by: 0).maxConnections == 100)
        #expect(ListenerSettings(maxConnections: 1).shared(by: 2).maxConnections == 1)
    }
}

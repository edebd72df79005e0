//  The limits of connections, derived from the process's file descriptors.

import EtcdHTTPServer
import EtcdNet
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

    @Test(
        "listeners of one kind have a reserve each, and share the rest",
        arguments: [
            (10_000, 2, 625, 8_750), (2_000, 2, 256, 1_488), (100, 1, 100, 0), (100, 3, 33, 1),
            (1, 2, 1, 0),
        ])
    func split(limit: Int, listeners: Int, reserved: Int, shared: Int) async throws {
        let loops = EventLoops(count: 1)
        let settings = ListenerSettings(maxConnections: limit).shared(by: listeners, loops: loops)
        #expect(settings.maxConnections == reserved)
        #expect(settings.sharedConnections?.count == shared)
        try await loops.shutdown()
    }
}

//  A listener that cannot accept a connection.

import Glibc
import NIOCore
import NIOPosix
import TestSupport
import Testing

@testable import EtcdHTTPServer
@testable import EtcdNet

@Suite(.oneAtATime) struct AcceptErrorTests {
    @Test("a listener without file descriptors pauses, and then accepts again")
    func resumes() async throws {
        let loops = EventLoops(count: 1)
        let loop = loops.all[0]
        let listener = try await ServerBootstrap(group: loop).bind(host: "127.0.0.1", port: 0).get()
        let isReading = try await loop.submit {
            let limiter = ConnectionLimiter(
                maxConnections: 2, shared: nil, balancer: ConnectionBalancer(loops), makeRoom: {},
                isBusy: { false })
            try listener.pipeline.syncOperations.addHandler(limiter)
            listener.pipeline.fireErrorCaught(IOError(errnoCode: EMFILE, reason: "accept"))
            return try listener.syncOptions?.getOption(.autoRead)
        }.get()
        #expect(isReading == false)
        try await waitUntil { try await listener.getOption(.autoRead).get() }
        try await listener.close()
        try await loops.shutdown()
    }
}

//  The round-trip times that a member reports for its peers.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import NIOCore
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdTransport

/// Records the source address of each probe.
private struct ProbeCounter: HTTPHandler {
    let next: PeerHTTPHandler
    let note: @Sendable (String) -> Void

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan { .ignore }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        note(head.connection.remoteAddress)
        next.handle(head, body: body, responder: responder)
    }
}

@Suite("Probes of peers", .oneAtATime, .timeLimit(.minutes(1)))
struct PeerProbeTests {
    @Test("a probe that has opened its connection is repeated on that connection")
    func handshake() async throws {
        try await withLoops { loops in
            let sources = Locked<[String]>([])
            let prober = try await LoopbackMember(1, loops: loops)
            let peer = try await LoopbackMember(2, loops: loops) {
                ProbeCounter(next: $0) { source in sources.withLock { $0.append(source) } }
            }
            // Without URLs, the transport itself sends nothing.
            prober.transport.add(Member(id: 2, peerURLs: []))
            let context = try #require(prober.transport.peer(2)).context
            let probe = try await context.loop.submit {
                let probe = PeerProbe(context: context, urls: PeerURLs(peer.member.peerURLs))
                probe.start(after: .zero)
                return NIOLoopBound(probe, eventLoop: context.loop)
            }.get()
            try await waitUntil { sources.withLock { $0.count == 2 && $0[0] == $0[1] } }
            context.loop.execute { probe.value.stop() }
            for member in [prober, peer] { await member.stop() }
        }
    }
}

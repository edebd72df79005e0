//  Response streams that move to another event loop, on real sockets.

import Dispatch
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdTLS
import NIOCore
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

/// Both ends of a stream: the handler that moves it, and the delegate of its client.
private final class Ends: HTTPHandler, HTTPClientStreamDelegate {
    let responder: NIOLoopBoundBox<(any HTTPResponder)?>
    let stream: NIOLoopBoundBox<(any HTTPClientStream)?>
    let events = Locked<[String]>([])
    let receivedBytes = Locked(0)

    init(on loop: any EventLoop) {
        responder = .makeEmptyBox(eventLoop: loop)
        stream = .makeEmptyBox(eventLoop: loop)
    }

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan { .ignore }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        responder.moveStream(to: self.responder.eventLoop, status: 200, headers: [:]) { moved in
            self.responder.value = moved
            moved.onClose = { self.note("closed") }
        }
    }

    func started(status: Int, headers: HTTPHeaders) { note("started") }
    func received(_ part: ByteBuffer) { receivedBytes.withLock { $0 += part.readableBytes } }
    func ended(_ error: HTTPClientError?) { note(error == nil ? "finished" : "failed") }

    private func note(_ event: String) { events.withLock { $0.append(event) } }

    func expect(_ event: String) async throws {
        try await waitUntil { events.withLock { $0.contains(event) } }
    }
}

@Suite("Moved streams", .oneAtATime, .timeLimit(.minutes(1)))
struct MovedStreamTests {
    enum Closer: CaseIterable { case handler, client, listener }

    @Test(
        "a stream goes on while its listener's event loop is blocked, and anybody can end it",
        arguments: ["http", "https"], Closer.allCases)
    func blockedListener(scheme: String, closer: Closer) async throws {
        let (listening, streaming) = (EventLoops(count: 1), EventLoops(count: 1))
        let loop = streaming.next()
        let directory = TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let ca = try TestCA("ca")
        var options = try directory.options(ca.leaf("m1", addresses: [[127, 0, 0, 1]]), ca: ca)
        options.dials = true
        let tls = try TLSContext(options)
        var settings = ListenerSettings(maxConnections: 1)
        settings.movesStreams = true
        if scheme == "https" { settings.tls = ListenerTLS(context: tls) { _ in } }
        let ends = Ends(on: loop)
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: listening, settings: settings, handler: ends)
        func open() async throws {
            ends.events.withLock { $0 = [] }
            loop.execute {
                ends.stream.value = HTTPClient(loops: loop, tls: tls).openStream(
                    HTTPClientRequest(origin: "\(scheme)://\(listener.localAddress)", target: "/"),
                    on: loop, connectTimeout: .seconds(50), delegate: ends)
            }
            try await ends.expect("started")
        }
        try await open()

        let block = DispatchSemaphore(value: 0)
        await withCheckedContinuation { blocked in
            listening.next().execute {
                blocked.resume()
                block.wait()
            }
        }
        loop.execute { ends.responder.value?.write(ByteBuffer(repeating: 7, count: 8 << 20)) }
        try await waitUntil { ends.receivedBytes.withLock { $0 } == 8 << 20 }
        block.signal()

        switch closer {
        case .handler: loop.execute { ends.responder.value?.finish() }
        case .client: loop.execute { ends.stream.value?.cancel() }
        case .listener: await listener.drain(graceMilliseconds: 0)
        }
        try await ends.expect(closer == .handler ? "finished" : "closed")
        // The listener has room again.
        if closer != .listener { try await open() }
        await listener.drain(graceMilliseconds: 0)
        try await ends.expect("failed")
        try await streaming.shutdown()
        try await listening.shutdown()
    }
}

//  A gRPC server on loopback with scripted responses.

package import EtcdHTTPServer
package import EtcdNet
package import EtcdProto
package import NIOCore
import NIOHTTP1
package import RuntimeCore
import TestSupport

/// Handles a call after its first message.
package typealias CallScript = @Sendable (_ call: ServedCall, _ message: Bytes) -> Void

/// Use on the event loop of its connection only.
package final class ServedCall: GRPCServerStreamDelegate {
    package let stream: GRPCServerStream
    package let token: String?
    package let timeout: String?
    private let server: CallServer
    private let script: CallScript?
    /// Called when the client can receive more.
    package var onWritable: (() -> Void)?

    init(
        _ stream: GRPCServerStream, token: String?, timeout: String?, server: CallServer,
        script: CallScript?
    ) {
        self.stream = stream
        self.token = token
        self.timeout = timeout
        self.server = server
        self.script = script
    }

    package func send(_ message: some ProtobufMessage) {
        stream.send(size: message.encodedSize) { message.encode(into: &$0) }
    }

    package func respond(_ message: some ProtobufMessage) {
        send(message)
        stream.finish()
    }

    package func received(_ message: Bytes, flags: UInt8) { script?(self, message) }
    package func receivedMalformed(_ error: GRPCFramingError) {
        stream.finish(status: 3, message: "bad")
    }
    package func requestEnded() {}
    package func streamClosed() { server.note("closed") }
    package func streamBecameWritable() { onWritable?() }
}

package final class CallServer: HTTPHandler, GRPCServerHandler {
    package let loops = EventLoops(count: 1)
    private let scripts: [String: CallScript]
    private let events = Locked<[String]>([])
    private let listener = Locked<Listener?>(nil)

    /// - Parameter streamsMax: the limit of concurrent calls on a connection.
    package init(_ scripts: [String: CallScript], streamsMax: UInt32? = nil) async throws {
        self.scripts = scripts
        var settings = ListenerSettings()
        if let streamsMax { settings.http2.concurrentStreams = streamsMax }
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, settings: settings, handler: self)
        self.listener.withLock { $0 = listener }
    }

    package var endpoint: String { "127.0.0.1:\(listener.withLock { $0?.port ?? 0 })" }
    package var log: [String] { events.withLock { $0 } }
    package func note(_ event: String) { events.withLock { $0.append(event) } }

    /// Waits until `event` has been logged `count` times.
    package func wait(for event: String, count: Int = 1) async throws {
        try await waitUntil { log.count { $0 == event } >= count }
    }

    package var grpcHandler: (any GRPCServerHandler)? { self }

    package func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        responder.respond(status: 404, headers: [:], body: ByteBuffer())
    }

    package func begin(_ stream: GRPCServerStream, fields: RequestFields) {
        let path = fields.text(of: ":path") ?? ""
        note(path)
        guard let script = scripts[path] else {
            return stream.finish(status: 12, message: "unknown method \(path)")
        }
        stream.receiver = ServedCall(
            stream, token: fields.text(of: "token"), timeout: fields.text(of: "grpc-timeout"),
            server: self, script: script)
    }

    /// Ends the connections, then the loops.
    package func stop() async throws {
        await listener.withLock { $0 }?.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    /// Ends the connections and frees the port.
    package func hangUp() async { await listener.withLock { $0 }?.drain(graceMilliseconds: 0) }
}

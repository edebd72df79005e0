//  gRPC calls between connection and handler: messages, status, resets and flow control.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import NIOHTTP1
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

/// The calls of a handler, and their events.
final class CallScript {
    var streams: [GRPCServerStream] = []
    var log: [String] = []
}

private final class ScriptedReceiver: GRPCServerStreamDelegate {
    let script: CallScript
    let stream: GRPCServerStream
    let holdsAfterEach: Bool
    let keeps: Bool

    init(_ script: CallScript, _ stream: GRPCServerStream, holdsAfterEach: Bool, keeps: Bool) {
        self.script = script
        self.stream = stream
        self.holdsAfterEach = holdsAfterEach
        self.keeps = keeps
    }

    func received(_ message: Bytes, flags: UInt8) {
        script.log.append(message.count < 100 ? message.text : "\(message.count)")
        if keeps { stream.keptBytes += message.count }
        if holdsAfterEach { stream.holdInput() }
    }

    func receivedMalformed(_ error: GRPCFramingError) {
        script.log.append("\(error)")
        stream.finish(status: 8, message: "no")
    }

    func requestEnded() { script.log.append("end") }
    func streamClosed() { script.log.append("closed") }
    func streamBecameWritable() { script.log.append("writable") }
}

private struct ScriptedCalls: HTTPHandler, GRPCServerHandler {
    let script: NIOLoopBound<CallScript>

    var grpcHandler: (any GRPCServerHandler)? { self }

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        responder.respond(status: 204, headers: [:], body: ByteBuffer())
    }

    func begin(_ stream: GRPCServerStream, fields: RequestFields) {
        let script = script.value
        let path = fields.text(of: ":path") ?? ""
        script.log.append("\(path) \(fields.text(of: "token") ?? "-")")
        if path == "/refuse" {
            return stream.reject(httpStatus: 415, status: 3, message: "grün 100%")
        }
        script.streams.append(stream)
        stream.messageBytesMax = 100_000
        stream.receiver = ScriptedReceiver(
            script, stream, holdsAfterEach: path == "/patient", keeps: path == "/keep")
    }
}

final class CallClient {
    let channel = EmbeddedChannel()
    let script = CallScript()
    let loop: ListenerLoop
    private let decoder = HTTP2FieldDecoder()
    private var session: HTTP2Session?

    /// - Parameter info: of a connection after its TLS handshake.
    init(
        settings: ListenerSettings = ListenerSettings(), info: ConnectionInfo? = nil,
        roundTrip: TimeAmount = .zero
    ) throws {
        let handler = ScriptedCalls(script: NIOLoopBound(script, eventLoop: channel.eventLoop))
        loop = ListenerLoop(eventLoop: channel.eventLoop, settings: settings)
        try channel.pipeline.syncOperations.addHandler(
            ProtocolDetector(loop: loop, handler: handler, info: info))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try send(HTTP2Wire.preface + HTTP2Wire.settings())
        channel.embeddedEventLoop.advanceTime(by: roundTrip)
        try send(HTTP2Wire.frame(type: 4, flags: 1, stream: 0, []))
        _ = try responses()
        session = try channel.pipeline.syncOperations.handler(type: HTTP2Session.self)
    }

    /// The bytes of unfinished requests that the connection counts.
    var heldBytes: Int? { session?.streams.reduce(0) { $0 + $1.collectedBytes } }
    /// Whether the fields of a request are still retained.
    var holdsFields: Bool { session?.fields.value(of: ":path") != nil }

    func send(_ bytes: [UInt8]) throws { try channel.receive(bytes) }

    func call(_ path: String, stream: UInt32, _ messages: [String], ends: Bool = true) throws {
        let head = HTTP2Wire.request(
            "POST", path, stream: stream, ends: false,
            fields: [("content-type", "application/grpc"), ("token", "t")])
        let body = messages.flatMap { Self.framed(Array($0.utf8)) }
        try send(
            head + HTTP2Wire.frame(type: 0, flags: ends ? 1 : 0, stream: stream, body))
    }

    static func framed(_ message: [UInt8]) -> [UInt8] {
        [0] + HTTP2Wire.number(UInt32(message.count)) + message
    }

    var received = 0

    /// Returns one line per frame since the last call.
    func responses() throws -> [String] {
        var lines: [String] = []
        for frame in HTTP2Wire.frames(try channel.sentBytes()) {
            let end = frame.endsStream ? " end" : ""
            switch frame.type {
            case 0:
                received += frame.payload.count
                let text = String(decoding: frame.payload.dropFirst(5), as: UTF8.self)
                lines.append("\(frame.stream) data \(frame.payload.count < 100 ? text : "…")\(end)")
            case 1:
                let fields = decoder.fields(frame.payload).joined(separator: ", ")
                lines.append("\(frame.stream) \(fields)\(end)")
            case 3: lines.append("\(frame.stream) reset \(frame.payload[3])")
            case 6: lines.append("ping \(frame.flags)")
            case 7:
                let text = String(decoding: frame.payload.dropFirst(8), as: UTF8.self)
                lines.append("goaway \(frame.payload[7]) \(text)")
            default: break
            }
        }
        return lines
    }
}

@Suite("gRPC calls over HTTP/2", .oneAtATime, .timeLimit(.minutes(1)))
struct RemoteCallTests {
    private static let head = "1 :status: 200, content-type: application/grpc"

    @Test("a response consists of head, messages and status, in one write")
    func unary() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, ["question"])
        #expect(client.script.log == ["/a t", "question", "end"])
        let stream = client.script.streams[0]
        stream.send(size: 8) { $0 += Array("response".utf8) }
        stream.finish()
        #expect(!stream.isOpen)
        #expect(
            try client.responses() == [
                Self.head, "1 data response", "1 grpc-status: 0 end",
            ])
        stream.send(size: 7) { $0 += Array("ignored".utf8) }
        stream.finish(status: 1, message: "ignored")
        #expect(try client.responses() == [])
        #expect(client.script.log.count == 3)
    }

    @Test("other requests on the same connection are served")
    func ordinary() throws {
        let client = try CallClient()
        try client.send(HTTP2Wire.request("GET", "/x", stream: 1, ends: true))
        let lines = try client.responses()
        #expect(lines.count == 1)
        #expect(lines.first?.hasPrefix("1 :status: 204") == true)
        #expect(client.script.log.isEmpty)
    }

    @Test("a request that is read together with the end of the input is served before the close")
    func halfClose() throws {
        let client = try CallClient()
        let request = HTTP2Wire.request("GET", "/x", stream: 1, ends: true)
        client.channel.pipeline.fireChannelRead(ByteBuffer(bytes: request))
        client.channel.pipeline.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
        #expect(try client.responses().first?.hasPrefix("1 :status: 204") == true)
        #expect(!client.channel.isActive)
    }

    @Test("a status without messages is a single header block, with an escaped text")
    func trailersOnly() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [])
        client.script.streams[0].finish(status: 5, message: "nicht gefunden: 100 % ü\n")
        let text = "nicht gefunden: 100 %25 %C3%BC%0A"
        #expect(
            try client.responses() == [
                Self.head + ", grpc-status: 5, grpc-message: \(text) end"
            ])
    }

    @Test("a rejection has an HTTP status, and stops the rest of the request")
    func rejection() throws {
        let client = try CallClient()
        try client.call("/refuse", stream: 1, ["x"], ends: false)
        #expect(
            try client.responses() == [
                "1 :status: 415, content-type: application/grpc, grpc-status: 3, "
                    + "grpc-message: gr%C3%BCn 100%25 end",
                "1 reset 0",
            ])
        #expect(client.script.log == ["/refuse t"])
    }

    @Test("a bidirectional stream lasts until its status")
    func bidirectional() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, ["one", "two"], ends: false)
        let stream = client.script.streams[0]
        stream.send(size: 1) { $0 += Array("1".utf8) }
        #expect(try client.responses() == [Self.head, "1 data 1"])
        try client.send(HTTP2Wire.frame(type: 0, stream: 1, CallClient.framed(Array("three".utf8))))
        stream.send(size: 1) { $0 += Array("3".utf8) }
        #expect(try client.responses() == ["1 data 3"])
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 1, []))
        #expect(client.script.log == ["/a t", "one", "two", "three", "end"])
        stream.finish(status: 14, message: "gone")
        #expect(
            try client.responses().last == "1 grpc-status: 14, grpc-message: gone end")
    }

    @Test("a message can be split over any number of frames")
    func pieces() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        for byte in CallClient.framed(Array("in pieces".utf8)) {
            try client.send(HTTP2Wire.frame(type: 0, stream: 1, [byte]))
        }
        #expect(client.script.log == ["/a t", "in pieces"])
    }

    @Test("an oversized or truncated message is reported once, and nothing after it")
    func malformed() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        try client.send(HTTP2Wire.frame(type: 0, stream: 1, [0, 0, 1, 0x86, 0xA1]))
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 1, [1, 2, 3]))
        #expect(client.script.log == ["/a t", "tooLarge(100001)"])
        let lines = try client.responses()
        #expect(lines == [Self.head + ", grpc-status: 8, grpc-message: no end", "1 reset 0"])

        client.script.log = []
        try client.call("/b", stream: 3, [], ends: false)
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 3, [0, 0, 0, 0, 9, 1]))
        #expect(client.script.log == ["/b t", "truncated"])
    }

    @Test("a reset is reported once, and not after the response")
    func reset() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, ["x"], ends: false)
        try client.send(HTTP2Wire.frame(type: 3, stream: 1, [0, 0, 0, 8]))
        #expect(client.script.log == ["/a t", "x", "closed"])
        let stream = client.script.streams[0]
        #expect(!stream.isOpen)
        stream.send(size: 1) { $0.append(1) }
        stream.finish()
        #expect(try client.responses() == [])

        try client.call("/b", stream: 3, [], ends: false)
        client.script.streams[1].finish()
        _ = try client.responses()
        try client.send(HTTP2Wire.frame(type: 3, stream: 3, [0, 0, 0, 8]))
        try client.channel.close().wait()
        #expect(client.script.log == ["/a t", "x", "closed", "/b t"])
    }

    @Test("a closed connection ends its calls")
    func broken() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        try client.call("/b", stream: 3, [])
        try client.channel.close().wait()
        #expect(client.script.log.filter { $0 == "closed" }.count == 2)
    }

    @Test("a paused stream closes its window, and continues at the same place")
    func held() throws {
        let client = try CallClient()
        try client.call("/patient", stream: 1, ["one", "two", "three"])
        #expect(client.script.log == ["/patient t", "one"])
        let stream = client.script.streams[0]
        stream.resumeInput()
        #expect(client.script.log == ["/patient t", "one", "two"])
        stream.resumeInput()
        #expect(client.script.log.last == "three")
        stream.resumeInput()
        #expect(client.script.log.last == "end")
        #expect(client.script.log.filter { $0 == "end" }.count == 1)
    }

    @Test("data that a paused stream has not consumed reduces the window")
    func heldWindow() throws {
        let client = try CallClient()
        try client.call("/patient", stream: 1, ["one"], ends: false)
        let part = [UInt8](repeating: 0, count: 16_384)
        var updates = 0
        for _ in 0..<40 {
            try client.send(HTTP2Wire.frame(type: 0, stream: 1, part))
            client.channel.embeddedEventLoop.run()
            while let sent = try client.channel.readOutbound(as: ByteBuffer.self) {
                updates +=
                    HTTP2Wire.frames(Array(sent.readableBytesView))
                    .filter { $0.type == 8 }.count
            }
        }
        #expect(updates == 0)
        client.script.streams[0].finish()
        client.channel.embeddedEventLoop.run()
        while let sent = try client.channel.readOutbound(as: ByteBuffer.self) {
            updates +=
                HTTP2Wire.frames(Array(sent.readableBytesView))
                .filter { $0.type == 8 && $0.stream == 0 }.count
        }
        #expect(updates > 0)
    }

    @Test("responses wait for the client's window, and the writer is notified of room")
    func writability() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [])
        let stream = client.script.streams[0]
        for _ in 0..<4 {
            stream.send(size: 100_000) { $0 += [UInt8](repeating: 7, count: 100_000) }
        }
        #expect(!stream.isWritable)
        _ = try client.responses()
        #expect(client.received == 65_535)
        try client.send(
            HTTP2Wire.windowUpdate(1 << 20, stream: 0) + HTTP2Wire.windowUpdate(1 << 20, stream: 1))
        _ = try client.responses()
        #expect(client.received == 4 * 100_005)
        #expect(client.script.log.last == "writable")
        #expect(stream.isWritable)
        stream.finish()
        #expect(try client.responses().last == "1 grpc-status: 0 end")
    }

    @Test("the response has the content type of the request")
    func subtype() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [])
        client.script.streams[0].contentSubtype = "proto"
        client.script.streams[0].send(size: 1) { $0.append(1) }
        #expect(
            try client.responses().first == "1 :status: 200, content-type: application/grpc+proto")
    }

    @Test("a client with too many pings receives ENHANCE_YOUR_CALM")
    func pings() throws {
        let client = try CallClient()
        try client.call("/a", stream: 1, [], ends: false)
        var lines: [String] = []
        for _ in 0..<5 {
            try client.send(
                HTTP2Wire.frame(type: 6, stream: 0, [UInt8](repeating: 0, count: 8)))
            lines += try client.responses()
        }
        #expect(lines.filter { $0 == "ping 1" }.count == 4)
        #expect(lines.last == "goaway 11 too_many_pings")
        client.channel.embeddedEventLoop.advanceTime(by: .milliseconds(250))
        #expect(!client.channel.isActive)
        #expect(client.script.log.last == "closed")
    }

    @Test(
        "over TLS pings are limited only where a port serves gRPC alone", arguments: [true, false])
    func pingsOverTLS(isLimited: Bool) throws {
        var settings = ListenerSettings()
        settings.http2.limitsPingsOverTLS = isLimited
        let info = ConnectionInfo(remoteAddress: "", localAddress: "", isTLS: true)
        let client = try CallClient(settings: settings, info: info)
        try client.call("/a", stream: 1, [], ends: false)
        var responses = 0
        for _ in 0..<20 {
            try client.send(HTTP2Wire.frame(type: 6, stream: 0, [UInt8](repeating: 0, count: 8)))
            responses += try client.responses().count { $0 == "ping 1" }
        }
        #expect(responses == (isLimited ? 4 : 20))
    }

    @Test("an idle client receives a ping, and is disconnected if it does not respond")
    func silence() throws {
        var settings = ListenerSettings()
        settings.http2.pingMilliseconds = 10
        settings.http2.pingTimeoutMilliseconds = 10
        let client = try CallClient(settings: settings)
        var lines: [String] = []
        while client.channel.isActive {
            client.channel.embeddedEventLoop.advanceTime(by: .milliseconds(5))
            lines += try client.responses()
        }
        #expect(lines == ["ping 0"])
    }

    @Test("a client that exceeds the maximum number of streams is disconnected")
    func concurrency() throws {
        var settings = ListenerSettings()
        settings.http2.concurrentStreams = 2
        let client = try CallClient(settings: settings)
        for id: UInt32 in [1, 3, 5] { try client.call("/a", stream: id, [], ends: false) }
        #expect(client.script.streams.count == 2)
        let lines = try client.responses()
        #expect(lines == ["goaway 1 request HEADERS: max concurrent streams exceeded"])
        #expect(client.script.log.filter { $0 == "closed" }.count == 2)
    }
}

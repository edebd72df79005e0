//  A gRPC client on an embedded channel: sends frames, and returns the responses as text.

import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import NIOHTTP1
import RuntimeCore

@testable import EtcdGRPC
@testable import EtcdHTTPServer
@testable import EtcdNet

/// The status that the server checks calls against.
struct TestMemberStatus: MemberStatusSource {
    var knowsLeader = true
    var isLearner = false
    var refused: Set<Duty> = []
    var electionMilliseconds: UInt64 = 1_000
    var serverVersion = SemanticVersion.etcd37

    var permissionGate: PermissionGate? { nil }

    func may(_ duty: Duty) -> Bool { !refused.contains(duty) }
}

struct CallsOnly: HTTPHandler {
    let calls: GRPCServer

    var grpcHandler: (any GRPCServerHandler)? { calls }

    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        responder.respond(status: 404, headers: [:], body: ByteBuffer())
    }
}

final class GRPCTestClient {
    let channel: EmbeddedChannel
    let table: MethodRegistry
    private let decoder = HTTP2FieldDecoder()
    private var framings: [Int: LengthPrefixedMessageReader] = [:]
    /// Received messages by stream, until `take`.
    private var messages: [Int: [Bytes]] = [:]
    private var session: HTTP2Session?

    var loop: EmbeddedEventLoop { channel.embeddedEventLoop }

    convenience init(
        _ methods: [MethodDescriptor], memberStatus: any MemberStatusSource = TestMemberStatus(),
        maxRequestBytes: Int = 1_000,
        settings: ListenerSettings = ListenerSettings(),
        background: (any BackgroundPool)? = nil, tracer: Tracer? = nil
    ) throws {
        let loop = EmbeddedEventLoop()
        try self.init(
            methods, memberStatus: memberStatus, dispatchers: ReplyDispatchers([loop]), loop: loop,
            maxRequestBytes: maxRequestBytes, settings: settings, background: background,
            tracer: tracer)
    }

    convenience init(
        _ methods: [MethodDescriptor], memberStatus: any MemberStatusSource,
        dispatchers: ReplyDispatchers, loop: EmbeddedEventLoop,
        maxRequestBytes: Int, settings: ListenerSettings = ListenerSettings(),
        background: (any BackgroundPool)? = nil, tracer: Tracer? = nil
    ) throws {
        let table = MethodRegistry(
            methods, memberStatus: memberStatus, dispatchers: dispatchers, background: background,
            tracer: tracer)
        let server = GRPCServer(
            table: table, dispatchers: dispatchers,
            settings: .init(maxRequestBytes: maxRequestBytes))
        try self.init(
            serving: CallsOnly(calls: server), table: table, loop: loop, settings: settings)
    }

    init(
        serving handler: any HTTPHandler, table: MethodRegistry, loop: EmbeddedEventLoop,
        settings: ListenerSettings
    ) throws {
        channel = EmbeddedChannel(loop: loop)
        self.table = table
        let listenerLoop = ListenerLoop(eventLoop: loop, settings: settings)
        try channel.pipeline.syncOperations.addHandler(
            ProtocolDetector(loop: listenerLoop, handler: handler))
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try send(
            HTTP2Wire.preface + HTTP2Wire.settings()
                + HTTP2Wire.frame(type: 4, flags: 1, stream: 0, []))
        _ = try responses()
        session = try channel.pipeline.syncOperations.handler(type: HTTP2Session.self)
    }

    /// The bytes of unfinished requests that the connection counts.
    var heldBytes: Int? { session?.streams.reduce(0) { $0 + $1.collectedBytes } }

    // MARK: sending

    /// The bytes that wait for the end of `sendTogether`.
    private var gathered: [UInt8]?

    func send(_ bytes: [UInt8]) throws {
        if let earlier = gathered { gathered = earlier + bytes } else { try channel.receive(bytes) }
    }

    /// Lets the server read everything that `body` sends in one iteration of its event loop.
    func sendTogether<Value>(_ body: () throws -> Value) throws -> Value {
        gathered = []
        let value = try body()
        let bytes = gathered ?? []
        gathered = nil
        try send(bytes)
        return value
    }

    static func framed(_ message: [UInt8], flags: UInt8 = 0) -> [UInt8] {
        [flags] + HTTP2Wire.number(message.count) + message
    }

    /// Opens a call.
    ///
    /// - Parameter encoded: further fields that are not text.
    func open(
        _ path: String, stream: Int, method: String = "POST", type: String = "application/grpc",
        fields: [(String, String)] = [], encoded: [UInt8] = [], ends: Bool = false
    ) throws {
        let head = [
            (":method", method), (":scheme", "http"), (":path", path), (":authority", "a"),
            ("content-type", type), ("te", "trailers"),
        ]
        let block = (head + fields).flatMap { HTTP2Wire.field($0.0, $0.1) }
        try send(
            HTTP2Wire.frame(type: 1, flags: ends ? 5 : 4, stream: stream, block + encoded))
    }

    /// Sends data in frames of the default maximum size.
    func data(_ bytes: [UInt8], stream: Int, ends: Bool = false) throws {
        var rest = bytes[...]
        while rest.count > 16_384 {
            try send(HTTP2Wire.frame(type: 0, stream: stream, Array(rest.prefix(16_384))))
            rest = rest.dropFirst(16_384)
        }
        try send(HTTP2Wire.frame(type: 0, flags: ends ? 1 : 0, stream: stream, Array(rest)))
    }

    func reset(_ stream: Int) throws {
        try send(HTTP2Wire.frame(type: 3, stream: stream, HTTP2Wire.number(8)))
    }

    /// Performs a call with one message, and returns the response.
    func call(
        _ path: String, _ message: [UInt8], stream: Int = 1, fields: [(String, String)] = []
    ) throws -> [String] {
        try open(path, stream: stream, fields: fields)
        try data(Self.framed(message), stream: stream, ends: true)
        return try responses()
    }

    // MARK: receiving

    /// Returns one line per frame since the last call; messages in hexadecimal.
    func responses() throws -> [String] {
        HTTP2Wire.frames(try channel.sentBytes()).flatMap(line)
    }

    private func line(_ frame: HTTP2Wire.Frame) -> [String] {
        let end = frame.endsStream ? " end" : ""
        let (stream, payload) = (Int(frame.stream), frame.payload)
        switch frame.type {
        case 0:
            return whole(payload, stream: stream).map { message in
                messages[stream, default: []].append(message)
                let hex = message.array.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
                return "message \(hex.joined())\(end)"
            }
        case 1: return [decoder.fields(payload).joined(separator: ", ") + end]
        case 3: return ["reset \(payload[3])"]
        default: return []
        }
    }

    private func whole(_ payload: [UInt8], stream: Int) -> [Bytes] {
        var framing = framings[stream] ?? LengthPrefixedMessageReader()
        var found: [Bytes] = []
        var rest = payload[...]
        while !rest.isEmpty {
            let step = rest.withUnsafeBytes { framing.next($0, messageBytesMax: .max) }
            guard case .message(let message, _, let used) = step else { break }
            found.append(message)
            rest = rest.dropFirst(used)
        }
        framings[stream] = framing
        return found
    }

    /// Removes and returns the messages of a stream.
    func take<Message: ProtobufMessage>(
        _ type: Message.Type = Message.self, stream: Int = 1
    ) throws -> [Message] {
        _ = try responses()
        let taken = messages.removeValue(forKey: stream) ?? []
        return try taken.map { try Message(decoding: $0) }
    }

    /// Allows the server to send `count` more bytes.
    func allow(_ count: Int, stream: Int) throws {
        for id in [0, stream] {
            try send(HTTP2Wire.frame(type: 8, stream: id, HTTP2Wire.number(count)))
        }
    }
}

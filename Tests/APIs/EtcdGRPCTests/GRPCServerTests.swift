//  Calls with valid and unknown methods, invalid requests, limits, deadlines and cancellation. The
//  texts are those of grpc-go, which clients of etcd expect.

import EtcdNet
import EtcdProto
import EtcdRequestDispatch
import EtcdStateMachine
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdGRPC

/// Responds only when a test calls it. Use on its event loop only.
private final class Held {
    var calls: [ServerCall<PutResponse>] = []
    var log: [String] = []
}

private final class EchoReceiver: RequestStreamHandler {
    let call: ServerCall<WatchResponse>
    let held: Held

    init(_ call: ServerCall<WatchResponse>, _ held: Held) {
        self.call = call
        self.held = held
    }

    func receive(_ request: WatchRequest) {
        held.log.append("request")
        call.send(WatchResponse(watchID: request.request?.cancel?.watchID ?? 0))
    }

    func requestsEnded() {
        held.log.append("ended")
        call.finish()
    }

    func closed() { held.log.append("closed") }
}

@Suite("gRPC server", .oneAtATime, .timeLimit(.minutes(1)))
struct GRPCServerTests {
    private static let head = ":status: 200, content-type: application/grpc"
    private static let put = "/etcdserverpb.KV/Put"

    private func connect(
        memberStatus: any MemberStatusSource = TestMemberStatus()
    ) throws -> (GRPCTestClient, NIOLoopBound<Held>) {
        // The box is filled later, when the connection has created its event loop.
        let box = HeldBox()
        let connection = try GRPCTestClient(
            [
                .unary("etcdserverpb.KV", "Put") {
                    (request: PutRequest, call: ServerCall<PutResponse>) in
                    call.respond(PutResponse(prevKV: KeyValue(key: request.key)))
                },
                .unary("etcdserverpb.KV", "Hold") {
                    (request: PutRequest, call: ServerCall<PutResponse>) in
                    let held = box.held
                    held.calls.append(call)
                    call.onClose = { held.log.append("closed") }
                },
                .unary("etcdserverpb.KV", "Fail") {
                    (request: PutRequest, call: ServerCall<PutResponse>) in
                    call.fail(.keyNotProvided)
                },
                .stream("etcdserverpb.Watch", "Watch") { call in
                    EchoReceiver(call, box.held)
                },
            ], memberStatus: memberStatus)
        let bound = NIOLoopBound(Held(), eventLoop: connection.channel.eventLoop)
        box.fill(bound)
        return (connection, bound)
    }

    private static func rejection(_ code: GRPCStatus.Code, _ text: String) -> [String] {
        ["\(head), grpc-status: \(code.rawValue), grpc-message: \(text) end"]
    }

    // MARK: unary calls

    @Test("a unary call receives one message and OK")
    func unary() throws {
        let (client, _) = try connect()
        let lines = try client.call(Self.put, [10, 3, 102, 111, 111])
        #expect(lines == [Self.head, "message 12050a03666f6f", "grpc-status: 0 end"])
    }

    @Test("an error without a message is one header block")
    func error() throws {
        let (client, _) = try connect()
        #expect(
            try client.call("/etcdserverpb.KV/Fail", [])
                == Self.rejection(.invalidArgument, "etcdserver: key is not provided"))
    }

    @Test(
        "errors for unknown paths name the missing part",
        arguments: [
            ("/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"),
            ("/etcdserverpb.KV/Put?x=1", "unknown method Put?x=1 for service etcdserverpb.KV"),
            ("/foo.Bar/Nope", "unknown service foo.Bar"),
            ("/a/b/c", "unknown service a/b"),
            ("/foo", "malformed method name: \"/foo\""),
            ("/", "malformed method name: \"/\""),
        ])
    func unknown(path: String, text: String) throws {
        let (client, _) = try connect()
        try client.open(path, stream: 1, ends: true)
        #expect(try client.responses() == Self.rejection(.unimplemented, text))
    }

    @Test("other content types and methods are rejected with an HTTP status")
    func notACall() throws {
        let (client, _) = try connect()
        try client.open(Self.put, stream: 1, type: "application/grpc-web", ends: true)
        #expect(
            try client.responses() == [
                ":status: 415, content-type: application/grpc, grpc-status: 3, grpc-message: "
                    + "invalid gRPC request content-type \"application/grpc-web\" end"
            ])
        try client.open(Self.put, stream: 3, method: "GET", ends: true)
        #expect(
            try client.responses() == [
                ":status: 405, content-type: application/grpc, grpc-status: 13, grpc-message: "
                    + "Received a HEADERS frame with :method \"GET\" which should be POST end"
            ])
    }

    @Test("a content type can name its codec")
    func subtype() throws {
        let (client, _) = try connect()
        try client.open(Self.put, stream: 1, type: "application/grpc+proto")
        try client.data(GRPCTestClient.framed([]), stream: 1, ends: true)
        #expect(
            try client.responses().first == ":status: 200, content-type: application/grpc+proto")
    }

    @Test("a unary call has exactly one request")
    func cardinality() throws {
        let (client, _) = try connect()
        let text = "request message"
        try client.open(Self.put, stream: 1, ends: true)
        #expect(
            try client.responses()
                == Self.rejection(
                    .internal,
                    "cardinality violation: received no \(text) from non-client-streaming RPC"))
        try client.open(Self.put, stream: 3)
        try client.data(
            GRPCTestClient.framed([]) + GRPCTestClient.framed([]), stream: 3, ends: true)
        #expect(
            try client.responses()
                == Self.rejection(
                    .internal,
                    "cardinality violation: received multiple \(text)s for "
                        + "non-client-streaming RPC"))
    }

    @Test("requests that are invalid, too long or truncated end the call")
    func malformed() throws {
        let (client, _) = try connect()
        #expect(
            try client.call(Self.put, [10, 9, 102])
                == Self.rejection(
                    .internal, "grpc: error unmarshalling request: unexpected EOF"))
        try client.open(Self.put, stream: 3)
        try client.data([0] + HTTP2Wire.number(525_289), stream: 3, ends: true)
        #expect(
            try client.responses()
                == Self.rejection(
                    .resourceExhausted,
                    "grpc: received message larger than max (525289 vs. 525288)"))
        try client.open(Self.put, stream: 5)
        try client.data([0, 0, 0, 0, 9, 1], stream: 5, ends: true)
        #expect(try client.responses() == Self.rejection(.internal, "unexpected EOF"))
    }

    // MARK: encodings

    /// `printf '\x0a\x03foo' | gzip -9n`
    private static let gzipped: [UInt8] = [
        0x1F, 0x8B, 8, 0, 0, 0, 0, 0, 2, 3, 0xE3, 0x62, 0x4E, 0xCB, 0xCF, 7, 0, 0x61, 0xFC, 0x15,
        0xED, 5, 0, 0, 0,
    ]

    @Test("a compressed request requires a grpc-encoding header")
    func gzip() throws {
        let (client, _) = try connect()
        try client.open(Self.put, stream: 1, fields: [("grpc-encoding", "gzip")])
        try client.data(GRPCTestClient.framed(Self.gzipped, flags: 1), stream: 1, ends: true)
        #expect(try client.responses()[1] == "message 12050a03666f6f")
        try client.open(Self.put, stream: 3)
        try client.data(GRPCTestClient.framed(Self.gzipped, flags: 1), stream: 3, ends: true)
        #expect(
            try client.responses()
                == Self.rejection(
                    .internal, "grpc: compressed flag set with identity or empty encoding"))
        #expect(
            try client.call(Self.put, [], stream: 5, fields: [("grpc-encoding", "snappy")])
                == Self.rejection(
                    .unimplemented,
                    "grpc: Decompressor is not installed for grpc-encoding \"snappy\"")
                + ["reset 0"])
        try client.open(Self.put, stream: 7)
        try client.data(GRPCTestClient.framed([], flags: 2), stream: 7, ends: true)
        #expect(
            try client.responses()
                == Self.rejection(.internal, "grpc: received unexpected payload format 2"))
    }

    // MARK: time limits and cancellation

    @Test(
        "invalid time limits are rejected",
        arguments: [
            ("5", "transport: timeout string is too short: \"5\""),
            ("5x", "transport: timeout unit is not recognized: \"5x\""),
            ("123456789S", "transport: timeout string is too long: \"123456789S\""),
            ("-5S", "strconv.ParseUint: parsing \"-5\": invalid syntax"),
        ])
    func badTimeout(text: String, reason: String) throws {
        let (client, _) = try connect()
        try client.open(Self.put, stream: 1, fields: [("grpc-timeout", text)], ends: true)
        #expect(
            try client.responses() == [
                ":status: 400, content-type: application/grpc, grpc-status: 13, grpc-message: "
                    + "malformed grpc-timeout: \(reason) end"
            ])
    }

    @Test("time limits have units")
    func timeouts() throws {
        let limits: [(String, UInt64)] = [
            ("2H", 7_200_000), ("3M", 180_000), ("4S", 4_000), ("5m", 5), ("6000u", 6),
            ("999999n", 1), ("0S", 0), ("99999999H", 359_999_996_400_000),
        ]
        for (text, expected) in limits {
            #expect(try CallTimeout.milliseconds(text) == expected)
        }
    }

    @Test("a call ends after its time limit, and the service is notified")
    func deadline() throws {
        let (client, held) = try connect()
        let lines = try client.call(
            "/etcdserverpb.KV/Hold", [], fields: [("grpc-timeout", "300m")])
        #expect(lines.isEmpty)
        client.loop.advanceTime(by: .milliseconds(250))
        #expect(try client.responses().isEmpty)
        client.loop.advanceTime(by: .milliseconds(250))
        #expect(
            try client.responses()
                == Self.rejection(.deadlineExceeded, "context deadline exceeded"))
        #expect(held.value.log == ["closed"])
        held.value.calls[0].respond(PutResponse())
        #expect(try client.responses().isEmpty)
    }

    @Test("a call whose time limit has already passed is not served")
    func noTime() throws {
        let (client, _) = try connect()
        #expect(
            try client.call(Self.put, [], fields: [("grpc-timeout", "0S")])
                == Self.rejection(.deadlineExceeded, "context deadline exceeded"))
    }

    @Test("a response in time cancels the time limit")
    func inTime() throws {
        let (client, held) = try connect()
        _ = try client.call("/etcdserverpb.KV/Hold", [], fields: [("grpc-timeout", "300m")])
        held.value.calls[0].respond(PutResponse())
        #expect(try client.responses().last == "grpc-status: 0 end")
        client.loop.advanceTime(by: .seconds(1))
        #expect(held.value.log.isEmpty)
        #expect(try client.responses().isEmpty)
    }

    @Test("the service is notified once if a client resets its call or disconnects")
    func cancelled() throws {
        let (client, held) = try connect()
        _ = try client.call("/etcdserverpb.KV/Hold", [])
        try client.reset(1)
        #expect(held.value.log == ["closed"])
        #expect(!held.value.calls[0].isOpen)
        held.value.calls[0].respond(PutResponse())
        _ = try client.call("/etcdserverpb.KV/Hold", [], stream: 3)
        try client.channel.close().wait()
        #expect(held.value.log == ["closed", "closed"])
    }

    // MARK: streams

    @Test("a stream returns a response for each request, and ends after the last one")
    func stream() throws {
        let (client, held) = try connect()
        try client.open("/etcdserverpb.Watch/Watch", stream: 1)
        try client.data(GRPCTestClient.framed([18, 2, 8, 7]), stream: 1)
        #expect(try client.responses() == [Self.head, "message 1007"])
        try client.data(GRPCTestClient.framed([18, 2, 8, 9]), stream: 1, ends: true)
        #expect(try client.responses() == ["message 1009", "grpc-status: 0 end"])
        #expect(held.value.log == ["request", "request", "ended"])
    }

    @Test("an invalid request ends the stream, and the service is notified")
    func streamMalformed() throws {
        let (client, held) = try connect()
        try client.open("/etcdserverpb.Watch/Watch", stream: 1)
        try client.data(GRPCTestClient.framed([10, 9]), stream: 1)
        #expect(
            try client.responses()
                == Self.rejection(
                    .internal, "grpc: failed to unmarshal the received message: unexpected EOF")
                + ["reset 0"])
        #expect(held.value.log == ["closed"])
        try client.open("/etcdserverpb.Watch/Watch", stream: 3)
        try client.data([0, 0, 0, 0, 9], stream: 3, ends: true)
        #expect(try client.responses() == Self.rejection(.internal, "unexpected EOF"))
        #expect(held.value.log == ["closed", "closed"])
    }

    // MARK: leader and learner

    @Test(
        "a learner rejects most methods",
        arguments: [
            (SemanticVersion.etcd35, GRPCStatus.Code.unavailable), (.etcd36, .failedPrecondition),
        ])
    func learner(release: SemanticVersion, code: GRPCStatus.Code) throws {
        let status = TestMemberStatus(isLearner: true, serverVersion: release)
        let (client, _) = try connect(memberStatus: status)
        let text = "etcdserver: rpc not supported for learner"
        #expect(try client.call(Self.put, []) == Self.rejection(code, text))
        try client.open("/etcdserverpb.Watch/Watch", stream: 3)
        #expect(try client.responses() == Self.rejection(code, text) + ["reset 0"])
    }

    @Test("from etcd 3.6 on, the client's API version must be valid UTF-8")
    func apiVersion() throws {
        let text = "etcdserver: invalid client api version"
        for (release, isRejected) in [(SemanticVersion.etcd35, false), (.etcd36, true)] {
            let status = TestMemberStatus(serverVersion: release)
            let (client, _) = try connect(memberStatus: status)
            // The value is one byte, 0xFF.
            let version = HTTP2Wire.field("client-api-version", "").dropLast() + [1, 0xFF]
            try client.open(Self.put, stream: 1, encoded: Array(version))
            try client.data(GRPCTestClient.framed([]), stream: 1, ends: true)
            let responses = try client.responses()
            #expect((responses == Self.rejection(.invalidArgument, text)) == isRejected)
            #expect(responses.last == "grpc-status: 0 end" || isRejected)
        }
    }

    @Test("calls that require a leader are rejected without one")
    func noLeader() throws {
        let (client, _) = try connect(memberStatus: TestMemberStatus(knowsLeader: false))
        let fields = [("hasleader", "true")]
        #expect(
            try client.call(Self.put, [], fields: fields)
                == Self.rejection(.unavailable, "etcdserver: no leader"))
        #expect(try client.call(Self.put, [], stream: 3).last == "grpc-status: 0 end")
        #expect(
            try client.call(Self.put, [], stream: 5, fields: [("hasleader", "1")]).last
                == "grpc-status: 0 end")
    }

    @Test("a stream that requires a leader ends after three election timeouts without one")
    func leaderLost() throws {
        let memberStatus = ChangingMemberStatus()
        let (client, held) = try connect(memberStatus: memberStatus)
        try client.open(
            "/etcdserverpb.Watch/Watch", stream: 1, fields: [("hasleader", "true")])
        try client.open("/etcdserverpb.Watch/Watch", stream: 3)
        memberStatus.leader.store(false, ordering: .sequentiallyConsistent)
        client.loop.advanceTime(by: .milliseconds(2_500))
        #expect(try client.responses().isEmpty)
        memberStatus.leader.store(true, ordering: .sequentiallyConsistent)
        client.loop.advanceTime(by: .milliseconds(1_500))
        memberStatus.leader.store(false, ordering: .sequentiallyConsistent)
        client.loop.advanceTime(by: .milliseconds(2_000))
        #expect(held.value.log.isEmpty)
        client.loop.advanceTime(by: .milliseconds(2_000))
        #expect(
            try client.responses()
                == Self.rejection(.unavailable, "etcdserver: no leader") + ["reset 0"])
        #expect(held.value.log == ["closed"])
    }

    @Test("a stream that is opened during an election can wait for the leader")
    func leaderAwaited() throws {
        let memberStatus = ChangingMemberStatus()
        memberStatus.leader.store(false, ordering: .sequentiallyConsistent)
        let (client, _) = try connect(memberStatus: memberStatus)
        try client.open(
            "/etcdserverpb.Watch/Watch", stream: 1, fields: [("hasleader", "true")])
        client.loop.advanceTime(by: .milliseconds(1_500))
        memberStatus.leader.store(true, ordering: .sequentiallyConsistent)
        client.loop.advanceTime(by: .seconds(10))
        #expect(try client.responses().isEmpty)
    }

    // MARK: counters

    @Test("calls are counted by method and status code")
    func counters() throws {
        let (client, held) = try connect()
        _ = try client.call(Self.put, [])
        _ = try client.call(Self.put, [10, 9], stream: 3)
        _ = try client.call("/etcdserverpb.KV/Fail", [], stream: 5)
        _ = try client.call("/etcdserverpb.KV/Hold", [], stream: 7)
        try client.reset(7)
        #expect(held.value.log == ["closed"])
        let counters = client.table.endpoints.map(\.counters)
        #expect(counters.map(\.startedCalls) == [1, 1, 1, 0])
        #expect(counters[0].endedCalls(.ok) == 1)
        #expect(counters[0].sentMessages == 1)
        #expect(counters[0].receivedMessages == 1)
        #expect(counters[1].endedCalls(.canceled) == 1)
        #expect(counters[2].endedCalls(.invalidArgument) == 1)
    }
}

/// Set when the connection has created its event loop.
private final class HeldBox: Sendable {
    private let content = Locked<NIOLoopBound<Held>?>(nil)

    func fill(_ bound: NIOLoopBound<Held>) { content.withLock { $0 = bound } }
    var held: Held { content.withLock { $0! }.value }
}

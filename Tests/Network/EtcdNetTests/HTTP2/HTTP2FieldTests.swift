//  The fields of HTTP/2 requests: any authority that Go accepts, and errors for malformed requests,
//  in normal requests and gRPC calls.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import TestSupport
import Testing

@testable import EtcdNet

@Suite("HTTP/2 fields", .oneAtATime, .timeLimit(.minutes(1)))
struct HTTP2FieldTests {
    /// The parts of a request, so that a test can change one.
    struct Request: Sendable, CustomTestStringConvertible {
        var what: String
        var pseudo: [(String, String)] = [
            (":method", "POST"), (":scheme", "http"), (":path", "/host"), (":authority", "a"),
        ]
        var fields: [(String, String)] = []
        var body: [String] = []
        var trailers: [(String, String)]?
        var trailersEnd = true

        var testDescription: String { what }

        init(_ what: String, _ change: (inout Request) -> Void = { _ in }) {
            self.what = what
            change(&self)
        }

        /// An additional field, or another value of a pseudo-header field.
        init(field name: String, _ value: String) {
            self.init("\(name): \(value.debugDescription)") { $0.fields = [(name, value)] }
        }

        init(pseudo name: String, _ value: String?) {
            self.init("\(name) is \(value.debugDescription)") { request in
                request.pseudo.removeAll { $0.0 == name }
                if let value { request.pseudo.append((name, value)) }
            }
        }

        /// The frames of the request, as a gRPC call if `isCall`.
        func bytes(stream: UInt32, isCall: Bool) -> [UInt8] {
            let type = isCall ? [("content-type", "application/grpc")] : []
            let hasMore = !body.isEmpty || trailers != nil
            var bytes = HTTP2Wire.block(pseudo + type + fields, stream: stream, ends: !hasMore)
            for (index, part) in body.enumerated() {
                let isLast = index == body.count - 1 && trailers == nil
                bytes += HTTP2Wire.data(part, stream: stream, ends: isLast)
            }
            if let trailers {
                bytes += HTTP2Wire.block(trailers, stream: stream, ends: trailersEnd)
            }
            return bytes
        }
    }

    private static let message = "\0\0\0\0\u{1}m"

    // MARK: authorities

    private static let authorities = [
        "http://127.0.0.1:2379", "https://[::1]:2379/", "#initially=[x]", "unix:///tmp/a b",
        "user@host", "a\tb", "é", "-", " ", "\u{7E}\\^`{|}<>\"",
    ]

    private func exchange(_ pseudo: [(String, String)], _ fields: [(String, String)]) throws
        -> String
    {
        let client = try ServedConnection()
        try client.send(HTTP2Wire.preface + HTTP2Wire.settings())
        _ = try client.writes()
        try client.send(HTTP2Wire.block(pseudo + fields, stream: 1, ends: true))
        let frames = HTTP2Wire.frames(try client.channel.sentBytes())
        #expect(frames.contains { $0.type == 1 && $0.payload.first == 0x88 })
        let body = frames.filter { $0.type == 0 }.flatMap(\.payload)
        return String(decoding: body, as: UTF8.self)
    }

    @Test("any text is an authority, as in Go", arguments: authorities)
    func authority(text: String) throws {
        let request = Request(pseudo: ":authority", text)
        #expect(try exchange(request.pseudo, []) == text)
        let client = try CallClient()
        try client.send(request.bytes(stream: 1, isCall: true))
        #expect(client.script.log == ["/host -", "end"])
        #expect(try client.responses() == [])
    }

    @Test("any text is a Host, and the first one counts", arguments: authorities)
    func host(text: String) throws {
        let missing = Request(pseudo: ":authority", nil)
        #expect(try exchange(missing.pseudo, [("host", text), ("host", "other")]) == text)
        let empty = Request(pseudo: ":authority", "")
        #expect(try exchange(empty.pseudo, [("host", text)]) == text)
        let other = Request(pseudo: ":authority", "other")
        #expect(try exchange(other.pseudo, [("host", text)]) == "other")
    }

    @Test("a request can have no authority")
    func withoutAuthority() throws {
        #expect(try exchange(Request(pseudo: ":authority", nil).pseudo, []) == "-")
    }

    // MARK: well-formed requests

    private static let intact = [
        Request("plain"),
        Request(field: "te", "trailers"),
        Request(field: "x-empty", ""),
        Request(field: "x-text", " tab\t and é "),
        Request(field: "x!#$%&'*+-.^_`|~0", "v"),
        Request(field: "content-length", "0"),
        Request("stated length") {
            $0.fields = [("content-length", "6")]
            $0.body = [message]
        },
        Request("stated length in parts, ended by an empty frame") {
            $0.fields = [("content-length", "000006")]
            $0.body = ["\0\0\0", "\0\u{1}m", ""]
        },
        Request("stated length and trailers") {
            $0.fields = [("content-length", "6"), ("trailer", "x")]
            $0.body = [message]
            $0.trailers = [("x", "y")]
        },
        Request("trailers without a body") { $0.trailers = [("x", "y")] },
        Request("any scheme") { $0.pseudo[1].1 = "coap+tcp" },
    ]

    @Test("well-formed requests are served", arguments: intact)
    func wellFormedRequest(request: Request) throws {
        let client = try ServedConnection()
        try client.send(
            HTTP2Wire.preface + HTTP2Wire.settings() + request.bytes(stream: 1, isCall: false))
        #expect(client.script.seen == ["POST /host \(request.body.joined())"])
        let calls = try CallClient()
        try calls.send(request.bytes(stream: 1, isCall: true))
        let messages = request.body.isEmpty ? [] : ["m"]
        #expect(calls.script.log == ["/host -"] + messages + ["end"])
        #expect(try calls.responses() == [])
    }

    // MARK: malformed requests

    private static let malformedHeads = [
        Request(pseudo: ":method", nil), Request(pseudo: ":method", ""),
        Request(pseudo: ":method", "PO ST"), Request(pseudo: ":method", "PO\r\nST"),
        Request(pseudo: ":scheme", nil), Request(pseudo: ":scheme", ""),
        Request(pseudo: ":scheme", "ht tp"), Request(pseudo: ":scheme", "1http"),
        Request(pseudo: ":path", nil), Request(pseudo: ":path", ""),
        Request(pseudo: ":path", "/a b"), Request(pseudo: ":path", "/a\r\n"),
        Request(pseudo: ":path", "/a\0"), Request(pseudo: ":authority", "a\r\nb: c"),
        Request(pseudo: ":authority", "a\0b"), Request(pseudo: ":authority", "a\u{7F}"),
        Request(pseudo: ":status", "200"), Request(pseudo: ":protocol", "websocket"),
        Request(pseudo: ":unknown", "x"), Request(pseudo: ":", "x"),
        Request(pseudo: ":Path", "/x"),
        Request("a repeated method") { $0.pseudo.append((":method", "POST")) },
        Request("a repeated scheme") { $0.pseudo.append((":scheme", "http")) },
        Request("a repeated path") { $0.pseudo.append((":path", "/host")) },
        Request("a repeated authority") { $0.pseudo.append((":authority", "a")) },
        Request("a pseudo field after a regular one") {
            $0.fields = [("x", "y"), $0.pseudo.removeLast()]
        },
        Request("CONNECT with a path") { $0.pseudo[0].1 = "CONNECT" },
        Request("CONNECT with a scheme") {
            $0.pseudo = [(":method", "CONNECT"), (":scheme", "http"), (":authority", "a")]
        },
        Request("CONNECT to nowhere") { $0.pseudo = [(":method", "CONNECT")] },
        Request(field: "X-Upper", "v"), Request(field: "x-uppeR", "v"), Request(field: "", "v"),
        Request(field: "a b", "v"), Request(field: "a:b", "v"), Request(field: "a\r\nb", "v"),
        Request(field: "a\0", "v"), Request(field: "é", "v"),
        Request(field: "x", "a\rb"), Request(field: "x", "a\nb"), Request(field: "x", "a\0b"),
        Request(field: "x", "a\u{1B}"), Request(field: "x", "a\u{7F}"),
        Request(field: "host", "a\r\nb"),
        Request(field: "connection", "close"), Request(field: "proxy-connection", "x"),
        Request(field: "keep-alive", "5"), Request(field: "transfer-encoding", "chunked"),
        Request(field: "upgrade", "h2c"), Request(field: "te", "gzip"),
        Request(field: "te", "trailers, gzip"),
        Request(field: "content-length", ""), Request(field: "content-length", "-1"),
        Request(field: "content-length", "+1"), Request(field: "content-length", "0x0"),
        Request(field: "content-length", "0, 0"), Request(field: "content-length", " 0"),
        Request(field: "content-length", "9223372036854775808"),
        Request(field: "content-length", "1"),
        Request("two lengths") { $0.fields = [("content-length", "0"), ("content-length", "0")] },
    ]

    private static let malformedBodies = [
        Request("a body that is too short") {
            $0.fields = [("content-length", "7")]
            $0.body = [message]
        },
        Request("a body that is too short, ended by an empty frame") {
            $0.fields = [("content-length", "7")]
            $0.body = [message, ""]
        },
        Request("a body that is too long") {
            $0.fields = [("content-length", "5")]
            $0.body = [message]
        },
        Request("a body that is too long in its last part") {
            $0.fields = [("content-length", "7")]
            $0.body = [message, "ab", "c"]
        },
        Request("a body where there is none") {
            $0.fields = [("content-length", "0")]
            $0.body = [message]
        },
        Request("trailers after a body that is too short") {
            $0.fields = [("content-length", "7")]
            $0.body = [message]
            $0.trailers = [("x", "y")]
        },
        Request("trailers with a pseudo field") { $0.trailers = [(":path", "/x")] },
        Request("trailers in upper case") { $0.trailers = [("X", "y")] },
        Request("trailers with a bad value") { $0.trailers = [("x", "a\r\nb")] },
        Request("trailers about the connection") { $0.trailers = [("connection", "close")] },
        Request("trailers about the length") { $0.trailers = [("content-length", "0")] },
        Request("trailers without END_STREAM") {
            $0.trailers = [("x", "y")]
            $0.trailersEnd = false
        },
    ]

    /// The stream is reset, the handler does not receive a complete request, and the connection
    /// stays open.
    @Test("a malformed request resets the stream", arguments: malformedHeads + malformedBodies)
    func malformedRequest(request: Request) throws {
        let client = try ServedConnection()
        try client.send(HTTP2Wire.preface + HTTP2Wire.settings())
        _ = try client.writes()
        try client.send(request.bytes(stream: 1, isCall: false))
        let frames = HTTP2Wire.frames(try client.channel.sentBytes())
        #expect(
            frames.filter { $0.type != 8 }
                == [HTTP2Wire.Frame(type: 3, flags: 0, stream: 1, payload: [0, 0, 0, 1])])
        #expect(client.script.seen.isEmpty)
        try client.send(Request("sound").bytes(stream: 3, isCall: false))
        #expect(client.script.seen == ["POST /host "])
        #expect(client.isOpen)
    }

    @Test("a malformed head of a call resets the stream", arguments: malformedHeads)
    func malformedCall(request: Request) throws {
        let client = try CallClient()
        try client.send(request.bytes(stream: 1, isCall: true))
        #expect(try client.responses() == ["1 reset 1"])
        #expect(client.script.log.isEmpty)
        try client.send(Request("sound").bytes(stream: 3, isCall: true))
        #expect(client.script.log == ["/host -", "end"])
    }

    @Test("a malformed body of a call ends the call", arguments: malformedBodies)
    func malformedCallBody(request: Request) throws {
        let client = try CallClient()
        try client.send(request.bytes(stream: 1, isCall: true))
        #expect(try client.responses() == ["1 reset 1"])
        #expect(client.script.log.first == "/host -")
        #expect(client.script.log.last == "closed")
        #expect(!client.script.log.contains("end"))
        try client.send(Request("sound").bytes(stream: 3, isCall: true))
        #expect(client.script.log.suffix(2) == ["/host -", "end"])
    }

    @Test("a sink is notified of a body with the wrong length")
    func sink() throws {
        let client = try ServedConnection()
        try client.send(HTTP2Wire.preface + HTTP2Wire.settings())
        let request = Request("too short") {
            $0.pseudo[2].1 = "/sink"
            $0.fields = [("content-length", "7")]
            $0.body = ["abc", "def"]
        }
        try client.send(request.bytes(stream: 1, isCall: false))
        _ = try client.writes()
        #expect(client.script.sinks.first?.log == ["abc", "def", "connectionClosed"])
    }

    @Test("data for a rejected stream is dropped, and its window returned")
    func rest() throws {
        let client = try CallClient()
        let head = HTTP2Wire.block(
            Request("plain").pseudo
                + [("content-type", "application/grpc"), ("content-length", "5")],
            stream: 1, ends: false)
        let part = HTTP2Wire.data(
            String(repeating: "x", count: 16_384), stream: 1, ends: false)
        let parts = (0..<40).flatMap { _ in part }
        // In one read, so that the rest arrives before the error is sent.
        try client.send(head + parts)
        #expect(try client.responses() == ["1 reset 1"])
        for _ in 0..<4 {
            try client.send(parts)
            #expect(try client.responses() == [])
        }
        try client.call("/a", stream: 3, ["still here"])
        #expect(client.script.log == ["/host -", "closed", "/a t", "still here", "end"])
    }

    @Test("data after trailers without END_STREAM is dropped")
    func behindTrailers() throws {
        let client = try CallClient()
        let request = Request("open end") {
            $0.trailers = [("x", "y")]
            $0.trailersEnd = false
        }
        try client.send(
            request.bytes(stream: 1, isCall: true)
                + HTTP2Wire.data(Self.message, stream: 1, ends: true)
                + HTTP2Wire.block([("x", "y")], stream: 1, ends: true))
        #expect(try client.responses() == ["1 reset 1"])
        #expect(client.script.log == ["/host -", "closed"])
        #expect(client.channel.isActive)
    }
}

//  The time and the total memory of unfinished requests, in virtual time.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

@Suite("Unfinished requests", .oneAtATime)
struct UnfinishedRequestsTests {
    private static let kilobyte = String(repeating: "x", count: 1_024)
    private static let http2 =
        HTTP2Wire.preface + HTTP2Wire.settings() + HTTP2Wire.frame(type: 4, flags: 1, stream: 0, [])

    private func post(_ path: String, length: Int) -> String {
        "POST \(path) HTTP/1.1\r\nHost: h\r\nContent-Length: \(length)\r\n\r\n"
    }

    private func wait(_ client: ServedConnection, seconds: Int64) {
        client.channel.embeddedEventLoop.run()
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(seconds))
    }

    private func resets(_ client: ServedConnection) throws -> [UInt32] {
        client.channel.embeddedEventLoop.run()
        return HTTP2Wire.frames(try client.channel.sentBytes()).filter { $0.type == 3 }
            .map { UInt32($0.stream) }.sorted()
    }

    @Test("a body that stalls or arrives too slowly gets 408", arguments: ["", "x"])
    func timeout(drop: String) throws {
        let client = try ServedConnection()
        try client.send(post("/echo", length: 100))
        for _ in 0..<29 {
            wait(client, seconds: 1)
            if !drop.isEmpty { try client.send(drop) }
        }
        #expect(try client.received() == "")
        wait(client, seconds: 2)
        #expect(try client.received().hasPrefix("HTTP/1.1 408 Request Timeout\r\n"))
        #expect(client.script.seen.isEmpty)
    }

    @Test("a body that is discarded has the same timeout")
    func discarded() throws {
        let client = try ServedConnection()
        try client.send(post("/ignore", length: 100))
        #expect(try client.received().hasPrefix("HTTP/1.1 200 OK"))
        wait(client, seconds: 31)
        #expect(!client.isOpen)
    }

    @Test("a slow body may take any time")
    func slow() throws {
        let client = try ServedConnection()
        try client.send(post("/", length: 20 * 1_024))
        for _ in 0..<20 {
            wait(client, seconds: 25)
            try client.send(Self.kilobyte)
        }
        #expect(try client.received().hasPrefix("HTTP/1.1 200 OK"))
    }

    @Test(
        "a stream is not affected between messages, or while its handler is busy",
        arguments: ["/sink", "/patient", "/ignore-stream"])
    func streams(path: String) throws {
        let client = try ServedConnection()
        try client.send(post(path, length: 100) + "a")
        if path == "/patient" { try client.send("b") }
        wait(client, seconds: 100)
        #expect(client.isOpen)
        #expect(try !client.received().contains("408"))
        client.script.sinks.first?.appliesBackPressure = false
        client.script.sinks.first?.taken?.succeed()
    }

    @Test("a WebSocket may be idle, but not within a message")
    func webSocket() throws {
        let client = try ServedConnection()
        try client.send(
            "GET /echo HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
                + "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: a\r\n\r\n")
        wait(client, seconds: 100)
        #expect(client.isOpen)
        // The first fragment of a text, with a mask of zeros.
        try client.send([0x01, 0x81, 0, 0, 0, 0, 0x61])
        wait(client, seconds: 31)
        #expect(!client.isOpen)
    }

    @Test("HTTP/2 resets only the streams that stopped, also if the client pings")
    func streamsOfHTTP2() throws {
        var settings = ListenerSettings()
        settings.http2.clientPingMilliseconds = 0
        let client = try ServedConnection(settings: settings)
        try client.send(
            Self.http2 + HTTP2Wire.request("POST", "/echo", stream: 1, ends: false)
                + HTTP2Wire.request("POST", "/sink", stream: 3, ends: false)
                + HTTP2Wire.request("POST", "/hoard", stream: 5, ends: false)
                + HTTP2Wire.data("a", stream: 5, ends: false)
                + HTTP2Wire.request("GET", "/stream", stream: 7, ends: true))
        for _ in 0..<290 {
            client.channel.embeddedEventLoop.advanceTime(by: .milliseconds(100))
            try client.send(HTTP2Wire.frame(type: 6, stream: 0, [UInt8](repeating: 0, count: 8)))
        }
        #expect(try resets(client) == [])
        wait(client, seconds: 2)
        #expect(try resets(client) == [1, 5])
        wait(client, seconds: 100)
        #expect(try resets(client) == [] && client.isOpen)
    }

    /// curl 7.88 drops a complete response if the stream is reset before it has sent its request.
    @Test("after an early response, HTTP/2 discards the body instead of resetting the stream")
    func earlyResponse() throws {
        let client = try ServedConnection()
        let heads = [
            (1, "2", []), (3, "200000", []), (5, "2", []), (7, "2", [("expect", "100-continue")]),
        ].flatMap { (stream: UInt32, length, fields: [(String, String)]) in
            HTTP2Wire.request(
                "POST", "/early", stream: stream, ends: false,
                fields: [("content-length", length)] + fields)
        }
        try client.send(Self.http2 + heads)
        #expect(try resets(client) == [7])
        // After an error, curl may end the request without its body.
        try client.send(
            HTTP2Wire.data("ab", stream: 1, ends: true) + HTTP2Wire.data("", stream: 3, ends: true))
        #expect(try resets(client) == [])
        wait(client, seconds: 32)
        let noError = HTTP2Wire.frame(type: 3, stream: 5, [0, 0, 0, 0])
        #expect(try client.channel.sentBytes() == noError && client.isOpen)
        // A member that stops does not wait for such a body.
        try client.send(HTTP2Wire.request("POST", "/early", stream: 9, ends: false))
        #expect(try resets(client) == [])
        client.loop.drain()
        #expect(try resets(client) == [9])
    }

    @Test("a header block of HTTP/2 that never ends closes its connection")
    func headerBlock() throws {
        let client = try ServedConnection()
        try client.send(
            Self.http2 + HTTP2Wire.frame(type: 1, stream: 1, HTTP2Wire.field(":method", "GET")))
        wait(client, seconds: 31)
        #expect(!client.isOpen)
    }
}

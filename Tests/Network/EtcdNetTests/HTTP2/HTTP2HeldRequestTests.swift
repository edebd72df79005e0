//  The memory of unfinished requests on an HTTP/2 connection.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import NIOHTTP1
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer
@testable import EtcdNet

@Suite("Unfinished HTTP/2 requests", .oneAtATime, .timeLimit(.minutes(1)))
struct HTTP2HeldRequestTests {
    private static let message = String(repeating: "x", count: 400)

    // MARK: calls

    @Test("retained messages count until the request is complete")
    func kept() throws {
        let client = try CallClient()
        try client.call("/keep", stream: 1, [Self.message], ends: false)
        try client.call("/keep", stream: 3, [Self.message], ends: false)
        #expect(client.heldBytes == 800)
        #expect(try client.responses() == [])
        try client.send(HTTP2Wire.frame(type: 0, flags: 1, stream: 1, []))
        #expect(client.script.log.last == "end")
        #expect(client.heldBytes == 400)
        client.script.streams[1].finish()
        #expect(client.heldBytes == 0)
        #expect(try client.responses().last == "3 reset 0")
        #expect(client.heldBytes == 0)
    }

    @Test("the memory of a head is released when the handler has received it")
    func heads() throws {
        let client = try CallClient()
        try client.call("/keep", stream: 1, [], ends: false)
        #expect(!client.holdsFields)
    }

    @Test("a message counts while it arrives, and then only if it is retained")
    func pieces() throws {
        for (path, kept) in [("/keep", 400), ("/a", 0)] {
            let client = try CallClient()
            let framed = CallClient.framed(Array(Self.message.utf8))
            try client.call(path, stream: 1, [], ends: false)
            try client.send(HTTP2Wire.frame(type: 0, stream: 1, Array(framed.prefix(105))))
            #expect(client.heldBytes == 100)
            try client.send(HTTP2Wire.frame(type: 0, stream: 1, Array(framed.dropFirst(105))))
            #expect(client.heldBytes == kept)
            try client.send(HTTP2Wire.frame(type: 3, stream: 1, [0, 0, 0, 8]))
            #expect(client.heldBytes == 0)
        }
    }

    @Test("a closed connection retains nothing")
    func broken() throws {
        let client = try CallClient()
        try client.call("/keep", stream: 1, [Self.message], ends: false)
        #expect(client.heldBytes == 400)
        try client.channel.close().wait()
        #expect(client.heldBytes == 0)
    }

    @Test(
        "while requests take too much memory, the connection's window is not extended",
        arguments: ["finish", "cancel", "wait indefinitely", "release elsewhere"])
    func executing(relief: String) throws {
        let info = ConnectionInfo(remoteAddress: "h:1", localAddress: "")
        let client = try CallClient(info: info)
        /// No time passes, so a timer cannot cause the update.
        func extendsWindow() throws -> Bool {
            HTTP2Wire.frames(try client.channel.bytesSentNow())
                .contains { $0.type == 8 && $0.stream == 0 }
        }
        info.memory.addExecuting(Limits.clientRequestBytesMax)
        #expect(!info.memory.executesTooMuch)
        try client.call("/keep", stream: 1, [Self.message])
        // More than half of the window, after which an update is due.
        try client.call("/a", stream: 3, [], ends: false)
        let part = CallClient.framed([UInt8](repeating: 7, count: 16_000))
        for _ in 0..<40 { try client.send(HTTP2Wire.frame(type: 0, stream: 3, part)) }
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        #expect(try !extendsWindow())
        switch relief {
        case "finish": client.script.streams[0].finish()
        case "cancel": try client.send(HTTP2Wire.frame(type: 3, stream: 1, [0, 0, 0, 8]))
        case "wait indefinitely": client.script.streams[0].beginWaiting()
        default: info.memory.addExecuting(-400)
        }
        #expect(try extendsWindow())
    }

    // MARK: other requests

    private func connect() throws -> (ServedConnection, HTTP2Session) {
        let client = try ServedConnection()
        try client.send(
            HTTP2Wire.preface + HTTP2Wire.settings()
                + HTTP2Wire.frame(type: 4, flags: 1, stream: 0, []))
        _ = try client.writes()
        let session = try client.channel.pipeline.syncOperations.handler(type: HTTP2Session.self)
        return (client, session)
    }

    private func post(
        _ client: ServedConnection, _ path: String, stream: UInt32, _ part: String
    ) throws {
        try client.send(
            HTTP2Wire.request("POST", path, stream: stream, ends: false)
                + HTTP2Wire.data(part, stream: stream, ends: false))
    }

    private func responses(_ client: ServedConnection) throws -> [HTTP2Wire.Frame] {
        HTTP2Wire.frames(try client.channel.sentBytes())
            .filter { $0.type <= 1 || $0.type == 3 }
    }

    private func body(_ frames: [HTTP2Wire.Frame], _ stream: UInt32) -> String {
        let parts = frames.filter { $0.type == 0 && $0.stream == stream }.flatMap(\.payload)
        return String(decoding: parts, as: UTF8.self)
    }

    @Test("collected bodies count")
    func collected() throws {
        let (client, session) = try connect()
        try post(client, "/echo", stream: 1, "123456")
        #expect(session.collectedBytes == 6)
        try client.send(HTTP2Wire.data("7890", stream: 1, ends: true))
        #expect(body(try responses(client), 1) == "1234567890")
        #expect(session.collectedBytes == 0)
    }

    @Test("the retained parts of a sink count as well")
    func sinks() throws {
        let (client, session) = try connect()
        try post(client, "/hoard", stream: 1, "1234")
        try post(client, "/hoard", stream: 3, "1234")
        #expect(session.collectedBytes == 8)
        try client.send(HTTP2Wire.frame(type: 3, stream: 3, [0, 0, 0, 8]))
        #expect(session.collectedBytes == 4)
        try client.send(HTTP2Wire.data("9", stream: 1, ends: true))
        #expect(body(try responses(client), 1) == "12349complete")
        #expect(session.collectedBytes == 0)
    }
}

extension HTTP2Session {
    var collectedBytes: Int { streams.reduce(0) { $0 + $1.collectedBytes } }
}

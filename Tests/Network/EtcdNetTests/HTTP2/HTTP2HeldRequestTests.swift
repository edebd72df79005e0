//  The memory of unfinished requests on an HTTP/2 connection, which has a limit.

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

    private func settings(holding count: Int) -> ListenerSettings {
        var settings = ListenerSettings()
        settings.http2.collectedBytesMax = count
        return settings
    }

    // MARK: calls

    @Test("retained messages count until the request is complete, up to the limit")
    func kept() throws {
        let client = try CallClient(settings: settings(holding: 1_000))
        try client.call("/keep", stream: 1, [Self.message], ends: false)
        try client.call("/keep", stream: 3, [Self.message], ends: false)
        #expect(client.heldBytes == 800)
        #expect(try client.responses() == [])
        try client.call("/keep", stream: 5, [Self.message], ends: false)
        #expect(try client.responses() == ["5 reset 2"])
        #expect(client.script.log.last == "closed")
        #expect(client.heldBytes == 800)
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

    @Test("a request that arrives completely is served, whatever others retain")
    func whole() throws {
        let client = try CallClient(settings: settings(holding: 500))
        try client.call("/keep", stream: 1, [Self.message], ends: false)
        try client.call("/keep", stream: 3, [Self.message])
        #expect(client.script.log == ["/keep t", "400", "/keep t", "400", "end"])
        #expect(client.heldBytes == 400)
        #expect(try client.responses() == [])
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
        let reports = Locked<[String]>([])
        let monitor = ClientMemoryMonitor { client, kind in
            reports.withLock { $0.append("\(client) \(kind)") }
        }
        let info = ConnectionInfo(remoteAddress: "h:1", localAddress: "", monitor: monitor)
        let client = try CallClient(info: info)
        /// No time passes, so a timer cannot cause the update.
        func extendsWindow() throws -> Bool {
            HTTP2Wire.frames(try client.channel.bytesSentNow())
                .contains { $0.type == 8 && $0.stream == 0 }
        }
        info.memory.add(Limits.clientRequestBytesMax, .requests)
        #expect(!info.memory.isExceeded(.requests))
        try client.call("/keep", stream: 1, [Self.message])
        #expect(reports.withLock { $0 } == ["h:1 requests"])
        #expect(monitor.figures(of: .requests).exceeded == 1)
        // More than half of the window, after which an update is due.
        try client.call("/a", stream: 3, [], ends: false)
        let part = CallClient.framed([UInt8](repeating: 7, count: 16_000))
        for _ in 0..<40 { try client.send(HTTP2Wire.frame(type: 0, stream: 3, part)) }
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        #expect(try !extendsWindow())
        switch relief {
        case "finish": client.script.streams[0].finish()
        case "cancel": try client.send(HTTP2Wire.frame(type: 3, stream: 1, [0, 0, 0, 8]))
        case "wait indefinitely": #expect(client.script.streams[0].beginWaiting())
        default: info.memory.add(-400, .requests)
        }
        #expect(try extendsWindow())
        // Exceeded again, but reported only once.
        try client.call("/keep", stream: 5, [Self.message])
        #expect(monitor.figures(of: .requests).exceeded == 2)
        #expect(reports.withLock { $0.count } == 1)
    }

    // MARK: other requests

    private func connect(holding count: Int) throws -> (ServedConnection, HTTP2Session) {
        let client = try ServedConnection(settings: settings(holding: count))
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

    @Test("collected bodies count, up to the limit")
    func collected() throws {
        let (client, session) = try connect(holding: 10)
        try post(client, "/echo", stream: 1, "123456")
        #expect(session.collectedBytes == 6)
        try post(client, "/echo", stream: 3, "123456")
        #expect(body(try responses(client), 3) == "413 Request Entity Too Large")
        #expect(session.collectedBytes == 6)
        try client.send(HTTP2Wire.data("7890", stream: 1, ends: true))
        #expect(body(try responses(client), 1) == "1234567890")
        #expect(session.collectedBytes == 0)
    }

    @Test("the retained parts of a sink count as well")
    func sinks() throws {
        let (client, session) = try connect(holding: 10)
        try post(client, "/hoard", stream: 1, "1234")
        try post(client, "/hoard", stream: 3, "1234")
        #expect(session.collectedBytes == 8)
        try post(client, "/hoard", stream: 5, "1234")
        let sinks = client.script.sinks
        #expect(body(try responses(client), 5) == "413 Request Entity Too Large")
        #expect(sinks[2].log == ["1234", "tooLarge"])
        #expect(session.collectedBytes == 8)
        // It is too late for a status.
        sinks[1].responder.start(status: 200, headers: [:])
        _ = try responses(client)
        try client.send(HTTP2Wire.data("5678", stream: 3, ends: false))
        #expect(
            try responses(client) == [
                HTTP2Wire.Frame(type: 3, flags: 0, stream: 3, payload: [0, 0, 0, 2])
            ])
        #expect(sinks[1].log == ["1234", "5678", "tooLarge"])
        #expect(session.collectedBytes == 4)
        try client.send(HTTP2Wire.data("9", stream: 1, ends: true))
        #expect(body(try responses(client), 1) == "12349complete")
        #expect(session.collectedBytes == 0)
    }
}

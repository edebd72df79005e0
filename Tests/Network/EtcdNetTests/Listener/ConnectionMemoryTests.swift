//  Large requests wait for the memory budget, and stalled clients lose their part of it.

import HTTPTestSupport
import NIOCore
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

@Suite("Memory of connections", .oneAtATime)
struct ConnectionMemoryTests {
    private var settings = ListenerSettings()
    private let budget = MemoryBudget(limit: 16 << 20)
    private let others: ClientMemory

    init() {
        settings.budget = budget
        settings.servesClients = true
        others = ClientMemory(client: "others", budget: budget)
    }

    /// Sends the first 48 000 bytes of a message of 1 MB.
    private func beginUpload(_ client: CallClient, stream: UInt32) throws {
        try client.call("/keep", stream: stream, [], ends: false)
        client.script.streams.last?.messageBytesMax = 1_000_000
        let part = [UInt8](repeating: 7, count: 16_000)
        for bytes in [[0] + HTTP2Wire.number(UInt32(1_000_000)), part, part, part] {
            try client.send(HTTP2Wire.frame(type: 0, stream: stream, bytes))
        }
    }

    /// Returns the new SETTINGS frames, and the window updates of streams.
    private func windows(_ client: CallClient) throws -> Set<String> {
        let frames = HTTP2Wire.frames(try client.channel.bytesSentNow())
        let sizes = frames.filter { $0.type == 4 }.map {
            $0.payload.suffix(4).reduce(0) { $0 << 8 | Int($1) }
        }
        let streams = frames.filter { $0.type == 8 && $0.stream != 0 }.map(\.stream)
        return Set(sizes.map { "all \($0)" } + streams.map { "stream \($0)" })
    }

    @Test("a large message gets its window when there is memory, and small ones pass it")
    func upload() throws {
        let client = try CallClient(settings: settings)
        try beginUpload(client, stream: 1)
        #expect(try windows(client) == ["stream 1", "all 1048576"])
        #expect(budget.usedBytes(of: .requests) == 1_000_000)

        others.add(budget.limit, .requests)
        try beginUpload(client, stream: 3)
        #expect(try windows(client) == ["all 65535"])
        try client.call("/keep", stream: 5, ["small"])
        #expect(client.script.log.last == "end")
        others.add(-budget.limit, .requests)
        #expect(try windows(client) == ["stream 3"])

        try client.channel.close().wait()
        client.channel.embeddedEventLoop.run()
        #expect(budget.usedBytes == 0)
    }

    @Test(
        "a distant client gets a wider window, as far as the budget allows",
        arguments: [
            (20, 1 << 30, 5_000_000), (150, 1 << 30, 16 << 20), (150, 128 << 20, 4 << 20),
        ])
    func distantUpload(milliseconds: Int, limit: Int, window: Int) throws {
        var settings = settings
        settings.budget = MemoryBudget(limit: limit)
        let client = try CallClient(
            settings: settings, roundTrip: .milliseconds(Int64(milliseconds)))
        try beginUpload(client, stream: 1)
        #expect(try windows(client) == ["stream 1", "all \(window)"])
    }

    @Test("other traffic of a connection does not keep the memory of its stalled uploads")
    func stalledUploads() throws {
        let client = try CallClient(settings: settings)
        for number: UInt32 in 0..<17 { try beginUpload(client, stream: 2 * number + 1) }
        try client.call("/a", stream: 101, [], ends: false)
        let waiting = others.reserve(1 << 20, .requests) {}
        let message = CallClient.framed([UInt8](repeating: 7, count: 16_000))
        for _ in 0..<6 {
            for _ in 0..<20 { try client.send(HTTP2Wire.frame(type: 0, stream: 101, message)) }
            client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        }
        #expect(!client.channel.isActive && others.bytes == 1 << 20)
        withExtendedLifetime(waiting) {}
    }

    @Test("an HTTP/1.1 body that waits for memory is not read, and does not time out")
    func body() throws {
        others.add(budget.limit, .requests)
        let client = try ServedConnection(settings: settings)
        try client.send("POST /hoard HTTP/1.1\r\nHost: h\r\nContent-Length: 1000000\r\n\r\n")
        try client.send([UInt8](repeating: 7, count: 20_000))
        let session = try client.channel.pipeline.syncOperations.handler(type: HTTP1Session.self)
        client.channel.embeddedEventLoop.advanceTime(by: .seconds(60))
        #expect(session.mustNotRead && client.isOpen)
        others.add(-budget.limit, .requests)
        client.channel.embeddedEventLoop.advanceTime(by: .zero)
        #expect(!session.mustNotRead && budget.usedBytes(of: .requests) == 2_000_000)
        try client.channel.close().wait()
        client.channel.embeddedEventLoop.run()
        #expect(budget.usedBytes == 0)
    }

    @Test(
        "a client that stops reading is evicted only when another one waits",
        arguments: [false, true])
    func eviction(readsSlowly: Bool) throws {
        let client = try CallClient(settings: settings)
        try client.call("/keep", stream: 1, ["list"])
        let size = budget.limit
        client.script.streams[0].send(size: size) { $0 += [UInt8](repeating: 0, count: size) }
        func wait(seconds: Int) throws {
            for _ in 0..<seconds {
                for stream: UInt32 in [0, 1] where readsSlowly {
                    try client.send(
                        HTTP2Wire.frame(type: 8, stream: stream, HTTP2Wire.number(UInt32(2_000))))
                }
                client.channel.embeddedEventLoop.advanceTime(by: .seconds(1))
            }
        }
        try wait(seconds: 10)
        #expect(client.channel.isActive)
        let waiting = others.reserve(1 << 20, .responses) {}
        try wait(seconds: 2)
        #expect(client.channel.isActive == readsSlowly)
        #expect(others.bytes == (readsSlowly ? 0 : 1 << 20))
        withExtendedLifetime(waiting) {}
    }
}

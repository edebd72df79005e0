//  Pages that many requests share.

import NIOCore
import NIOEmbedded
import NIOHTTP1
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTPServer

@Suite("Shared pages", .oneAtATime)
struct SharedPageTests {
    private let pool = ManualPool()
    private let page: SharedPage

    /// The pages are numbered from 1.
    init() {
        let count = Locked(0)
        page = SharedPage(on: pool) {
            count.withLock { count in
                count += 1
                return SharedPage.Content(headers: [:], body: ByteBuffer(string: "page \(count)"))
            }
        }
    }

    private func request(times: Int, headers: HTTPHeaders = [:]) throws -> ServedConnection {
        let client = try ServedConnection()
        try client.send(String(repeating: "GET /later HTTP/1.1\r\nHost: a\r\n\r\n", count: times))
        let head = EtcdHTTPServer.HTTPRequestHead(
            method: "GET", target: "/", headers: headers, version: .http11,
            connection: try #require((client.script.owed[0] as? HTTP1Exchange)?.session).info)
        for responder in client.script.owed { page.serve(head, responder) }
        return client
    }

    @Test("a request gets the next page, however many another connection has pipelined")
    func turns() throws {
        let flood = try request(times: 60, headers: ["Accept-Encoding": "gzip"])
        let scrape = try request(times: 1)
        #expect(pool.count == 1)
        pool.runFirst()
        #expect(try scrape.received().isEmpty)
        pool.runFirst()
        #expect(try scrape.received().hasSuffix("\r\n\r\npage 2"))
        for _ in 0..<3 { pool.runFirst() }
        #expect(pool.count == 0)
        #expect(try flood.received().ranges(of: "Content-Encoding: gzip").count == 60)
    }

    @Test("no page is made for a client that has left")
    func cancelled() throws {
        let client = try request(times: 60)
        client.channel.close(promise: nil)
        pool.runFirst()
        #expect(pool.count == 0)
        #expect(try client.received().isEmpty)
    }
}

//  v2 discovery over loopback.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import NIOCore
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdDiscovery

/// A discovery service for clusters of one member. It stores the first registration, and closes the
/// connection without a response.
private final class ForgetfulService: HTTPHandler {
    /// The value of `X-Etcd-Index`.
    let index: UInt64
    let requested = Locked<[String]>([])
    private let stored = Locked<String?>(nil)

    init(index: UInt64 = 3) { self.index = index }

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        .collect(maximum: 1_000)
    }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        requested.withLock { $0.append("\(head.method) \(head.target)") }
        if head.method == "PUT" {
            let isFirst = stored.withLock { stored in
                defer { stored = "me=http://10.0.0.1:2380" }
                return stored == nil
            }
            if isFirst { return responder.abort() }
            return respond(
                responder, 412,
                #"{"errorCode":105,"message":"Key already exists","cause":"/t/1a","index":3}"#)
        }
        if head.target == "/t/_config/size" {
            return respond(responder, 200, #"{"action":"get","node":{"value":"1"}}"#)
        }
        let nodes = stored.withLock { $0 }.map {
            #"{"key":"/t/1a","value":"\#($0)","createdIndex":2}"#
        }
        let list = nodes ?? ""
        respond(responder, 200, #"{"action":"get","node":{"nodes":[\#(list)]}}"#)
    }

    private func respond(_ responder: any HTTPResponder, _ status: Int, _ text: String) {
        responder.respond(
            status: status, headers: ["X-Etcd-Index": "\(index)"], body: ByteBuffer(string: text))
    }
}

@Suite("v2 discovery tokens", .oneAtATime, .timeLimit(.minutes(1)))
struct V2RegistryTests {
    private func with(
        _ service: ForgetfulService, _ body: (V2Registry) async throws -> Void
    ) async throws {
        let loops = EventLoops(count: 1)
        let listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: service)
        let client = HTTPClient(loops: loops)
        try await body(
            V2Registry(
                try DiscoveryURL("http://\(listener.localAddress)/t"), proxy: nil, client: client,
                loop: loops.next()))
        client.shutdown()
        await listener.drain(graceMilliseconds: 0)
        try await loops.shutdown()
    }

    @Test("a registration whose connection was closed is recognised as the member's own")
    func cutOff() async throws {
        let service = ForgetfulService()
        let own = "me=http://10.0.0.1:2380"
        try await with(service) { registry in
            var discovery = Discovery(registry, service: "http://x", logger: .silent)
            discovery.sleep = { _ in }
            let outcome = try await discovery.join(id: "1a", entries: try entries(own))
            #expect(outcome == .joined(try entries(own)))
        }
        let requested = service.requested.withLock { $0 }
        #expect(requested.filter { $0.hasPrefix("PUT") }.count == 2, "\(requested)")
    }
    @Test("an index of the maximum value is replaced by the current one")
    func lastPosition() async throws {
        let service = ForgetfulService(index: .max)
        try await with(service) { registry in
            let position = try await registry.registrations().position
            #expect(position == .max)
            try await registry.waitForEvent(after: position)
        }
        #expect(
            service.requested.withLock { $0.last } == "GET /t?recursive=true&wait=true&waitIndex=0")
    }
}

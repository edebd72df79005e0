//  A client of the JSON gateway of a single member.

import EtcdHTTPServer
import HTTPTestSupport
import LoneMember
import NIOCore
import NIOEmbedded
import RuntimeCore
import Simulator

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdGRPC

/// The gateway of a single member, which is called as a connection would call it.
final class GatewayFixture {
    let member: LoneMember
    let table: MethodRegistry
    let gateway: GatewayHandler

    init(
        _ more: [MethodDescriptor] = [], maxCalls: UInt32 = .max,
        serverVersion: SemanticVersion = .etcd37, background: (any BackgroundPool)? = nil
    ) throws {
        member = try LoneMember(serverVersion: serverVersion)
        let methods =
            KVService(handler: member.handler).methods
            + WatchService(handler: member.handler).methods
            + LeaseService(handler: member.handler, relay: NoRelay()).methods
            + LockService.methods(member.handler) + ElectionService.methods(member.handler)
            + more
        table = MethodRegistry(
            methods, memberStatus: member.handler, dispatchers: member.dispatchers,
            background: background)
        gateway = GatewayHandler(
            table: table, dispatchers: member.dispatchers, maxRequestBytes: 1 << 20,
            maxCalls: maxCalls)
    }

    /// The body of an error.
    static func error(
        _ code: Int, _ message: String, of serverVersion: SemanticVersion = .etcd37
    ) -> String {
        let error = serverVersion < .etcd36 ? "\"error\":\"\(message)\"," : ""
        return "{\(error)\"code\":\(code),\"message\":\"\(message)\"}"
    }

    static func head(_ method: String, _ target: String, _ headers: [(String, String)])
        -> HTTPRequestHead
    {
        HTTPRequestHead(
            method: method, target: target, headers: HTTPHeaders(headers), version: .http11,
            connection: ConnectionInfo(
                remoteAddress: "127.0.0.1:1", localAddress: "127.0.0.1:2379"))
    }

    /// Sends a complete request and runs the member.
    @discardableResult
    func post(
        _ path: String, _ body: String, _ headers: [(String, String)] = [],
        method: String = "POST"
    ) -> RecordingResponder {
        let (responder, sink) = begin(path, headers, method: method, body: body)
        if let sink {
            if !body.isEmpty { _ = sink.receive(ByteBuffer(string: body)) }
            sink.complete()
        }
        member.run()
        return responder
    }

    /// Sends the head of a request; the test sends the body.
    func open(_ path: String, _ headers: [(String, String)] = []) -> (
        RecordingResponder, any HTTPBodySink
    )? {
        let (responder, sink) = begin(path, headers, method: "POST", body: "")
        return sink.map { (responder, $0) }
    }

    /// Sends a request without running the member.
    func begin(
        _ path: String, _ headers: [(String, String)], method: String, body: String
    ) -> (RecordingResponder, (any HTTPBodySink)?) {
        let head = GatewayFixture.head(method, path, headers)
        let responder = RecordingResponder(member.loop)
        switch gateway.plan(for: head, responder: responder) {
        case .collect:
            gateway.handle(head, body: ByteBuffer(string: body), responder: responder)
        case .ignore: gateway.handle(head, body: ByteBuffer(), responder: responder)
        case .stream(let sink): return (responder, sink)
        case .webSocket: responder.abort()
        }
        return (responder, nil)
    }
}

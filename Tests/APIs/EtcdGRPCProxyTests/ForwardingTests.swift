//  Calls of clients that the proxy forwards to a member.

import EtcdClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPCProxy

private let statusPath = StatusRequest.method.path
private let snapshotPath = SnapshotRequest.method.path
private let memberListPath = MemberListRequest.method.path

@Suite("Forwarded calls", .oneAtATime, .timeLimit(.minutes(2)))
struct ForwardingTests {
    /// Returns the requested key as the only one, with the number of the request as its value.
    private static func range(_ count: Counter) -> CallScript {
        { call, message in
            count.add()
            let key = (try? RangeRequest(decoding: message))?.key ?? .empty
            call.respond(
                RangeResponse(
                    header: ResponseHeader(revision: 5),
                    kvs: [KeyValue(key: key, value: Bytes("\(count.total)"))], count: 1))
        }
    }

    private func read(
        _ fixture: ProxyFixture, isSerializable: Bool = true, token: String? = nil
    ) async throws -> String? {
        let response: RangeResponse = try await fixture.client.call(
            RangeRequest.method, RangeRequest(key: Bytes("k"), serializable: isSerializable),
            options: CallOptions(token: token))
        #expect(response.kvs.first?.key == Bytes("k"))
        return response.kvs.first?.value.text
    }

    @Test("only serializable reads without a token are cached, until their key is written")
    func cache() async throws {
        try await ProxyFixture.run(
            [
                rangePath: Self.range(Counter()),
                putPath: { call, _ in
                    call.respond(PutResponse(header: ResponseHeader(revision: 5)))
                },
            ], change: { $0.namespace = "app/" }
        ) { fixture in
            #expect(try await read(fixture) == "1")
            #expect(try await read(fixture) == "1")
            #expect(try await read(fixture, isSerializable: false) == "2")
            #expect(try await read(fixture, token: "t") == "3")
            let _: PutResponse = try await fixture.client.call(
                PutRequest(key: Bytes("k")), timeout: .seconds(30))
            #expect(try await read(fixture) == "4")
        }
    }

    @Test("a serializable read with an outdated response is retried as a linearizable one")
    func order() async throws {
        try await ProxyFixture.run(
            [
                rangePath: { call, message in
                    let isSerializable = (try? RangeRequest(decoding: message))?.serializable
                    call.respond(
                        RangeResponse(
                            header: ResponseHeader(revision: isSerializable == true ? 3 : 7),
                            kvs: [KeyValue(key: Bytes("k"))]))
                }
            ], change: { $0.isOrdered = true }
        ) { fixture in
            for isSerializable in [false, true] {
                let response: RangeResponse = try await fixture.client.call(
                    RangeRequest(key: Bytes("k"), serializable: isSerializable),
                    timeout: .seconds(30))
                #expect(response.header?.revision == 7)
            }
            #expect(fixture.member.log == [rangePath, rangePath, rangePath])
        }
    }

    @Test("unknown fields, tokens, errors and streams pass through the proxy")
    func unchanged() async throws {
        // Field 100 of a later release.
        let later = OpaqueMessage([0xA2, 0x06, 1, 7])
        try await ProxyFixture.run([
            statusPath: { call, message in
                guard call.token == "t" else {
                    return call.stream.finish(status: 16, message: "etcdserver: invalid auth token")
                }
                call.respond(OpaqueMessage(message))
            },
            snapshotPath: { call, _ in
                for part in 1...3 { call.send(SnapshotResponse(remainingBytes: UInt64(part))) }
                call.stream.finish()
            },
        ]) { fixture in
            let status: OpaqueMessage = try await fixture.client.call(
                StatusRequest.method, later, options: CallOptions(token: "t"))
            #expect(status == later)
            await #expect(throws: GRPCStatus(.unauthenticated, "etcdserver: invalid auth token")) {
                let _: OpaqueMessage = try await fixture.client.call(
                    StatusRequest.method, later, options: CallOptions())
            }
            let snapshot = fixture.client.snapshot(until: nil)
            var parts: [UInt64] = []
            while let part = try await snapshot.next() { parts.append(part.remainingBytes) }
            #expect(parts == [1, 2, 3])
        }
    }

    @Test("the member list consists of the proxy's address, if it has one")
    func memberList() async throws {
        let scripts: [String: CallScript] = [
            memberListPath: { call, _ in
                call.respond(MemberListResponse(members: [ClusterMember(name: "member")]))
            }
        ]
        for (address, urls) in [("proxy:1", ["proxy:1"]), ("", [])] {
            try await ProxyFixture.run(
                scripts, change: { $0.directory.address = address }
            ) { fixture in
                let response: MemberListResponse = try await fixture.client.call(
                    MemberListRequest(), timeout: .seconds(30))
                #expect(response.members.map(\.clientURLs) == [urls])
            }
        }
    }

    @Test("registrations have the format of etcd's naming library")
    func registration() {
        let record = ProxyDirectory.record(address: "a:1", name: "host")
        #expect(record.text == #"{"Op":0,"Addr":"a:1","Metadata":"{\"name\":\"host\"}"}"#)
        #expect(
            ProxyDirectory.member(of: record)
                == ClusterMember(name: "host", clientURLs: ["a:1"]))
        #expect(ProxyDirectory.member(of: Bytes("x")) == nil)
    }

    private func renew(_ id: Int64, _ fixture: ProxyFixture) -> ClientStream<LeaseKeepAliveResponse>
    {
        fixture.client.open(.keepAlive, LeaseKeepAliveRequest(id: id))
    }

    @Test("a request does not receive the response to an earlier keep-alive of its lease")
    func freshKeepAlives() async throws {
        let count = Counter()
        try await ProxyFixture.run([
            keepAlivePath: { call, _ in
                count.add()
                guard count.total == 2 else { return }
                for ttl: Int64 in [1, 2] { call.send(LeaseKeepAliveResponse(id: 1, ttl: ttl)) }
            }
        ]) { fixture in
            let first = renew(1, fixture)
            try await waitUntil { count.total == 1 }
            #expect(try await renew(1, fixture).next()?.ttl == 2)
            #expect(try await first.next()?.ttl == 1)
        }
    }

    @Test("keep-alives resume after a lost stream, except those of disconnected clients")
    func lostKeepAlives() async throws {
        let count = Counter()
        try await ProxyFixture.run([
            keepAlivePath: { call, message in
                count.add()
                let id = (try? LeaseKeepAliveRequest(decoding: message))?.id ?? 0
                if count.total == 2 { return call.stream.finish(status: 14, message: "stopped") }
                if id != 9 { call.send(LeaseKeepAliveResponse(id: id, ttl: 10)) }
            }
        ]) { fixture in
            let stream = renew(1, fixture)
            #expect(try await stream.next()?.id == 1)
            stream.send(LeaseKeepAliveRequest(id: 2))
            #expect(try await stream.next()?.id == 2)
            let closed = fixture.member.log.count { $0 == "closed" }
            let abandoned = renew(9, fixture)
            try await waitUntil { count.total == 4 }
            abandoned.cancel()
            try await fixture.member.wait(for: "closed", count: closed + 1)
            stream.send(LeaseKeepAliveRequest(id: 3))
            #expect(try await stream.next()?.id == 3)
            #expect(count.total == 5)
        }
    }

    @Test("all clients renew their leases over one call")
    func keepAlives() async throws {
        try await ProxyFixture.run([
            keepAlivePath: { call, message in
                let id = (try? LeaseKeepAliveRequest(decoding: message))?.id ?? 0
                call.send(LeaseKeepAliveResponse(id: id, ttl: id == 3 ? 0 : 10))
            }
        ]) { (fixture) async throws in
            let streams = [renew(1, fixture), renew(2, fixture)]
            #expect(try await streams[0].next()?.id == 1)
            #expect(try await streams[1].next()?.id == 2)
            streams[0].send(LeaseKeepAliveRequest(id: 3))
            #expect(try await streams[0].next() == LeaseKeepAliveResponse(id: 3))
            #expect(fixture.member.log.filter { $0 == keepAlivePath } == [keepAlivePath])
        }
    }

    @Test("a range stream stays in the namespace, and needs a key")
    func rangeStream() async throws {
        try await ProxyFixture.run(
            [
                RangeRequest.streamingMethod.path: { call, message in
                    let key = (try? RangeRequest(decoding: message))?.key ?? .empty
                    let range = RangeResponse(kvs: [KeyValue(key: key, value: key)])
                    call.send(RangeStreamResponse(rangeResponse: range))
                    call.stream.finish()
                }
            ], change: { $0.namespace = "app/" }
        ) { (fixture) async throws in
            let stream = fixture.client.rangeStream(RangeRequest(key: Bytes("k")), until: nil)
            let found = try await stream.next()?.rangeResponse?.kvs.first
            #expect(found == KeyValue(key: Bytes("k"), value: Bytes("app/k")))
            await #expect(throws: GRPCStatus(.invalidArgument, "etcdserver: key is not provided")) {
                _ = try await fixture.client.rangeStream(RangeRequest(), until: nil).next()
            }
        }
    }
}

//  Requests for the members of a cluster, over loopback.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import NIOCore
import Raft
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdTransport

/// A peer port that returns these members, and the versions of a cluster in a downgrade.
private struct FakePeerPort: HTTPHandler {
    let members: [Member]

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan { .ignore }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        let body =
            switch head.target {
            case "/version": Array("{\"etcdserver\":\"3.7.1\",\"etcdcluster\":\"3.6.0\"}".utf8)
            case "/downgrade/enabled": Array("true".utf8)
            default: memberListJSON(members)
            }
        responder.respond(
            status: 200,
            headers: ["X-Etcd-Cluster-ID": "1f", "X-Etcd-Swift": "0.1.0; v2=9; current=1"],
            body: ByteBuffer(bytes: body))
    }
}

@Suite("Cluster queries", .oneAtATime, .timeLimit(.minutes(1)))
struct ClusterQueriesTests {
    @Test("members and versions are read, and a member with an empty list is skipped")
    func responses() async throws {
        let loops = EventLoops(count: 1)
        let known = [Member(id: MemberID(7), peerURLs: ["http://10.0.0.7:2380"], name: "seven")]
        var listeners: [Listener] = []
        for members in [[], known] {
            listeners.append(
                try await Listener.bind(
                    .tcp(host: "127.0.0.1", port: 0), loops: loops,
                    handler: FakePeerPort(members: members)))
        }
        let urls = listeners.map { "http://\($0.localAddress)" }
        let client = HTTPClient(loops: loops)
        let queries = ClusterQueries(client: client, loop: loops.next())
        let running = try #require(await queries.members(from: urls, timeout: .seconds(20)))
        #expect(running.clusterID == 0x1f)
        #expect(running.members == known)
        #expect(await queries.members(from: [urls[0]], timeout: .seconds(20)) == nil)
        let versions = try #require(await queries.versions(from: urls, timeout: .seconds(20)))
        #expect(versions.server.line == .etcd37 && versions.cluster == .etcd36)
        #expect(versions.program.release == versions.server)
        #expect(versions.program.v2Keys == V2KeysCopy(lastChange: 9, isCurrent: true))
        #expect(await queries.isDowngrading(from: urls, timeout: .seconds(20)))
        #expect(!(await queries.isDowngrading(from: [], timeout: .seconds(20))))
        client.shutdown()
        for listener in listeners { await listener.drain(graceMilliseconds: 0) }
        try await loops.shutdown()
    }
}

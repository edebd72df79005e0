//  The console: how its files are sent, and who receives the status of the cluster.

import EtcdAuth
import EtcdMembership
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import Protobuf
import Raft
import RuntimeCore
import Synchronization
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdHTTP
@testable import EtcdServer

/// Member b responds, member c does not.
private final class FakePeerStatus: PeerStatusSource {
    private let requests = Mutex(0)
    var requestCount: Int { requests.withLock { $0 } }

    func status(of member: Member, on loop: any EventLoop) -> EventLoopFuture<StatusResponse> {
        requests.withLock { $0 += 1 }
        return member.id == 0xb
            ? loop.makeSucceededFuture(StatusResponse(version: "3.5.1", raftAppliedIndex: 4))
            : loop.makeFailedFuture(ServerError.timeout)
    }
}

@Suite("Console", .oneAtATime)
struct ConsoleTests {
    private let peers = FakePeerStatus()
    private let fixture: Fixture

    init() {
        fixture = Fixture(console: ConsoleSettings(allowsChanges: true, peers: peers))
        fixture.members.update { cluster in
            for (id, name) in [(MemberID(0xb), "b"), (MemberID(0xc), "c")] {
                cluster.add(Member(id: id, peerURLs: ["http://\(name):2380"], name: name))
            }
        }
    }

    @Test("files are cached by their content, and can load nothing from elsewhere")
    func files() throws {
        let plain = fixture.send("GET", "/console/")
        #expect(plain.status == 200)
        #expect(plain.headers.first(name: "content-type") == "text/html; charset=utf-8")
        #expect(plain.body.hasPrefix("<!DOCTYPE html>"))
        let policy = try #require(plain.headers.first(name: "content-security-policy"))
        #expect(policy.hasPrefix("default-src 'none'; script-src 'self'; "))
        #expect(policy.hasSuffix("; frame-ancestors 'none'"))
        let tag = try #require(plain.headers.first(name: "etag"))
        #expect(fixture.send("GET", "/console/", [("If-None-Match", tag)]).status == 304)
        #expect(fixture.send("GET", "/console/", [("If-None-Match", "W/\"0\"")]).status == 200)
        let short = fixture.send("GET", "/console/", [("Accept-Encoding", "br, gzip")])
        #expect(short.headers.first(name: "content-encoding") == "gzip")
        let content = try Gzip.decompressed(
            Bytes(Array(short.bytes.readableBytesView)), bytesMax: 1 << 20)
        #expect(content == Array(plain.body.utf8))
    }

    @Test(
        "paths", arguments: [("/console", 301), ("/console/x", 404), ("/console/console.js", 200)])
    func paths(path: String, status: Int) {
        #expect(fixture.send("GET", path).status == status)
        #expect(Fixture().send("GET", path).status == 404)
        #expect(fixture.send("POST", "/console/").status == 405)
    }

    @Test("the status contains all members, and is collected once a second at most")
    func status() throws {
        let response = fixture.send("GET", "/console/status")
        fixture.loop.run()
        let status = try JSONValue.parse(Bytes(response.body))
        #expect(status["member"]?.text == "2a")
        #expect(status["writable"]?.bool == true)
        #expect(status["v2Keys"]?.text == "")
        let members = try #require(status["members"]?.elements)
        #expect(members.map { $0["member"]?["name"]?.text } == ["b", "c", "ref"])
        #expect(members[0]["status"]?["version"]?.text == "3.5.1")
        #expect(members[1]["status"] == .null)
        #expect(members[2]["status"]?["raftAppliedIndex"]?.text == "5")
        _ = fixture.send("GET", "/console/status")
        #expect(peers.requestCount == 2)
    }

    @Test("a client without login learns only where to log in")
    func login() throws {
        func status(_ headers: [(String, String)] = []) -> String {
            let response = fixture.send("GET", "/console/status", headers)
            fixture.loop.run()
            return "\(response.status ?? 0) \(response.body.prefix(14))"
        }
        #expect(status() == "200 {\"member\":\"2a\"")
        try fixture.enableAuth()
        #expect(status() == "401 {\"login\":\"v2\"}")
        #expect(status([fixture.basic("u:wrong")]) == "401 {\"login\":\"v2\"}")
        #expect(status([fixture.basic("u:p")]) == "200 {\"member\":\"2a\"")
        let auth = fixture.v3.views.auth
        try auth.addUser(
            AuthUserAddRequest(name: "root", options: UserAddOptions(noPassword: true)),
            in: fixture.v3.backend)
        try auth.grantRole(
            AuthUserGrantRoleRequest(user: "root", role: "root"), in: fixture.v3.backend)
        try auth.enable(in: fixture.v3.backend)
        #expect(status([fixture.basic("u:p")]) == "401 {\"login\":\"v3\"}")
    }
}

//  The console: how its files are sent, and who receives the status of the cluster.

import EtcdAuth
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import HTTPTestSupport
import JSON
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdHTTP
@testable import EtcdReplica
@testable import EtcdStateMachine

/// Member b responds, member c does not.
private final class FakePeerStatus: PeerStatusSource {
    private let requests = Locked(0)
    var requestCount: Int { requests.withLock { $0 } }

    func status(of member: Member, on loop: any EventLoop) -> EventLoopFuture<StatusResponse> {
        requests.withLock { $0 += 1 }
        return member.id == 0xb
            ? loop.makeSucceededFuture(StatusResponse(version: "3.5.1", raftAppliedIndex: 4))
            : loop.makeFailedFuture(ServerError.timeout)
    }

    func wait(of member: Member, on loop: any EventLoop) -> EventLoopFuture<MemberWait?> {
        loop.makeSucceededFuture(nil)
    }
}

private final class FakeFindings: FindingsSource {
    private let requests = Locked(0)
    var requestCount: Int { requests.withLock { $0 } }

    func json(on loop: any EventLoop) -> EventLoopFuture<[UInt8]> {
        requests.withLock { $0 += 1 }
        return loop.makeSucceededFuture(Array("{}".utf8))
    }
}

@Suite("Console", .oneAtATime)
struct ConsoleTests {
    private let peers = FakePeerStatus()
    private let findings = FakeFindings()
    private let fixture: Fixture

    init() {
        fixture = Fixture(
            console: ConsoleSettings(allowsChanges: true, peers: peers, findings: findings))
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

    @Test(
        "all pages share the findings; a client without credentials neither triggers nor gets them")
    func sharedFindings() throws {
        func body(_ headers: [(String, String)] = []) -> String {
            let response = fixture.send("GET", "/console/findings", headers)
            fixture.loop.run()
            return response.body
        }
        try fixture.enableAuth()
        #expect(body() == "{\"login\":\"v2\"}")
        #expect(findings.requestCount == 0)
        #expect([body([fixture.basic("u:p")]), body([fixture.basic("u:p")])] == ["{}", "{}"])
        #expect(findings.requestCount == 1)
        #expect(body() == "{\"login\":\"v2\"}")
    }

    @Test("only a browser is redirected from / to the console, and only if the console is enabled")
    func root() {
        let browser = [("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")]
        let response = fixture.send("GET", "/", browser)
        #expect(response.status == 302)
        #expect(response.headers.first(name: "location") == "console/")
        #expect(fixture.send("GET", "/", [("Accept", "*/*")]).status == 404)
        #expect(fixture.send("POST", "/", browser).status == 404)
        #expect(Fixture().send("GET", "/", browser).status == 404)
    }

    @Test("a client without credentials learns only which API to authenticate with")
    func withoutCredentials() throws {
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

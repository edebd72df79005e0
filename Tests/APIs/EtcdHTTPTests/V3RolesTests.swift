//  The v3 roles govern the v2 keys while only v3 authentication is enabled.

import EtcdProto
import EtcdV2Store
import HTTPTestSupport
import NIOEmbedded
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAuth
@testable import EtcdHTTP
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

extension Fixture {
    /// Enables v3 authentication with a user `u`. A key that ends with `*` is a prefix.
    fileprivate convenience init(_ kind: Permission.Kind, _ key: String) throws {
        self.init()
        let (auth, backend) = (v3.views.auth, v3.backend)
        var start = Array(key.utf8)
        var end: [UInt8] = []
        if key.hasSuffix("*") {
            start.removeLast()
            end = start.dropLast() + [start[start.count - 1] + 1]
        }
        try auth.addRole("u", in: backend)
        try auth.grantPermission(
            AuthRoleGrantPermissionRequest(
                name: "u", perm: Permission(permType: kind, key: Bytes(start), rangeEnd: Bytes(end))
            ),
            in: backend)
        for name in ["root", "u"] {
            var request = AuthUserAddRequest(name: name)
            request.hashedPassword = PasswordHash.base64(try #require(Self.hash))
            try auth.addUser(request, in: backend)
            try auth.grantRole(AuthUserGrantRoleRequest(user: name, role: name), in: backend)
        }
        try auth.enable(in: backend)
        for key in ["/a/dir/k", "/a/file", "/a/dirt"] { set(key, "secret") }
    }

    private static let hash = PasswordHash.make("p", cost: 4)

    @discardableResult
    fileprivate func set(_ key: String, _ value: String, refresh: Bool = false) -> V2Event? {
        defer {
            v2State.publishChanges { $0.port.deliver([$1]) }
            loop.run()
        }
        return v2State.change {
            try? $0.set(
                Bytes("/1" + key), isDirectory: false, value: Bytes(value), expiration: nil,
                refresh: refresh, now: ManualClock.start.wall)
        }
    }

    /// Sends a request such as `GET /a?recursive=true` as the user.
    fileprivate func request(_ line: String) -> RecordingResponder {
        let words = line.split(separator: " ").map(String.init)
        let response = send(words[0], "/v2/keys" + words[1], [basic("u:p")])
        loop.run()
        return response
    }
}

@Suite("v3 roles in the v2 API", .oneAtATime)
struct V3RolesTests {
    @Test(
        "a file needs its own key, and a directory everything below it",
        arguments: [
            (
                "/a/dir/*",
                [
                    "GET /a/dir/k", "GET /a/dir", "GET /a/dir/", "GET /a/dir?recursive=true",
                    "GET /a/dir?wait=true&recursive=true", "GET /a/dir/_hidden", "PUT /a/dir/x/y",
                    "POST /a/dir", "PUT /a/dir?dir=true&prevExist=true&ttl=1",
                    "PUT /a/dir?prevExist=true&ttl=1", "DELETE /a/dir?recursive=true",
                    "PUT /a/dir/k?prevValue=x", "GET /a/%64ir/k",
                ],
                [
                    "GET /", "GET /a", "GET /a/dirt", "GET /a?recursive=true", "GET /a?wait=true",
                    "GET /a?wait=true&recursive=true", "PUT /a/dirt", "PUT /a/dir?value=1",
                    "POST /a", "PUT /a?prevExist=true&ttl=1", "DELETE /a?recursive=true",
                ]
            ),
            (
                "/a/dir", ["GET /a/dir?wait=true", "PUT /a/dir?value=1"],
                [
                    "GET /a/dir", "HEAD /a/dir", "GET /a/dir/k", "GET /a/dir?recursive=true",
                    "GET /a/dir?wait=true&recursive=true", "POST /a/dir",
                    "PUT /a/dir?prevExist=true&ttl=1", "PUT /a/dir?dir=true&prevExist=true&ttl=1",
                    "PUT /a/dir?prevExist=true&refresh=true&ttl=1", "DELETE /a/dir?dir=true",
                    "DELETE /a/dir?recursive=true",
                ]
            ),
            (
                "/a/file",
                [
                    "GET /a/file", "GET /a/file/", "PUT /a/file", "DELETE /a/file",
                    "PUT /a/file?prevExist=true&refresh=true&ttl=1",
                ], ["PUT /a/file?dir=true&ttl=1", "DELETE /a/file?recursive=true", "GET /a/file2"]
            ),
            (
                "/a/file/*", [],
                [
                    "GET /a/file", "GET /a/file/", "GET /a/file?recursive=true", "PUT /a/file/",
                    "PUT /a/file?dir=true", "PUT /a/file?prevExist=true", "DELETE /a/file/",
                    "DELETE /a/file?recursive=true", "PUT /a/file?dir=true&prevValue=x",
                ]
            ),
            (
                "/a/new/*", ["PUT /a/new?dir=true", "GET /a/new", "POST /a/new"],
                ["PUT /a/new", "PUT /a/new?recursive=true"]
            ),
            ("/*", ["GET /", "GET ?recursive=true", "DELETE /a?recursive=true"], []),
        ] as [(String, [String], [String])])
    func paths(key: String, permitted: [String], denied: [String]) throws {
        let fixture = try Fixture(.readwrite, key)
        for line in permitted { #expect(fixture.request(line).status != 401, "\(line)") }
        let proposals = fixture.consensus.messages.count
        for line in denied { #expect(fixture.request(line).status == 401, "\(line)") }
        #expect(fixture.consensus.messages.count == proposals)
    }

    @Test("no spelling of a path leaves the prefix")
    func spellings() throws {
        let fixture = try Fixture(.readwrite, "/a/dir/*")
        var random = RandomSource(seed: 1)
        let parts = ["/", "/", "..", ".", "%2e%2E", "%2f", "%252f", "dir", "file", "a", "%00"]
        for _ in 0..<2_000 {
            let rest = (0..<6).map { _ in parts.randomElement(using: &random) ?? "" }.joined()
            let response = fixture.request("GET /a/dir/\(rest)?recursive=true")
            let isOwn = response.body.contains(#""node":{"key":"/a/dir""#)
            #expect(response.status != 200 || isOwn, "\(rest)")
        }
    }

    @Test("a user who may only write learns no value")
    func writeOnly() throws {
        let fixture = try Fixture(.write, "/a/*")
        for line in ["GET /a/file", "PUT /a/file?prevValue=x", "DELETE /a/file?prevIndex=1"] {
            #expect(fixture.request(line).status == 401, "\(line)")
        }
        for refresh in [true, false] {
            let response = fixture.request("PUT /a/file?ttl=9&refresh=\(refresh)")
            let event = try #require(fixture.set("/a/file", "", refresh: refresh))
            fixture.reply(.v2(.success(event), raftIndex: 6, raftTerm: 2))
            #expect(response.status == 200 && !response.body.contains("secret"))
        }
        #expect(try Fixture(.read, "/a/*").request("PUT /a/file").status == 401)
    }

    @Test("a watch gets no value that its user may not read")
    func watches() throws {
        let fixture = try Fixture(.read, "/a/new/*")
        let file = fixture.request("GET /a/new?wait=true&recursive=true&stream=true")
        fixture.set("/a/new", "secret")
        let past = fixture.request("GET /a/new?wait=true&stream=true&waitIndex=1")
        for watch in [file, past] {
            #expect(!watch.isFinished && watch.body.contains("/a/new"))
            #expect(!watch.body.contains("secret"))
        }

        let other = try Fixture(.read, "/a/*")
        let stream = other.request("GET /a?wait=true&recursive=true&stream=true")
        other.set("/a/file", "first")
        try other.v3.views.auth.deleteUser("u", in: other.v3.backend)
        other.set("/a/file", "second")
        #expect(stream.isFinished && stream.body.contains("first"))
        #expect(!stream.body.contains("second"))
    }
}

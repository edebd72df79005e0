//  /v2/auth, and its effect on keys and members (Protocol/http-v2.md 7). The integration tests
//  compare responses with etcd; these are the rules that no request shows.

import EtcdAuth
import EtcdHTTPServer
import EtcdProto
import EtcdReplica
import EtcdV2Store
import HTTPTestSupport
import NIOCore
import NIOEmbedded
import Protobuf
import RuntimeCore
import TestSupport
import Testing

import struct NIOHTTP1.HTTPHeaders

@testable import EtcdHTTP
@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

extension Fixture {
    /// Applies proposals to the tree until none is left.
    func settle() throws {
        loop.run()
        while let id = latestID, registry.count > 0 {
            let request = try latestOperation()
            reply(.v2(perform(request), raftIndex: 6, raftTerm: 2))
            if latestID == id, registry.count > 0 { break }
        }
    }

    private func perform(_ request: V2Request) -> Result<V2Event, V2Error> {
        defer { v2State.publishChanges { _, _ in } }
        return v2State.change { Fixture.perform(request, $0) }
    }

    private static func perform(_ request: V2Request, _ store: V2Store)
        -> Result<V2Event, V2Error>
    {
        let now = ManualClock.start.wall
        do throws(V2Error) {
            switch (request.method, request.previousExists) {
            case (.quorumGet, _):
                return .success(
                    try store.get(request.path, recursive: false, sorted: false, now: now))
            case (.delete, _):
                return .success(
                    try store.delete(
                        request.path, isDirectory: false, recursive: false, now: now))
            case (_, false?):
                return .success(
                    try store.create(
                        request.path, isDirectory: request.isDirectory, value: request.value,
                        unique: false, expiration: nil, now: now))
            case (_, true?):
                return .success(
                    try store.update(
                        request.path, value: request.value, expiration: nil, refresh: false,
                        now: now))
            default:
                return .success(
                    try store.compareAndSwap(
                        request.path, previousValue: request.previousValue,
                        previousIndex: request.previousIndex, value: request.value,
                        expiration: nil, refresh: false, now: now))
            }
        } catch {
            return .failure(error)
        }
    }

    func auth(_ method: String, _ path: String, _ body: String = "", as user: String? = nil) throws
        -> RecordingResponder
    {
        let responder = send(
            method, "/v2/auth" + path, user.map { [basic($0)] } ?? [], body: body)
        try settle()
        return responder
    }

    /// - Parameter user: `name:password`.
    func basic(_ user: String) -> (String, String) {
        var quoted: [UInt8] = []
        ProtobufJSON.writeBase64(Bytes(user), into: &quoted)
        return (
            "Authorization",
            "Basic " + String(decoding: quoted.dropFirst().dropLast(), as: UTF8.self)
        )
    }

    /// Adds root and a user `u` who can read `/k/*`, and enables auth.
    func enableAuth() throws {
        for (path, body) in [
            ("/users/root", #"{"user":"root","password":"rp"}"#),
            ("/users/u", #"{"user":"u","password":"p"}"#),
            ("/roles/r", #"{"role":"r","permissions":{"kv":{"read":["/k/*"],"write":[]}}}"#),
            ("/users/u", #"{"user":"u","grant":["r"]}"#),
            ("/enable", ""),
        ] {
            let response = try auth("PUT", path, body)
            #expect([200, 201].contains(response.status), "\(path): \(response.body)")
        }
    }
}

@Suite("v2 users and roles", .oneAtATime)
struct AuthTests {
    @Test("are stored in the tree in etcd's format and order")
    func records() throws {
        let fixture = Fixture()
        let response = try fixture.auth("PUT", "/users/u", #"{"user":"u","password":"p"}"#)
        #expect(response.status == 201)
        #expect(response.body == "{\"user\":\"u\",\"roles\":null}\n")
        #expect(response.headers.first(name: "X-Etcd-Cluster-ID") == "c1")
        #expect(fixture.v2State.currentIndex == 5)
        let record = try #require(fixture.v2State.peek(Bytes("/2/users/u")))
        let user = try V2User(record: record)
        #expect(PasswordHash.matches("p", user.password))
        #expect(user.password.text.hasPrefix("$2a$10$"))
        #expect(fixture.v2State.peek(Bytes("/2/enabled"))?.text == "false")
        #expect(record.text.hasPrefix("{\"user\":\"u\",\"password\":\"$2a$10$"))
        #expect(record.text.hasSuffix("\",\"roles\":null}"))
        // No response contains a hash.
        let shown = try fixture.auth("GET", "/users/u")
        #expect(shown.body == "{\"user\":\"u\"}\n")
    }

    @Test("a change is retried if another one was committed in between")
    func races() throws {
        let fixture = Fixture()
        _ = try fixture.auth("PUT", "/users/u", #"{"user":"u","password":"p"}"#)
        let first = fixture.send(
            "PUT", "/v2/auth/users/u", [], body: #"{"user":"u","grant":["a"]}"#)
        // Another grant is committed between its read and its write.
        let read = try fixture.latestOperation()
        #expect(read.method == .quorumGet)
        let stale = try fixture.handler.v2.get(read.path, recursive: false, sorted: false).get()
        var other = try V2User(record: stale.node.value ?? .empty)
        other.roles = [Bytes("b")]
        let changed = other.json(withPassword: true)
        fixture.v2State.change { store in
            _ = try? store.update(
                read.path, value: Bytes(changed), expiration: nil, refresh: false,
                now: ManualClock.start.wall)
        }
        fixture.reply(.v2(.success(stale), raftIndex: 6, raftTerm: 2))
        try fixture.settle()
        #expect(first.body == "{\"user\":\"u\",\"roles\":[\"a\",\"b\"]}\n")
    }

    @Test("the roles at the time of the response apply to keys", .timeLimit(.minutes(1)))
    func keys() throws {
        let fixture = Fixture()
        try fixture.enableAuth()
        func status(_ method: String, _ target: String, _ user: String?) throws -> Int? {
            let response = fixture.send(method, target, user.map { [fixture.basic($0)] } ?? [])
            fixture.loop.run()
            if response.status == nil {
                // The request was permitted, and is in the Raft log.
                fixture.reply(.failed(.timeout))
            }
            return response.status
        }
        #expect(try status("GET", "/v2/keys/k/a", "u:p") == 404)
        #expect(try status("GET", "/v2/keys/k/a", "u:wrong") == 401)
        #expect(try status("GET", "/v2/keys/x", "u:p") == 401)
        #expect(try status("PUT", "/v2/keys/k/a", "u:p") == 401)
        #expect(try status("PUT", "/v2/keys/k/a", "root:rp") == 500)
        #expect(try status("PUT", "/v2/keys/k/a", nil) == 500)
        #expect(try status("DELETE", "/v2/members/2a", "u:p") == 401)
        #expect(try status("GET", "/v2/members", nil) == 200)
        let rejected = fixture.send("GET", "/v2/keys/x", [fixture.basic("u:p")])
        fixture.loop.run()
        #expect(
            rejected.body == """
                {"errorCode":110,"message":"The request requires user authentication",\
                "cause":"Insufficient credentials","index":0}

                """)
        // A verified password becomes invalid when it is changed.
        _ = try fixture.auth("PUT", "/users/u", #"{"user":"u","password":"q"}"#, as: "root:rp")
        #expect(try status("GET", "/v2/keys/k/a", "u:p") == 401)
        #expect(try status("GET", "/v2/keys/k/a", "u:q") == 404)
        _ = try fixture.auth("PUT", "/users/u", #"{"user":"u","revoke":["r"]}"#, as: "root:rp")
        #expect(try status("GET", "/v2/keys/k/a", "u:q") == 401)
        _ = try fixture.auth("DELETE", "/roles/guest", as: "root:rp")
        #expect(try status("GET", "/v2/keys/k/a", nil) == 401)
        _ = try fixture.auth("DELETE", "/enable", as: "root:rp")
        #expect(try status("GET", "/v2/keys/x", nil) == 404)
    }

    @Test("the name in a client certificate identifies a user, but only with --enable-v2")
    func certificates() throws {
        let implicit = Fixture()
        try implicit.enableAuth()
        for target in ["/v2/keys/k/a", "/v2/auth/users"] {
            #expect(implicit.send("GET", target, isTLS: true, commonName: "root").status == 401)
        }
        let fixture = Fixture(isV2Open: true)
        try fixture.enableAuth()
        func status(_ name: String?, _ target: String) -> Int? {
            let response = fixture.send("GET", target, isTLS: true, commonName: name)
            fixture.loop.run()
            return response.status
        }
        #expect(status("u", "/v2/keys/k/a") == 404)
        #expect(status("u", "/v2/keys/x") == 401)
        #expect(status("root", "/v2/auth/users") == 200)
        #expect(status("u", "/v2/auth/users") == 401)
        // An unknown user has the permissions of the role guest.
        #expect(status("ghost", "/v2/keys/x") == 404)
        #expect(status("../users/u", "/v2/auth/users") == 401)
        #expect(status(nil, "/v2/auth/users") == 401)
    }

    @Test("the hash of a v2 password is not enough to make a token for a snapshot")
    func tokens() throws {
        let fixture = Fixture()
        try fixture.enableAuth()
        #expect(try fixture.auth("GET", "/users", as: "root:rp").status == 200)
        let access = fixture.handler.access
        let hash = try #require(access.v2RootHash(of: V2User.root))
        for (password, error) in [("rp", nil), ("guess", ServerError.needsV2Root)] {
            let token = V2Token(
                user: V2User.root, password: Bytes(password), key: hash, now: ManualClock.start.wall
            )
            #expect(access.denial(.database, CallContext(token: token.text)) == error)
        }
        let ticket = CallContext(token: access.joinTicket())
        #expect(access.denial(.peerURL, ticket) == nil)
        #expect(access.denial(.database, ticket) == .needsV2Root)
        let foreign = CallContext(token: Fixture().handler.access.joinTicket())
        #expect(access.denial(.peerURL, foreign) == .needsV2Root)
    }

    @Test("the v3 gateway ignores names in certificates, and reports that")
    func gatewayNames() throws {
        struct Gateway: HTTPHandler {
            func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
                -> HTTPBodyPlan
            { .ignore }
            func handle(
                _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer,
                responder: any HTTPResponder
            ) { responder.respond(status: 200, headers: [:], body: body) }
            var grpcHandler: (any GRPCServerHandler)? { nil }
        }
        let fixture = Fixture(gateway: Gateway())
        func status(_ name: String?) -> Int? {
            fixture.send("POST", "/v3/kv/range", isTLS: true, commonName: name).status
        }
        #expect(status("u") == 200)
        let auth = fixture.v3.views.auth
        try auth.addUser(
            AuthUserAddRequest(name: "root", options: UserAddOptions(noPassword: true)),
            in: fixture.v3.backend)
        try auth.grantRole(
            AuthUserGrantRoleRequest(user: "root", role: "root"), in: fixture.v3.backend)
        try auth.enable(in: fixture.v3.backend)
        #expect(status("u") == 400)
        #expect(status("") == 200)
        #expect(status(nil) == 200)
        let rejected = fixture.send("POST", "/v3/kv/range", isTLS: true, commonName: "u")
        #expect(rejected.body.hasPrefix("CommonName of client sending a request against gateway"))
    }

    @Test("too many concurrent password checks are rejected")
    func floods() throws {
        let fixture = Fixture(background: ManualPool())
        fixture.v2State.change { store in
            for (path, value) in [
                ("/2/enabled", "true"),
                ("/2/users/u", #"{"user":"u","password":"$2a$10$x","roles":null}"#),
            ] {
                _ = try? store.set(
                    Bytes(path), isDirectory: false, value: Bytes(value), expiration: nil,
                    refresh: false, now: ManualClock.start.wall)
            }
        }
        fixture.v2State.publishChanges { _, _ in }
        let waiting = (0..<Limits.passwordWorkMax).map { number in
            fixture.send("GET", "/v2/keys/x", [fixture.basic("u:\(number)")])
        }
        #expect(waiting.allSatisfy { $0.status == nil })
        let last = fixture.send("GET", "/v2/keys/x", [fixture.basic("u:p")])
        fixture.loop.run()
        #expect(last.status == 503)
    }

    @Test(
        "a pattern with a star permits all keys below it",
        arguments: [
            ("/a", "/a", false, true), ("/a", "/a/b", false, false), ("/a", "/a", true, false),
            ("/a*", "/ab/c", false, true), ("/a*", "/a", true, true), ("/a/*", "/a", false, false),
            ("/*", "", false, false), ("/*", "/", false, true), ("*", "", true, true),
            ("", "/a", false, false), ("", "", false, false), ("/a*", "/b", true, false),
        ])
    func patterns(pattern: String, key: String, recursive: Bool, opens: Bool) {
        let role = V2Role(name: Bytes("r"), permissions: V2Permissions(read: [Bytes(pattern)]))
        #expect(role.allows(Bytes(key), write: false, recursive: recursive) == opens)
        #expect(!role.allows(Bytes(key), write: true, recursive: recursive))
        #expect(V2Role.rootRole.allows(Bytes(key), write: true, recursive: recursive))
    }

    @Test(
        "credentials are parsed as in Go",
        arguments: [
            ("Basic dTpw", "u", "p"), ("basic dTpw", "u", "p"), ("BASIC dTpwOnE=", "u", "p:q"),
            ("Basic Og==", "", ""), ("Basic dQ==", nil, nil), ("Basic dTpw=", nil, nil),
            ("Bearer dTpw", nil, nil), ("Basic", nil, nil), ("Basic !!!!", nil, nil),
            ("Basic  dTpw", nil, nil),
        ] as [(String, String?, String?)])
    func credentials(header: String, name: String?, password: String?) {
        let found = BasicCredentials(header)
        #expect(found?.name.text == name)
        #expect(found?.password.text == password)
    }

    @Test("verified passwords are evicted one by one")
    func verified() {
        let verified = VerifiedPasswords()
        let hash = Bytes("$2a$10$hash")
        for number in 0...Limits.verifiedPasswordsMax {
            verified.insert(Bytes("p\(number)"), hash)
        }
        #expect(!verified.contains(Bytes("p0"), hash))
        #expect(verified.contains(Bytes("p1"), hash))
        #expect(verified.contains(Bytes("p\(Limits.verifiedPasswordsMax)"), hash))
        #expect(!verified.contains(Bytes("p1"), Bytes("$2a$10$other")))
    }
}

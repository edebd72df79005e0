//  Authentication and tokens over gRPC: the order of responses, tokens that a member does not know
//  yet, and changed passwords.

import EtcdProto
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import LoneMember
import NIOCore
import NIOEmbedded
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite("Auth service", .oneAtATime, .timeLimit(.minutes(1)))
struct AuthServiceTests {
    private static let range = "/etcdserverpb.KV/Range"
    private static let watch = "/etcdserverpb.Watch/Watch"

    /// The status of a response.
    private func status(_ fixture: ServiceFixture) throws -> String {
        let text = try fixture.client.responses().last ?? ""
        return text.firstRange(of: "grpc-status").map { String(text[$0.lowerBound...]) } ?? text
    }

    @Test("a token permits what its user may read, and nothing else")
    func tokenPermissions() throws {
        let fixture = try ServiceFixture()
        _ = try fixture.put("a", "1")
        try fixture.enableAuth()
        let token = try #require(try fixture.authenticate("u"))
        let stream = try fixture.begin(Self.range, RangeRequest(key: Bytes("a")), token: token)
        fixture.member.run()
        let found = try fixture.client.take(RangeResponse.self, stream: stream)
        #expect(found.first?.kvs.first?.value.text == "1")
        _ = try fixture.begin(Self.range, RangeRequest(key: Bytes("z")), token: token)
        fixture.member.run()
        #expect(try status(fixture).contains("permission denied"))
        _ = try fixture.begin(Self.range, RangeRequest(key: Bytes("a")), token: "nonsense")
        fixture.member.run()
        #expect(try status(fixture).contains("invalid auth token"))
        #expect(
            try fixture.failure(
                "/etcdserverpb.Auth/Authenticate", AuthenticateRequest(name: "u", password: "x")
            ).contains("authentication failed"))
        #expect(
            try fixture.failure(Self.range, RangeRequest(key: Bytes("a")))
                .contains("user name is empty"))
    }

    @Test(
        "streams without credentials time out, except the first four and health watches",
        arguments: [
            ("/etcdserverpb.Watch/Watch", 2), ("/etcdserverpb.Lease/LeaseKeepAlive", 2),
            ("/grpc.health.v1.Health/Watch", 0),
        ])
    func anonymousStreams(path: String, timeouts: Int) throws {
        let fixture = try ServiceFixture()
        try fixture.enableAuth()
        let token = try #require(try fixture.authenticate("u"))
        for fields in Array(repeating: [(String, String)](), count: 6) + [[("token", token)]] {
            let stream = fixture.newStream()
            try fixture.client.open(path, stream: stream, fields: fields)
            guard path.contains("Health") else { continue }
            try fixture.client.data(GRPCTestClient.framed([]), stream: stream, ends: true)
        }
        func ends(after seconds: Int64) throws -> [String] {
            fixture.member.run()
            fixture.member.loop.advanceTime(by: .seconds(seconds))
            return try fixture.client.responses().filter { $0.contains("grpc-status") }
        }
        #expect(try ends(after: 29).isEmpty)
        let ended = try ends(after: 2)
        #expect(ended.count == timeouts && ended.allSatisfy { $0.contains("grpc-status: 14") })
        #expect(try ends(after: 60).isEmpty)
    }

    @Test("an old token is ignored while auth is disabled")
    func tokenWhileOff() throws {
        let fixture = try ServiceFixture()
        _ = try fixture.put("a", "1")
        let stream = try fixture.begin(
            Self.range, RangeRequest(key: Bytes("a")), token: "abcdefghijklmnop.1")
        fixture.member.run()
        let found = try fixture.client.take(RangeResponse.self, stream: stream)
        #expect(found.first?.kvs.first?.value.text == "1")
    }

    @Test("an unauthenticated client receives no information about the member")
    func unauthenticated() throws {
        let fixture = try ServiceFixture()
        let alarms = AlarmRequest()
        for isOn in [false, true] {
            if isOn { try fixture.enableAuth() }
            let results = [
                try fixture.failure("/etcdserverpb.Maintenance/Status", StatusRequest()),
                try fixture.failure("/etcdserverpb.Maintenance/Alarm", alarms),
            ]
            #expect(results.allSatisfy { $0.contains("user name is empty") == isOn })
        }
        let token = try #require(try fixture.authenticate("u"))
        let stream = try fixture.begin(
            "/etcdserverpb.Maintenance/Status", StatusRequest(), token: token)
        fixture.member.run()
        #expect(try fixture.client.take(StatusResponse.self, stream: stream).count == 1)
    }

    @Test("any client can ask whether auth is enabled, from etcd 3.7 on")
    func authStatus() throws {
        for (release, text) in [(SemanticVersion.etcd36, "user name is empty"), (.etcd37, ": 0 ")] {
            let fixture = try ServiceFixture(serverVersion: release)
            try fixture.enableAuth()
            let status = try fixture.failure("/etcdserverpb.Auth/AuthStatus", AuthStatusRequest())
            #expect(status.contains(text))
        }
    }

    @Test("the permissions at the time of the response apply to a linearizable read")
    func permissionsAtResponse() throws {
        let fixture = try ServiceFixture()
        _ = try fixture.put("z", "1")
        try fixture.enableAuth()
        let (root, user) = (try fixture.authenticate("root"), try fixture.authenticate("u"))
        let grant = AuthRoleGrantPermissionRequest(
            name: "r", perm: Permission(permType: .read, key: Bytes("z")))
        // The grant is in the Raft log, but not applied, when the read arrives.
        _ = try fixture.member.handler.auth.propose(
            .authRoleGrantPermission(grant), context: CallContext(token: root),
            address: ReplyAddress(port: fixture.member.dispatchers.all[0], token: .max)
        ).get()
        let read = try fixture.begin(
            Self.range, RangeRequest(key: Bytes("z")), token: try #require(user))
        fixture.member.run()
        let found = try fixture.client.take(RangeResponse.self, stream: read)
        #expect(found.first?.kvs.first?.value.text == "1")
    }

    @Test("the watches of one stream are created in the order of their requests")
    func order() throws {
        let fixture = try ServiceFixture()
        try fixture.enableAuth()
        let token = try #require(try fixture.authenticate("u"))
        let stream = fixture.newStream()
        try fixture.client.open(Self.watch, stream: stream, fields: [("token", token)])
        for key in ["a", "z", "a", "y", "z", "a"] {
            let request = WatchRequest(request: .create(WatchCreateRequest(key: Bytes(key))))
            try fixture.send(request, stream: stream)
        }
        fixture.member.run()
        let responses = try fixture.client.take(WatchResponse.self, stream: stream)
        #expect(responses.map(\.created) == Array(repeating: true, count: 6))
        #expect(responses.map(\.canceled) == [false, true, false, true, true, false])
        #expect(responses.map(\.watchID) == [0, -1, 1, -1, -1, 2])
        #expect(responses[1].cancelReason.contains("permission denied"))
    }

    @Test("a member that has applied everything rejects a token of a later entry at once")
    func futureToken() throws {
        let fixture = try ServiceFixture()
        try fixture.enableAuth()
        _ = try fixture.begin(
            Self.range, RangeRequest(key: Bytes("a")), token: "abc.18446744073709551615")
        fixture.member.run()
        #expect(try status(fixture).contains("invalid auth token"))
    }
}

//  Tokens of calls and watches.

import EtcdClient
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport
import Testing

private let root = ClientSettings.User(name: "root", password: "secret")
private let invalidToken = GRPCStatus(.unauthenticated, "etcdserver: invalid auth token")
private let oldRevision = GRPCStatus(.invalidArgument, "etcdserver: revision of auth store is old")
private let wrongPassword = GRPCStatus(
    .invalidArgument, "etcdserver: authentication failed, invalid user ID or password")

/// A member that accepts only the latest token that it has issued.
private final class Accounts: Sendable {
    let tokensIssued = Shared(0)
    let token = Shared("")
    let password = Shared("secret")

    var issueToken: CallScript {
        { call, message in
            guard (try? AuthenticateRequest(decoding: message))?.password == self.password.value
            else { return call.fail(wrongPassword) }
            self.token.value = "token \(self.tokensIssued.next())"
            call.respond(AuthenticateResponse(token: self.token.value))
        }
    }
}

@Suite("v3 client: authentication", .oneAtATime, .timeLimit(.minutes(2)))
struct AuthenticationTests {
    @Test(
        "authenticates once for concurrent calls, and again when the token is rejected",
        arguments: [invalidToken, oldRevision])
    func calls(_ rejection: GRPCStatus) async throws {
        let accounts = Accounts()
        let write: CallScript = { call, _ in
            guard call.token == accounts.token.value else { return call.fail(rejection) }
            call.respond(PutResponse())
        }
        try await withCluster([authenticate: accounts.issueToken, put: write], user: root) {
            client, _ in
            for tokensIssued in 1...2 {
                try await withThrowingTaskGroup { group in
                    for _ in 0..<10 {
                        group.addTask { try await client.call(PutRequest(), timeout: minute) }
                    }
                    try await group.waitForAll()
                }
                #expect(accounts.tokensIssued.value == tokensIssued)
                accounts.token.value = "expired"
            }
            accounts.password.value = "changed"
            await #expect(throws: wrongPassword) {
                try await client.call(PutRequest(), timeout: minute)
            }
        }
    }

    @Test("calls without a token until authentication is enabled")
    func disabled() async throws {
        let (accounts, isEnabled) = (Accounts(), Shared(false))
        let scripts: [String: CallScript] = [
            authenticate: { call, message in
                if isEnabled.value { return accounts.issueToken(call, message) }
                call.fail(
                    GRPCStatus(.failedPrecondition, "etcdserver: authentication is not enabled"))
            },
            range: { call, _ in
                if isEnabled.value, call.token == nil {
                    return call.fail(GRPCStatus(.invalidArgument, "etcdserver: user name is empty"))
                }
                call.respond(RangeResponse(count: call.token == nil ? 0 : 1))
            },
        ]
        try await withCluster(scripts, user: root) { client, _ in
            let before = try await client.call(RangeRequest(), timeout: minute)
            isEnabled.value = true
            let after = try await client.call(RangeRequest(), timeout: minute)
            #expect(before.count == 0 && after.count == 1)
        }
    }

    @Test(
        "a call with an old auth revision is retried with a certificate, not with a given token")
    func certificate() async throws {
        let attempts = Shared(0)
        let write: CallScript = { call, _ in
            if attempts.next() == 3 { call.respond(PutResponse()) } else { call.fail(oldRevision) }
        }
        try await withCluster([put: write]) { client, _ in
            try await client.call(PutRequest(), timeout: minute)
            await #expect(throws: oldRevision) {
                try await client.call(
                    PutRequest.method, PutRequest(), as: PutResponse.self,
                    options: CallOptions(token: "given"))
            }
            #expect(attempts.value == 4)
        }
    }

    @Test(
        "a watch authenticates again when its token has expired, whatever reason the release gives",
        arguments: [invalidToken, GRPCStatus(.permissionDenied, "etcdserver: permission denied")])
    func watches(_ rejection: GRPCStatus) async throws {
        let accounts = Accounts()
        let create: CallScript = { call, message in
            guard case .create(let request)? = (try? WatchRequest(decoding: message))?.request
            else { return }
            let reason =
                if request.key.text == "secret" {
                    "etcdserver: permission denied"
                } else {
                    call.token == accounts.token.value ? "" : rejection.goText
                }
            call.send(WatchResponse(created: true, canceled: reason != "", cancelReason: reason))
        }
        try await withCluster([authenticate: accounts.issueToken, watch: create], user: root) {
            client, _ in
            try await client.logIn(until: .now() + minute)
            accounts.token.value = "expired"
            let permitted = try await client.watch(WatchCreateRequest()).next()
            #expect(permitted?.created == true && permitted?.canceled == false)
            let denied = try await client.watch(WatchCreateRequest(key: Bytes("secret"))).next()
            #expect(denied?.cancellation?.message == "etcdserver: permission denied")
        }
    }
}

//  Users, roles and permissions: the rules of Protocol/grpc-v3.md 11.

import EtcdBackend
import EtcdProto
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdAuth

/// An auth store over its own database.
final class AuthFixture {
    let backend: Backend
    let auth = AuthStore(bcryptCost: 4)
    private let directory = TemporaryDirectory()

    init() throws {
        backend = try Backend.open(
            path: "\(directory.path)/db", in: PosixFileSystem(), buckets: AuthStore.buckets,
            settings: Backend.Settings())
        try auth.recover(from: backend)
    }

    deinit { backend.close() }

    /// Adds the user root with role root and a user `u` with role `r`, and enables auth.
    func enable() throws {
        for name in ["root", "u"] {
            try auth.addUser(
                AuthUserAddRequest(name: name, options: UserAddOptions(noPassword: true)),
                in: backend)
        }
        try auth.grantRole(AuthUserGrantRoleRequest(user: "root", role: "root"), in: backend)
        try auth.addRole("r", in: backend)
        try auth.grantRole(AuthUserGrantRoleRequest(user: "u", role: "r"), in: backend)
        try auth.enable(in: backend)
    }

    func grant(_ kind: Permission.Kind, _ key: String, _ end: String) throws {
        try auth.grantPermission(
            AuthRoleGrantPermissionRequest(
                name: "r",
                perm: Permission(permType: kind, key: Bytes(key), rangeEnd: Bytes(end))),
            in: backend)
    }

    func decision(_ access: KeyAccess, _ key: String, _ end: String = "") -> AuthError? {
        auth.rejection(
            AuthInfo(username: "u", revision: auth.revision), access, Bytes(key), Bytes(end))
    }
}

@Suite("Auth store", .oneAtATime)
struct AuthStoreTests {
    @Test("a snapshot revokes the passwords that it changes, and no others")
    func passwordsAfterSnapshot() throws {
        let (leader, follower) = (try AuthFixture(), try AuthFixture())
        let hash = "YQ=="
        for name in ["kept", "changed", "deleted"] {
            let request = AuthUserAddRequest(name: name, hashedPassword: hash)
            for each in [leader, follower] { try each.auth.addUser(request, in: each.backend) }
        }
        let revision = follower.auth.revision
        try leader.auth.changePassword(
            AuthUserChangePasswordRequest(name: "changed"), in: leader.backend)
        try leader.auth.deleteUser("deleted", in: leader.backend)
        try follower.auth.recover(from: leader.backend)
        let revoked = ["kept", "changed", "deleted"].filter {
            follower.auth.isPasswordRevoked(AuthInfo(username: $0, revision: revision))
        }
        #expect(revoked == ["changed", "deleted"])
    }

    @Test("starts at revision 1 and disabled, and then permits everything")
    func beginning() throws {
        let fixture = try AuthFixture()
        #expect(fixture.auth.revision == 1)
        #expect(!fixture.auth.isEnabled)
        #expect(fixture.decision(.write, "a") == nil)
        #expect(fixture.auth.adminPermissionError(AuthInfo()) == nil)
    }

    @Test("can be enabled only with a user root that has the role root")
    func enabling() throws {
        let fixture = try AuthFixture()
        #expect(throws: AuthError.rootUserNotExist) { try fixture.auth.enable(in: fixture.backend) }
        try fixture.auth.addUser(
            AuthUserAddRequest(name: "root", options: UserAddOptions(noPassword: true)),
            in: fixture.backend)
        #expect(throws: AuthError.rootRoleNotExist) { try fixture.auth.enable(in: fixture.backend) }
    }

    @Test("increments its revision for every change, but not for a repeated role grant")
    func revisions() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let before = fixture.auth.revision
        try fixture.auth.grantRole(
            AuthUserGrantRoleRequest(user: "u", role: "r"), in: fixture.backend)
        #expect(fixture.auth.revision == before)
        try fixture.grant(.read, "a", "")
        #expect(fixture.auth.revision == before + 1)
    }

    @Test(
        "permits what the union of the ranges covers, and no more",
        arguments: [
            ("b", "", true), ("a", "c", true), ("a", "d", true), ("a", "e", false),
            ("d", "", false), ("", "\0", false), ("c", "\0", false), ("b", "a", true),
            ("b", "b", true), ("e", "a", false),
        ])
    func coverage(key: String, end: String, isAllowed: Bool) throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        try fixture.grant(.read, "a", "c")
        try fixture.grant(.readwrite, "c", "d")
        #expect((fixture.decision(.read, key, end) == nil) == isAllowed)
        #expect(fixture.decision(.write, "a") == .permissionDenied)
        #expect(fixture.decision(.write, "c") == nil)
    }

    @Test("rejects requests that were checked at an older revision, and unauthenticated ones")
    func oldRevisions() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        try fixture.grant(.read, "a", "")
        let old = AuthInfo(username: "u", revision: fixture.auth.revision - 1)
        #expect(fixture.auth.rejection(old, .read, Bytes("a"), .empty) == .revisionOld)
        #expect(fixture.auth.rejection(AuthInfo(), .read, Bytes("a"), .empty) == .userEmpty)
        #expect(
            fixture.auth.adminPermissionError(AuthInfo(username: "u", revision: 1))
                == .permissionDenied)
    }

    @Test("protects root while it is enabled")
    func root() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let backend = fixture.backend
        #expect(throws: AuthError.invalidManagement) {
            try fixture.auth.deleteUser("root", in: backend)
        }
        #expect(throws: AuthError.invalidManagement) {
            try fixture.auth.revokeRole(
                AuthUserRevokeRoleRequest(name: "root", role: "root"), in: backend)
        }
        let info = AuthInfo(username: "root", revision: fixture.auth.revision)
        #expect(fixture.auth.rejection(info, .write, Bytes("x"), Bytes([0])) == nil)
        #expect(throws: AuthError.roleNotFound) { _ = try fixture.auth.permissions(of: "root") }
        try fixture.auth.addRole("root", in: backend)
        #expect(try fixture.auth.permissions(of: "root").map(\.rangeEnd) == [Bytes([0])])
    }

    @Test("checks passwords with bcrypt hashes, and invalidates the token of a deleted user")
    func authentication() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let hash = try #require(fixture.auth.hash("secret"))
        #expect(hash.text.hasPrefix("$2a$04$"))
        #expect(PasswordHash.matches("secret", hash))
        #expect(!PasswordHash.matches("Secret", hash))
        #expect(fixture.auth.hash(String(repeating: "x", count: 73)) == nil)
        #expect(throws: AuthError.noPasswordUser) { _ = try fixture.auth.credentials(of: "u") }
        #expect(throws: AuthError.authFailed) { _ = try fixture.auth.credentials(of: "ghost") }

        var text: [UInt8] = []
        text = Array("JDJhJDA0JHh4".utf8)
        try fixture.auth.addUser(
            AuthUserAddRequest(
                name: "p", hashedPassword: String(decoding: text, as: UTF8.self)),
            in: fixture.backend)
        let now = Instant(nanoseconds: 1_000_000_000)
        let token = try fixture.auth.authenticate(
            InternalAuthenticateRequest(name: "p", simpleToken: "abc"), index: 7, now: now)
        #expect(token == "abc.7")
        func moment(_ instant: Instant) -> ClockReading {
            ClockReading(monotonic: instant, wall: WallTime(unixNanoseconds: 0))
        }
        #expect(fixture.auth.info(ofToken: token, now: moment(now))?.username == "p")
        // From 3.5.3 on, etcd names the entry before the Authenticate request.
        for (other, isValid) in [
            ("abc.6", true), ("abc.5", false), ("abc.8", false), ("abc", false),
        ] {
            #expect((fixture.auth.info(ofToken: other, now: moment(now)) != nil) == isValid)
        }
        let late = now.advanced(byMilliseconds: 300_001)
        #expect(fixture.auth.info(ofToken: token, now: moment(late)) == nil)
        let second = try fixture.auth.authenticate(
            InternalAuthenticateRequest(name: "p", simpleToken: "def"), index: 8, now: now)
        try fixture.auth.deleteUser("p", in: fixture.backend)
        #expect(fixture.auth.info(ofToken: second, now: moment(now)) == nil)
    }

    @Test("valid tokens do not slow down authentication", .timeLimit(.minutes(1)))
    func manyTokens() throws {
        let fixture = try AuthFixture()
        try fixture.auth.addUser(
            AuthUserAddRequest(name: "p", password: "secret"), in: fixture.backend)
        try fixture.enable()
        let authRequest = InternalAuthenticateRequest(name: "p", simpleToken: "abc")
        let now = ClockReading(
            monotonic: Instant(nanoseconds: 1), wall: WallTime(unixNanoseconds: 0))
        for index: UInt64 in 1...100_000 {
            _ = try fixture.auth.authenticate(authRequest, index: index, now: now.monotonic)
        }
        #expect(fixture.auth.info(ofToken: "abc.1", now: now)?.username == "p")
    }

    @Test("readers on many threads see a revocation as soon as it is applied")
    func concurrentRevocation() async throws {
        let fixture = try AuthFixture()
        try fixture.auth.addUser(
            AuthUserAddRequest(name: "p", hashedPassword: "YQ=="), in: fixture.backend)
        try fixture.enable()
        let auth = fixture.auth
        let now = ClockReading(
            monotonic: Instant(nanoseconds: 1), wall: WallTime(unixNanoseconds: 0))
        // Round `n` issues a token and grants the key `n`, and then revokes both.
        let (rounds, revoked, failures) = (UInt64(50), Counter(), Counter())
        let lastSeen = Locked<UInt64>(0)
        async let readers: Void = onThreads(8) { _ in
            let user = AuthInfo(username: "u", revision: .max)
            while case let last = revoked.total, last < rounds {
                if auth.info(ofToken: "abc.\(2 * last + 2)", now: now) != nil,
                    auth.rejection(user, .read, Bytes("\(last + 1)"), .empty) == nil
                {
                    lastSeen.withLock { $0 = max($0, last + 1) }
                }
                if auth.info(ofToken: "abc.\(2 * last)", now: now) != nil
                    || auth.rejection(user, .read, Bytes("\(last)"), .empty) == nil
                {
                    failures.add()
                }
            }
        }
        // Ends the readers after an error, too.
        defer { revoked.add(rounds) }
        let authRequest = InternalAuthenticateRequest(name: "p", simpleToken: "abc")
        for round in 1...rounds {
            _ = try auth.authenticate(authRequest, index: 2 * round, now: now.monotonic)
            try fixture.grant(.read, "\(round)", "")
            try await waitUntil { lastSeen.withLock { $0 } == round }
            try auth.changePassword(AuthUserChangePasswordRequest(name: "p"), in: fixture.backend)
            try auth.revokePermission(
                AuthRoleRevokePermissionRequest(role: "r", key: Bytes("\(round)")),
                in: fixture.backend)
            revoked.add()
        }
        try await readers
        #expect(failures.total == 0)
    }

    @Test("every token is different")
    func tokenPrefixes() {
        let store = AuthStore()
        let first = store.makeTokenPrefix()
        #expect(first.count == 16 && first.allSatisfy { $0.isLetter && $0.isASCII })
        #expect(first != store.makeTokenPrefix())
    }

    @Test(
        "a token contains the Raft log index that created it",
        arguments: [
            ("abc.7", 7), ("abc.", nil), ("abc", nil), ("a.b.7", nil), ("abc.-7", nil),
            ("abc.99999999999999999999", nil), (".7", 7),
        ] as [(String, UInt64?)])
    func tokenPositions(token: String, position: UInt64?) {
        #expect(AuthStore.position(ofToken: token) == position)
    }

    @Test("names that differ only in their Unicode form are different users")
    func normalization() throws {
        let fixture = try AuthFixture()
        let composed = "\u{E9}"
        let decomposed = "e\u{301}"
        try fixture.auth.addUser(
            AuthUserAddRequest(name: composed, options: UserAddOptions(noPassword: true)),
            in: fixture.backend)
        #expect(throws: AuthError.userNotFound) {
            try fixture.auth.deleteUser(decomposed, in: fixture.backend)
        }
        try fixture.auth.addRole(decomposed, in: fixture.backend)
        #expect(throws: AuthError.roleNotFound) {
            try fixture.auth.grantRole(
                AuthUserGrantRoleRequest(user: composed, role: composed), in: fixture.backend)
        }
    }

    @Test("rejects only names that its database cannot store")
    func longNames() throws {
        let fixture = try AuthFixture()
        let longest = String(repeating: "n", count: Backend.keyBytesMax)
        try fixture.auth.addRole(longest, in: fixture.backend)
        #expect(throws: AuthError.nameTooLong) {
            try fixture.auth.addRole(longest + "n", in: fixture.backend)
        }
        #expect(throws: AuthError.nameTooLong) {
            try fixture.auth.addUser(
                AuthUserAddRequest(name: longest + "n"), in: fixture.backend)
        }
    }

    @Test("keeps empty and inverted ranges of old members, which permit at most one key")
    func oddRanges() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let odd = [("", "\0"), ("z", "a")].map {
            Permission(permType: .readwrite, key: Bytes($0.0), rangeEnd: Bytes($0.1))
        }
        var row: [UInt8] = []
        var role = AuthRole(name: Bytes("r"))
        role.keyPermission = odd
        role.encode(into: &row)
        fixture.backend.put(AuthStore.roles, key: Bytes("r"), value: Bytes(row))
        try fixture.auth.recover(from: fixture.backend)
        #expect(fixture.decision(.read, "b") == .permissionDenied)
        #expect(fixture.decision(.read, "a", "\0") == .permissionDenied)
        try fixture.grant(.read, "k", "m")
        try fixture.grant(.read, "k", "l")
        // The key already has a range, which stays in the database.
        try fixture.grant(.write, "k", "l")
        #expect(
            try fixture.auth.permissions(of: "r").map { "\($0.key.text)-\($0.rangeEnd.text)" }
                == ["-\0", "k-m", "k-l", "k-l", "z-a"])
        #expect(fixture.decision(.read, "k") == nil)
        #expect(fixture.decision(.write, "k") == nil)
        try fixture.auth.revokePermission(
            AuthRoleRevokePermissionRequest(role: "r", key: Bytes("k"), rangeEnd: Bytes("l")),
            in: fixture.backend)
        #expect(fixture.decision(.write, "k") == .permissionDenied)
    }

    @Test("accepts hashes of Go's bcrypt, also those of its longest passwords")
    func goHashes() {
        // From a database of etcd 3.5.1 with --bcrypt-cost 4.
        let long = String(repeating: "x", count: 80)
        let hashes = [
            ("secret", "$2a$04$NETkI2fZ/MtqyTWo40F5A.a3.kTle/Wxz/nz2oInnEv9rlTd9zhHO"),
            ("\u{FC}\u{FF}\u{A3}", "$2a$04$Y2CWZbDCmsxlvhwaIQex3OMPVfvSC0ZlrG33rwHFOAfkgeF188AeO"),
            (long, "$2a$04$yRBuG9EBQacVqCf1Xq5VCea9c1oLZtZzppBgOGuW9qki3aEvAM/T2"),
        ]
        for (password, hash) in hashes {
            #expect(PasswordHash.matches(password, Bytes(hash)))
            #expect(!PasswordHash.matches("Secret", Bytes(hash)))
            #expect(!PasswordHash.matches("", Bytes(hash)))
        }
        let cut = PasswordHash.make(String(repeating: "x", count: 72), cost: 4) ?? .empty
        #expect(PasswordHash.matches(long, cut))
        #expect(!PasswordHash.matches(String(repeating: "x", count: 71), cut))
        #expect(!PasswordHash.matches("x", Bytes("plain")))
        #expect(!PasswordHash.matches("x", .empty))
    }

    @Test(
        "accepts every version of bcrypt, but no part of a hash or a password",
        arguments: ["$2a$", "$2b$", "$2y$"])
    func partialHashes(version: String) {
        let hash = version + "04$NETkI2fZ/MtqyTWo40F5A.a3.kTle/Wxz/nz2oInnEv9rlTd9zhHO"
        #expect(PasswordHash.matches("secret", Bytes(hash)))
        #expect(!PasswordHash.matches("secret\0x", Bytes(hash)))
        // The first 29 characters are the version, the cost and the salt.
        for length in [4, 10, 29, 59] {
            #expect(!PasswordHash.matches("secret", Bytes(String(hash.prefix(length)))))
        }
    }

    @Test("is recovered from the database without changes")
    func recovery() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        try fixture.grant(.write, "k", "")
        let again = AuthStore()
        try again.recover(from: fixture.backend)
        #expect(again.isEnabled)
        #expect(again.revision == fixture.auth.revision)
        #expect(again.userNames == ["root", "u"])
        #expect(again.roleNames == ["r"])
        let info = AuthInfo(username: "u", revision: again.revision)
        #expect(again.rejection(info, .write, Bytes("k"), .empty) == nil)
        #expect(again.rejection(info, .read, Bytes("k"), .empty) == .permissionDenied)
    }

    @Test("rows that cannot be read are an error")
    func unreadable() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        var role: [UInt8] = [0x0A, 1, 0xE9]
        fixture.backend.put(AuthStore.roles, key: Bytes([0xE9]), value: Bytes(role))
        // In the form of a member that runs etcd.
        try AuthStore().recover(from: fixture.backend)
        role[1] = 9
        fixture.backend.put(AuthStore.roles, key: Bytes([0xE9]), value: Bytes(role))
        #expect(throws: UnreadableAuthRecord.self) {
            try AuthStore().recover(from: fixture.backend)
        }
    }

    @Test(
        "a permission has a key",
        arguments: [
            ("k", "", true), ("k", "l", true), ("k", "\0", true), ("\0", "\0", true),
            ("", "", false), ("", "\0", false), ("k", "k", false), ("z", "a", false),
            ("a", "A", false),
        ])
    func emptyPermissions(_ key: String, _ end: String, _ isValid: Bool) throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let revision = fixture.auth.revision
        if isValid { return try fixture.grant(.read, key, end) }
        #expect(throws: AuthError.invalidManagement) { try fixture.grant(.read, key, end) }
        #expect(fixture.auth.revision == revision)
    }

    @Test("deleting a role revokes it from all users, and unknown names have their own errors")
    func deletions() throws {
        let fixture = try AuthFixture()
        try fixture.enable()
        let backend = fixture.backend
        try fixture.auth.deleteRole("r", in: backend)
        #expect(try fixture.auth.roles(of: "u") == [])
        #expect(throws: AuthError.roleNotFound) { try fixture.auth.deleteRole("r", in: backend) }
        #expect(throws: AuthError.userNotFound) { _ = try fixture.auth.roles(of: "nobody") }
        #expect(throws: AuthError.roleNotGranted) {
            try fixture.auth.revokeRole(
                AuthUserRevokeRoleRequest(name: "u", role: "r"), in: backend)
        }
        #expect(throws: AuthError.userEmpty) {
            try fixture.auth.addUser(AuthUserAddRequest(), in: backend)
        }
        #expect(throws: AuthError.roleEmpty) { try fixture.auth.addRole("", in: backend) }
        #expect(throws: AuthError.permissionNotGiven) {
            try fixture.auth.grantPermission(
                AuthRoleGrantPermissionRequest(name: "r"), in: backend)
        }
    }
}

@Suite("Merged permissions", .oneAtATime)
struct MergedPermissionsTests {
    @Test("many users with one large role stay within the cache's size")
    func bounded() {
        var role = AuthRole()
        role.keyPermission = (0..<100).map {
            Permission(permType: .read, key: Bytes("key\($0)"), rangeEnd: .empty)
        }
        var cache = MergedPermissions()
        let users = (0..<100).map { Bytes("user\($0)") }
        for user in users {
            #expect(
                cache.merge([role], of: user, bytesMax: 100_000).reading.covers(
                    Bytes("key7"), .empty))
        }
        #expect((1...6).contains(users.count { cache[$0] != nil }))
    }
}

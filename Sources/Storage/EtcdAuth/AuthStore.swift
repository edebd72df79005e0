//  Users, roles and whether auth is enabled (Protocol/grpc-v3.md 11): stored in the database,
//  identical on every member, readable from any thread.

package import EtcdBackend
package import EtcdProto
import Protobuf
package import RuntimeCore
import Synchronization

/// The authenticated user of a request, and the auth revision (the count of changes to users and
/// roles) at which it was checked. It is stored in the Raft entry with the request, so that every
/// member makes the same decision.
package struct AuthInfo: Sendable, Hashable {
    package var username: String
    package var revision: UInt64

    package init(username: String = "", revision: UInt64 = 0) {
        self.username = username
        self.revision = revision
    }
}

/// A user or role record in the database that cannot be decoded.
package struct UnreadableAuthRecord: Error, CustomStringConvertible {
    let kind: String
    let name: String
    let cause: String

    package var description: String {
        "the \(kind) \(name) in the database cannot be read: \(cause)"
    }
}

/// The access that a request needs.
package enum KeyAccess: Sendable {
    case read, write
}

/// Users, roles and tokens. Only the apply role changes them; any thread may read them.
package final class AuthStore: Sendable {
    package static let settings = Bucket(name: Bytes("auth"), number: 7, isSequential: false)
    package static let users = Bucket(name: Bytes("authUsers"), number: 8, isSequential: false)
    package static let roles = Bucket(name: Bytes("authRoles"), number: 9, isSequential: false)
    package static let buckets = [settings, users, roles]
    package static let root = "root"
    static let rootKey = Bytes(root)

    static let enabledKey = Bytes("authEnabled")
    static let revisionKey = Bytes("authRevision")

    struct State {
        var isEnabled = false
        var revision: UInt64 = 0
        var users: [Bytes: User] = [:]
        var roles: [Bytes: AuthRole] = [:]
        /// The sum of the `memoryBytes` of all users and roles.
        var memoryBytes = 0
        /// The merged permissions of each user. They are computed on first use, and cleared by
        /// every change of users or roles.
        var permissions = MergedPermissions()
        var tokens = SimpleTokens()
        /// Tokens from an auth revision below `loginsValidFrom` are revoked for all users.
        /// `loginsOfUserValidFrom` holds the same kind of limit for individual users. The database
        /// does not store the values, so they may differ between members, and applying an entry
        /// must not depend on them.
        var loginsValidFrom: UInt64 = 0
        var loginsOfUserValidFrom: [Bytes: UInt64] = [:]

        /// Returns what a caller may access, or `nil` if the user's permissions have not been
        /// computed since the last change.
        func knownGrant(to info: AuthInfo) -> Grant? {
            guard isEnabled else { return .everything }
            if info.revision == 0 { return .nothing(.userEmpty) }
            if info.revision < revision { return .nothing(.revisionOld) }
            let name = ExactText.bytes(info.username)
            guard let user = users[name] else { return .nothing(.permissionDenied) }
            return user.holds(AuthStore.root) ? .everything : permissions[name].map { .keys($0) }
        }

        mutating func grant(to info: AuthInfo, cachedBytesMax: Int) -> Grant {
            if let known = knownGrant(to: info) { return known }
            let name = ExactText.bytes(info.username)
            let held = users[name]?.roles.compactMap { roles[ExactText.bytes($0)] } ?? []
            return .keys(permissions.merge(held, of: name, bytesMax: cachedBytesMax))
        }
    }

    /// The keys that a caller may use.
    enum Grant {
        case everything
        case keys(RangePermissions)
        case nothing(AuthError)
    }

    let state = ReadWriteLocked(State())
    // Copies of the values in `state`, because every request reads them and must not wait for the
    // lock.
    private let publishedEnabled = Atomic<Bool>(false)
    private let publishedRevision = Atomic<UInt64>(0)
    let bcryptCost: Int
    private let cachedBytesMax: Int
    private let tokenBytesMax: Int
    package let tokens: TokenKind

    package init(
        bcryptCost: Int = 10, tokens: TokenKind = .simple(seconds: 300),
        memory: MemoryShares = .unlimited
    ) {
        cachedBytesMax = memory.permissionCacheBytes
        tokenBytesMax = memory.tokenBytes
        self.bcryptCost = bcryptCost
        self.tokens = tokens
    }

    // MARK: start

    /// Replaces everything by the content of the database and discards all tokens. A new database
    /// gets revision 1.
    ///
    /// - Throws: if a user or a role cannot be decoded. If it were skipped, this member would grant
    ///   other permissions than the rest of the cluster.
    package func recover(from backend: Backend) throws(UnreadableAuthRecord) {
        var found = State()
        found.isEnabled = backend.get(AuthStore.settings, key: AuthStore.enabledKey) == Bytes([1])
        if let bytes = backend.get(AuthStore.settings, key: AuthStore.revisionKey),
            bytes.count == 8
        {
            found.revision = bytes.array.reduce(0) { $0 << 8 | UInt64($1) }
        }
        guard found.revision <= Int64.max else {
            throw UnreadableAuthRecord(
                kind: "auth revision", name: "\(found.revision)", cause: "it is too large")
        }
        found.users = try AuthStore.all(AuthStore.users, "user", in: backend)
        found.roles = try AuthStore.all(AuthStore.roles, "role", in: backend)
        found.memoryBytes =
            found.users.values.reduce(0) { $0 + $1.memoryBytes }
            + found.roles.values.reduce(0) { $0 + $1.memoryBytes }
        if found.revision == 0 {
            found.revision = 1
            AuthStore.write(revision: 1, to: backend)
        }
        // Any of the changes up to this revision may have revoked a token.
        found.loginsValidFrom = found.revision
        let recovered = found
        state.write { state in
            let previous = state
            state = recovered
            if previous.revision == recovered.revision {
                state.loginsValidFrom = previous.loginsValidFrom
            }
            for (name, user) in recovered.users {
                let isSame = previous.users[name]?.password == user.password
                let earlier = isSame ? previous.loginsOfUserValidFrom[name] ?? 0 : .max
                state.loginsOfUserValidFrom[name] = min(earlier, recovered.revision)
            }
            publish(state)
        }
    }

    private static func all<Record: ProtobufMessage>(
        _ bucket: Bucket, _ kind: String, in backend: Backend
    ) throws(UnreadableAuthRecord) -> [Bytes: Record] {
        var found: [Bytes: Record] = [:]
        var problem: UnreadableAuthRecord?
        backend.scan(bucket, from: .empty, to: nil) { key, value in
            let name = Bytes(Array(key))
            do throws(ProtobufError) {
                found[name] = try Record(decodingStored: Bytes(Array(value)))
                return true
            } catch {
                problem = UnreadableAuthRecord(kind: kind, name: name.text, cause: "\(error)")
                return false
            }
        }
        if let problem { throw problem }
        return found
    }

    /// Updates the atomic copies. Call with the lock held after each change of these values.
    func publish(_ state: State) {
        publishedEnabled.store(state.isEnabled, ordering: .sequentiallyConsistent)
        publishedRevision.store(state.revision, ordering: .sequentiallyConsistent)
    }

    static func write(revision: UInt64, to backend: Backend) {
        backend.put(
            settings, key: revisionKey,
            value: withUnsafeBytes(of: revision.bigEndian) { Bytes(Array($0)) })
    }

    // MARK: queries

    package var isEnabled: Bool { publishedEnabled.load(ordering: .sequentiallyConsistent) }
    package var revision: UInt64 { publishedRevision.load(ordering: .sequentiallyConsistent) }

    /// About how much memory the users and roles take.
    package var memoryBytes: Int { state.read { $0.memoryBytes } }

    /// Checks the access to a key range. Returns the error if it is denied, and `nil` if it is
    /// permitted or auth is disabled.
    package func rejection(_ info: AuthInfo, _ access: KeyAccess, _ key: Bytes, _ end: Bytes)
        -> AuthError?
    {
        switch state.read({ $0.knownGrant(to: info) })
            ?? state.write({ $0.grant(to: info, cachedBytesMax: cachedBytesMax) })
        {
        case .everything: return nil
        case .nothing(let error): return error
        case .keys(let granted):
            let coverage = access == .read ? granted.reading : granted.writing
            return coverage.covers(key, end) ? nil : .permissionDenied
        }
    }

    /// Checks the permission for administration. Returns `nil` if auth is disabled or the user has
    /// the root role, and the error otherwise.
    package func adminPermissionError(_ info: AuthInfo) -> AuthError? {
        state.read { state in
            guard state.isEnabled else { return nil }
            if info.username.isEmpty { return .userEmpty }
            let isRoot = state.users[ExactText.bytes(info.username)]?.holds(AuthStore.root) ?? false
            return isRoot ? nil : .permissionDenied
        }
    }

    package func hasRole(_ user: String, _ role: String) -> Bool {
        state.read { $0.users[ExactText.bytes(user)]?.holds(role) ?? false }
    }

    // MARK: authentication

    /// Returns the user of a token; `nil` if the token is not valid on this member. Using a simple
    /// token extends its lifetime and yields the current auth revision; a signed token contains its
    /// revision.
    package func info(ofToken token: String, now: ClockReading) -> AuthInfo? {
        switch tokens {
        case .none: return nil
        case .signed(let keys): return keys.info(of: token, now: now.wall)
        case .simple(let seconds):
            return state.read { state in
                guard
                    let user = state.tokens.user(
                        of: token, now: now.monotonic, milliseconds: seconds &* 1_000)
                else { return nil }
                return AuthInfo(username: user.text, revision: state.revision)
            }
        }
    }

    /// Returns whether a token from the auth revision of `info` is no longer valid. That is so if
    /// the user was deleted, its password was changed, or auth was disabled since then.
    ///
    /// After `recover`, this member does not know what the earlier changes were. All tokens from
    /// before the last change then count as revoked.
    package func isRevoked(_ info: AuthInfo) -> Bool {
        guard info.revision != revision else { return false }
        return isPasswordRevoked(info) || state.read { info.revision < $0.loginsValidFrom }
    }

    /// Whether the user was deleted or has got another password since the auth revision of `info`.
    package func isPasswordRevoked(_ info: AuthInfo) -> Bool {
        state.read { state in
            let name = Bytes(info.username)
            return state.users[name] == nil
                || info.revision < state.loginsOfUserValidFrom[name] ?? 0
        }
    }

    /// Returns the index of the Raft entry that created a simple token; `nil` if the token has
    /// none.
    package static func position(ofToken token: String) -> UInt64? {
        SimpleTokens.position(of: token)
    }

    /// Returns the password hash with which to authenticate a user, and the current auth revision.
    /// Compare the revision again once the authentication is applied: if it has changed, the
    /// password may have changed as well.
    package func credentials(of name: String) throws(AuthError) -> (
        hash: Bytes, revision: UInt64
    ) {
        try state.read { state throws(AuthError) in
            guard state.isEnabled else { throw .authNotEnabled }
            guard let user = state.users[Bytes(name)] else { throw .authFailed }
            if user.options?.noPassword == true { throw .noPasswordUser }
            return (user.password, state.revision)
        }
    }

    /// Returns sixteen random letters, the first part of a new simple token. The result is empty if
    /// this member uses another kind of token.
    package func makeTokenPrefix() -> String {
        if case .simple = tokens { SimpleTokens.makePrefix() } else { "" }
    }

    /// Returns a random password, which no client knows.
    package static func makeUnknownPassword() -> String { SimpleTokens.makePrefix() }

    /// Returns the hash that goes into the Raft log instead of a password; `nil` if bcrypt cannot
    /// hash the password.
    ///
    /// - Parameter present: the user's current hash. It is returned if it matches the password, and
    ///   its cost is at least the configured one.
    package func hash(_ password: String, reusing present: Bytes = .empty) -> Bytes? {
        guard let hash = PasswordHash.make(password, cost: bcryptCost) else { return nil }
        let isStrong = PasswordHash.cost(of: present) ?? 0 >= bcryptCost
        return isStrong && PasswordHash.matches(password, present) ? present : hash
    }

    /// Returns the stored record of a user; `nil` if there is no such user.
    package func user(_ name: String) -> User? { state.read { $0.users[Bytes(name)] } }

    /// Applies the Raft entry of an authentication, and returns the simple token, which is valid on
    /// every member from then on. With signed tokens the result is empty: they are not part of the
    /// replicated state, and the member that serves the request creates one with `sign`.
    package func authenticate(
        _ request: InternalAuthenticateRequest, index: UInt64, now: Instant
    ) throws(AuthError) -> String {
        try state.write { state throws(AuthError) in
            guard state.isEnabled else { throw .authNotEnabled }
            let name = ExactText.bytes(request.name)
            guard let user = state.users[name], user.options?.noPassword != true else {
                throw .authFailed
            }
            guard case .simple(let seconds) = tokens else { return "" }
            let token = "\(request.simpleToken).\(index)"
            state.tokens.assign(
                token, to: name, now: now, milliseconds: seconds &* 1_000, bytesMax: tokenBytesMax)
            return token
        }
    }

    /// Returns a signed token for a user who has just authenticated at auth revision `revision`.
    package func sign(_ name: String, revision: UInt64, now: WallTime) throws(AuthError) -> String {
        switch tokens {
        case .signed(let keys):
            try keys.make(AuthInfo(username: name, revision: revision), now: now)
        case .simple, .none: throw .authFailed
        }
    }
}

/// The kind of token that a client gets when it authenticates.
package enum TokenKind: Sendable {
    /// Random tokens that every member keeps in memory. They are valid for this time after their
    /// last use.
    case simple(seconds: UInt64)
    /// JSON Web Tokens, which every member can verify on its own.
    case signed(WebTokens)
    /// No tokens: requests to authenticate are rejected.
    case none
}

//  Changes the users and roles of a cluster as root, with the administrator's certificate.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore

/// Each step reads the state first, so it can be repeated, and changes nothing that is right.
struct ClusterAccess {
    private static let root: String = "root"
    private static let timeout: TimeAmount = .seconds(5)
    /// How long the steps are retried, because the members may just be starting.
    private static let patience: Duration = .seconds(10)

    private let settings: ClientSettings
    private let client: Client
    private let record: SetupRecord

    /// Runs the steps, and retries them while the cluster is unavailable.
    static func run(_ directory: SetupDirectory, _ steps: (ClusterAccess) async throws -> Void)
        async throws
    {
        let settings = directory.clientSettings
        let deadline = ContinuousClock.now + patience
        while true {
            let client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
            defer { client.close() }
            do {
                return try await steps(
                    ClusterAccess(settings: settings, client: client, record: directory.record))
            } catch let status as GRPCStatus {
                // A member that starts may have created its user since the last step.
                if status.message.hasSuffix("already exists"), .now < deadline { continue }
                guard [.unavailable, .deadlineExceeded].contains(status.code) else {
                    throw ToolError("the cluster has rejected a request: \(status.message)")
                }
                guard ContinuousClock.now < deadline else { throw unreachable(status, directory) }
                try await Task.sleep(for: .milliseconds(250))
            }
        }
    }

    private static func unreachable(_ status: GRPCStatus, _ directory: SetupDirectory) -> ToolError
    {
        let advice =
            TLSFailure.Cause(of: status.message) == nil
            ? "It needs a quorum, and a new cluster serves when setup install has run on all its "
                + "machines; see cluster.md#if-the-cluster-does-not-serve."
            : "Check the clocks, and with setup list that the members have valid certificates from "
                + "\(directory.shown)."
        return ToolError(
            "the cluster does not serve requests: \(status.message)\n\(advice) "
                + "Then run this command again."
        )
    }

    @discardableResult
    func call<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    {
        try await client.call(request, timeout: Self.timeout)
    }

    /// Gives the administrator and the members their users, deletes the retired users, which a
    /// restore may have brought back, and enables authentication.
    func secure() async throws {
        let known = record.teams.map(\.user) + record.members.map(\.user) + record.retiredUsers
        for user in try await call(AuthUserListRequest()).users where !known.contains(user) {
            guard let base = user.wholeMatch(of: /(.+)~\d+/)?.1, known.contains(String(base)) else {
                continue
            }
            throw ToolError(
                "the cluster has the user \(user), which this directory does not know; it is an "
                    + "old copy, so use the newest one")
        }
        for user in [Self.root] + record.members.map(\.user) { try await makeAdministrator(user) }
        for user in try await call(AuthUserListRequest()).users
        where record.retiredUsers.contains(user) {
            let name = String(user.prefix { $0 != "~" })
            let hasRole = try await call(AuthUserGetRequest(name: user)).roles.contains(name)
            try await delete(
                user, role: hasRole && !record.teams.contains { $0.name == name } ? name : nil)
            ToolOutput.write("deleted the user \(user.printable), who was removed earlier\n")
        }
        try await call(AuthEnableRequest())
    }

    /// Throws if a member opens the v2 keys in spite of authentication.
    func checkV2Keys() async throws {
        let pages = try ClientPages(settings, timeout: .seconds(2))
        defer { pages.close() }
        for endpoint in settings.endpoints {
            guard let page = await pages.get("/metrics", at: endpoint) else {
                ToolOutput.writeError(
                    "warning: \(endpoint) does not respond, and was not checked\n")
                continue
            }
            let lines = page.body.readableBytesView.split(separator: UInt8(ascii: "\n"))
            let gauge = lines.first { $0.starts(with: "etcd_swift_v2_keys_open ".utf8) }
            // etcd has no such metric. Our members would report the request as a client's mistake.
            let isOpen =
                if let gauge { gauge.last == UInt8(ascii: "1") } else {
                    await pages.get("/v2/keys/", at: endpoint)?.status == 200
                }
            if isOpen {
                throw ToolError(
                    "\(endpoint) serves all v2 keys to every certificate; delete ETCD_ENABLE_V2 "
                        + "from its settings, and restart it. etcd-swift serves v2 without it")
            }
        }
    }

    /// Creates a user whose password nobody knows, unless it exists, and gives it the role root.
    func makeAdministrator(_ user: String) async throws(GRPCStatus) {
        if try await !call(AuthUserListRequest()).users.contains(user) {
            try await call(AuthUserAddRequest(name: user, password: RandomText.make()))
        }
        if try await call(AuthUserGetRequest(name: user)).roles.contains(Self.root) { return }
        try await call(AuthUserGrantRoleRequest(user: user, role: Self.root))
    }

    /// Deletes a user and a role, as far as they exist. The role goes first, because only its user
    /// shows that it is from `setup`.
    func delete(_ user: String, role: String?) async throws(GRPCStatus) {
        if let role, try await call(AuthRoleListRequest()).roles.contains(role) {
            try await call(AuthRoleDeleteRequest(role: role))
        }
        if try await call(AuthUserListRequest()).users.contains(user) {
            try await call(AuthUserDeleteRequest(name: user))
        }
    }

    /// Gives a role exactly these permissions. A permission that stays is never missing meanwhile.
    func setRole(_ role: String, to wanted: [Permission]) async throws(GRPCStatus) {
        if try await !call(AuthRoleListRequest()).roles.contains(role) {
            try await call(AuthRoleAddRequest(name: role))
        }
        // Revoking a range that a role has twice removes both. The second round mends that.
        for revokes in [true, false] {
            var present = try await call(AuthRoleGetRequest(role: role)).perm
            for permission in wanted where !present.contains(permission) {
                try await call(AuthRoleGrantPermissionRequest(name: role, perm: permission))
            }
            while revokes {
                present = try await call(AuthRoleGetRequest(role: role)).perm
                guard let other = present.first(where: { !wanted.contains($0) }) else { break }
                try await call(
                    AuthRoleRevokePermissionRequest(
                        role: role, key: other.key, rangeEnd: other.rangeEnd))
            }
        }
    }

    /// Gives a user this password and only this role. It ends with the user's authentication, which
    /// succeeds only while authentication is enabled.
    func setUser(_ user: String, password: String, role: String) async throws(GRPCStatus) {
        if try await !call(AuthUserListRequest()).users.contains(user) {
            try await call(AuthUserAddRequest(name: user, password: password))
            if record.teams.contains(where: { $0.user == user && $0.hasCertificate }) {
                ToolOutput.write("the user \(user) was missing; its old files work again\n")
            }
        }
        let roles = try await call(AuthUserGetRequest(name: user)).roles
        if !roles.contains(role) {
            try await call(AuthUserGrantRoleRequest(user: user, role: role))
        }
        for other in roles where other != role {
            try await call(AuthUserRevokeRoleRequest(name: user, role: other))
            ToolOutput.write("revoked the role \(other.printable) from \(user)\n")
        }
        do throws(GRPCStatus) {
            try await authenticate(user, password)
        } catch {
            guard error.code == .invalidArgument else { throw error }
            try await call(AuthUserChangePasswordRequest(name: user, password: password))
            try await authenticate(user, password)
        }
    }

    private func authenticate(_ user: String, _ password: String) async throws(GRPCStatus) {
        let _: AuthenticateResponse = try await client.call(
            AuthenticateRequest.method, AuthenticateRequest(name: user, password: password),
            options: CallOptions(deadline: .now() + Self.timeout))
    }
}

extension SetupDirectory {
    /// The settings of `admin.env`.
    var clientSettings: ClientSettings {
        var settings = ClientSettings(endpoints: record.endpoints)
        settings.tls.trustedCAFile = "\(path)/ca.crt"
        settings.tls.clientCertificateFile = "\(path)/admin.crt"
        settings.tls.clientKeyFile = "\(path)/admin.key"
        return settings
    }
}

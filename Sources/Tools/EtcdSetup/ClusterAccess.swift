//  Changes the users and roles of a cluster as root, with the administrator's certificate.

import EtcdClient
import EtcdConfig
import EtcdDiagnosis
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import RuntimeCore

/// Each step reads the state first, so it can be repeated, and changes nothing that is right.
struct ClusterAccess {
    private static let root: String = "root"
    /// How long the steps are retried, because the members may just be starting.
    private static let patience: Duration = .seconds(10)

    private let connection: any ClusterConnection
    private let directory: SetupDirectory

    private var record: SetupRecord { directory.record }

    /// Runs the steps, and retries them while the cluster is unavailable.
    static func run(_ directory: SetupDirectory, _ steps: (ClusterAccess) async throws -> Void)
        async throws
    {
        if let own = directory.record.clientCertificates.first, own.end < directory.now {
            throw ToolError("\(directory.shown)/admin.crt has expired; first run setup renew")
        }
        let settings = directory.clientSettings
        let deadline = ContinuousClock.now + patience
        while true {
            let connection = try directory.surroundings.connect(settings)
            defer { connection.close() }
            do {
                return try await steps(ClusterAccess(connection: connection, directory: directory))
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
        try await connection.call(request)
    }

    func users() async throws(GRPCStatus) -> [String] {
        try await call(AuthUserListRequest()).users
    }

    private func report(_ line: String) { directory.surroundings.write("\(line.printable)\n") }

    /// Deletes the retired users, which a restore may have brought back, and enables
    /// authentication. A user or a role that root has taken from a member is not given back.
    ///
    /// - Parameter base: the first user of the team or the member that the command is about.
    func secure(about base: String) async throws {
        try await checkCopy(about: base)
        let users = try await users()
        // Members that run etcd add no users by themselves.
        let isFirst =
            !users.contains(Self.root) || record.teams.isEmpty && record.retiredUsers.isEmpty
        for member in record.members {
            let earlier = record.retiredUsers(SetupUser.memberPrefix + member.place.name)
            guard isFirst && !users.contains(member.user) || earlier.contains(where: users.contains)
            else {
                continue
            }
            try await makeAdministrator(member.user)
        }
        try await makeAdministrator(Self.root)
        for user in users where record.retiredUsers.contains(user) {
            let name = String(user.prefix { $0 != "~" })
            let hasRole = try await call(AuthUserGetRequest(name: user)).roles.contains(name)
            try await delete(
                user, role: hasRole && !record.teams.contains { $0.name == name } ? name : nil)
            report("deleted the user \(user), whose files are revoked")
        }
        try await call(AuthEnableRequest())
    }

    /// Throws if a newer copy of the directory has given `base` a new user. The evidence is a user
    /// with a later number and its role, while the one that this copy knows is gone.
    func checkCopy(about base: String) async throws {
        let users = try await users()
        let current = record.teams.map(\.user) + record.members.map(\.user)
        let known = current + record.retiredUsers
        func number(_ user: String, of first: String) -> Int? {
            user == first
                ? 1 : user.hasPrefix(first + "~") ? Int(user.dropFirst(first.count + 1)) : nil
        }
        for user in users where !known.contains(user) {
            guard let match = user.wholeMatch(of: /(.+)~(\d+)/) else { continue }
            let first = String(match.1)
            let role = first.hasPrefix(SetupUser.memberPrefix) ? Self.root : first
            guard let last = known.compactMap({ number($0, of: first) }).max(),
                Int(match.2) ?? 0 > last,
                !current.contains(where: { number($0, of: first) != nil && users.contains($0) }),
                try await call(AuthUserGetRequest(name: user)).roles == [role]
            else { continue }
            let message =
                "the cluster has the user \(user), which this directory does not know; it is an "
                + "old copy, so use the newest one"
            guard first != base else {
                throw ToolError(
                    "\(message). If that is lost, see cluster.md#if-you-have-lost-the-directory")
            }
            directory.surroundings.warn(message)
        }
    }

    /// Throws if a member opens the v2 keys in spite of authentication.
    ///
    /// - Returns: the metrics of the members.
    @discardableResult
    func checkV2Keys() async throws -> [String: MetricsReading] {
        let readings = await directory.readings()
        for place in record.members.map(\.place) {
            let endpoint = place.clientURL
            guard let reading = readings[place.name] else {
                directory.surroundings.warn("\(endpoint) does not respond, and was not checked")
                continue
            }
            // etcd has no such metric. Our members would report the request as a client's mistake.
            let isOpen =
                if let gauge = reading["etcd_swift_v2_keys_open"] { gauge == 1 } else {
                    await connection.page("/v2/keys/", at: endpoint)?.status == 200
                }
            if isOpen {
                throw ToolError(
                    "\(endpoint) serves all v2 keys to every certificate; delete ETCD_ENABLE_V2 "
                        + "from its settings, and restart it. etcd-swift serves v2 without it")
            }
        }
        return readings
    }

    /// Creates a user whose password nobody knows, unless it exists, and gives it the role root.
    func makeAdministrator(_ user: String) async throws(GRPCStatus) {
        if try await !users().contains(user) {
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
        if try await users().contains(user) {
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

    /// Gives a team its user, with only the team's role.
    ///
    /// A password that root has set stays. One that root had replaced, and that a restore has
    /// brought back, does not.
    func setUser(ofTeam place: Int, isNew: Bool = false) async throws {
        let team = record.teams[place]
        let user = team.user
        /// Returns the password to give to the cluster, and records it first.
        func currentPassword() throws -> String {
            if let password = record.teams[place].password { return password }
            let edited = directory.editedPasswords.removeValue(forKey: user)
            directory.record.teams[place].password = edited ?? RandomText.make()
            try directory.commit()
            if edited == nil { report("\(user) has a new password, which is in \(team.name).env") }
            return try currentPassword()
        }
        if try await !users().contains(user) {
            try await call(AuthUserAddRequest(name: user, password: currentPassword()))
            if team.hasCertificate, !isNew { report("the user \(user) was missing, and is back") }
        }
        let roles = try await call(AuthUserGetRequest(name: user)).roles
        if !roles.contains(team.name) {
            try await call(AuthUserGrantRoleRequest(user: user, role: team.name))
        }
        for other in roles where other != team.name {
            try await call(AuthUserRevokeRoleRequest(name: user, role: other))
            report("revoked the role \(other) from \(user)")
        }
        let edited = directory.editedPasswords[user]
        defer { directory.editedPasswords[user] = nil }
        if let password = record.teams[place].password, try await accepts(password, of: user) {
            guard edited != nil else { return }
            return directory.surroundings.warn(
                "the cluster rejects the password in \(team.name).env, so the file gets the one "
                    + "from setup again; if that one has leaked, run setup renew with --lost")
        }
        if let edited, try await accepts(edited, of: user) {
            if !ClientVariables.isPortable(edited) {
                directory.surroundings.warn("the password \(ClientVariables.portabilityRule)")
            }
            return directory.record.teams[place].changePassword(to: edited)
        }
        for former in team.formerPasswords ?? [] where try await accepts(former, of: user) {
            try await call(AuthUserChangePasswordRequest(name: user, password: currentPassword()))
            return report("a password of \(user) that root had replaced was back, and is gone")
        }
        directory.record.teams[place].changePassword(to: nil)
        report(
            "root has changed the password of \(user), which stays; \(team.name).env has none "
                + "until you add the line ETCDCTL_USER=\(user):PASSWORD"
        )
    }

    /// Throws unless authentication is enabled.
    private func accepts(_ password: String, of user: String) async throws(GRPCStatus) -> Bool {
        do throws(GRPCStatus) {
            try await call(AuthenticateRequest(name: user, password: password))
            return true
        } catch {
            guard error.code == .invalidArgument else { throw error }
            return false
        }
    }
}

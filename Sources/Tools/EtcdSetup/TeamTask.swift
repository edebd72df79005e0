//  `setup team`, which gives a team its permissions and its files, or locks it out.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

struct TeamTask {
    /// These names belong to other files or users.
    private static let reserved: [String] = [
        "root", "admin", "guest", "ca", "peer-ca", "etcd-member",
    ]

    private let name: String
    private let removes: Bool
    private let permissions: [Permission]
    private let directory: SetupDirectory

    init(_ invocation: ToolInvocation) throws {
        name = try MemberPlace.name(invocation.arguments[1])
        if Self.reserved.contains(name) {
            throw ToolError("the name \(name) is reserved; choose another one")
        }
        removes = invocation.isOn("remove")
        permissions = try Self.permissions(
            read: invocation.values("read"), write: invocation.values("write"))
        guard removes == permissions.isEmpty else {
            throw ToolError(
                "give either all permissions of the team, with --read and --write, or --remove")
        }
        directory = try SetupDirectory(invocation.arguments[0])
    }

    /// Returns the permissions for these paths. One without a final slash stands for that key and
    /// the keys below it, so that `/services/pay` does not include `/services/payroll`.
    static func permissions(read: [String], write: [String]) throws(ToolError) -> [Permission] {
        var kinds: [String: Permission.Kind] = [:]
        for (path, kind) in read.map({ ($0, Permission.Kind.read) })
            + write.map({ ($0, .readwrite) })
        {
            guard !path.isEmpty, !path.hasSuffix("*"), !path.contains(",/"), !path.hasPrefix("--"),
                path.printable == path
            else {
                throw ToolError(
                    "\"\(path)\" is not one path, such as /config/; repeat the flag for several"
                )
            }
            kinds[path] = kind
            if path.utf8.last != UInt8(ascii: "/") { kinds[path + "/"] = kind }
        }
        return kinds.sorted { $0.key < $1.key }.map { path, kind in
            let key = Bytes(path)
            let isFolder = path.utf8.last == UInt8(ascii: "/")
            return Permission(
                permType: kind, key: key, rangeEnd: isFolder ? RangeEnd.of(prefix: key) : .empty)
        }
    }

    private var knownTeam: SetupRecord.Team? { directory.record.teams.first { $0.name == name } }

    func run() async throws { try await removes ? remove() : grant() }

    private func grant() async throws {
        try await ClusterAccess.run(directory) { cluster in
            try await cluster.secure()
            try await cluster.checkV2Keys()
            let team = try await registeredTeam(cluster)
            try await cluster.setRole(name, to: permissions)
            try await cluster.setUser(team.user, password: team.password, role: name)
        }
        guard let place = directory.record.teams.firstIndex(where: { $0.name == name }) else {
            return
        }
        let team = directory.record.teams[place]
        if !team.hasCertificate || !directory.has("\(name).crt") || !directory.has("\(name).key") {
            try directory.issue(to: team)
        }
        directory.record.teams[place].hasCertificate = true
        try directory.commit()
        let rights = permissions.map { permission in
            let keys = permission.rangeEnd.isEmpty ? "the key" : "the keys below"
            let access = permission.permType == .read ? "read" : "read and write"
            return "  \(access) \(keys) \(permission.key.text)\n"
        }
        ToolOutput.write(
            "authentication is enabled, and the user \(team.user) may only:\n\(rights.joined())"
                + "give the team \(name).env, \(name).crt, \(name).key and ca.crt from "
                + "\(directory.shown)\n")
    }

    /// Records a new team before the cluster gets its user, so that another run can finish.
    private func registeredTeam(_ cluster: ClusterAccess) async throws -> SetupRecord.Team {
        if let known = knownTeam { return known }
        let user = directory.record.newUser(name)
        let hasUser = try await cluster.call(AuthUserListRequest()).users.contains(user)
        let hasRole = try await cluster.call(AuthRoleListRequest()).roles.contains(name)
        if hasUser || hasRole {
            throw ToolError(
                "the cluster has a \(hasUser ? "user" : "role") \(name) that is not from "
                    + "\(directory.shown); choose another name, or delete it with etcdctl")
        }
        if let file = ["crt", "key", "env"].map({ "\(name).\($0)" }).first(where: directory.has) {
            throw ToolError(
                "\(directory.shown)/\(file) exists, and is not from setup; move it away")
        }
        let team = SetupRecord.Team(
            name: name, user: user, password: RandomText.make(), hasCertificate: false)
        directory.record.teams.append(team)
        try directory.commit()
        return team
    }

    private func remove() async throws {
        guard knownTeam != nil || !directory.record.retiredUsers(name).isEmpty else {
            throw ToolError("\(directory.shown) has no team \(name)")
        }
        try await ClusterAccess.run(directory) { cluster in
            try await cluster.secure()
            if let team = knownTeam { try await cluster.delete(team.user, role: name) }
            try await cluster.checkV2Keys()
        }
        if let team = knownTeam {
            directory.record.retiredUsers.append(team.user)
            directory.record.teams.removeAll { $0.name == name }
            directory.delete(["crt", "key", "env"].map { "\(name).\($0)" })
            try directory.issueToMembers()
            try directory.commit()
        }
        ToolOutput.write(
            "the team \(name) is locked out; its keys stay in the cluster\n"
                + "install the new .tar files, so that no restore lets the team in again\n")
    }
}

//  `setup team`, which gives a team its permissions and its files, or locks it out.

import EtcdClient
import EtcdDiagnosis
import EtcdProto
import EtcdToolSupport
import RuntimeCore

struct TeamTask {
    /// These names belong to other files or users.
    private static let reserved: [String] = [
        "root", "admin", "guest", "ca", "peer-ca", "etcd-member",
    ]

    private let name: String
    private let directory: SetupDirectory

    init(_ name: String, in directory: SetupDirectory) throws(ToolError) {
        self.name = try MemberPlace.name(name)
        self.directory = directory
        if Self.reserved.contains(name) {
            throw ToolError("the name \(name) is reserved; choose another one")
        }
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
        for (path, kind) in kinds.sorted(by: { $0.key < $1.key }) where kind == .read {
            let above = kinds.first {
                $1 != .read && $0.hasSuffix("/") && path.utf8.starts(with: $0.utf8)
            }
            guard let above else { continue }
            throw ToolError(
                "\(path) cannot be read-only, because it is below \(above.key), and permissions "
                    + "add up; give --write only for the paths beside it")
        }
        return kinds.sorted { $0.key < $1.key }.map { path, kind in
            let key = Bytes(path)
            let isFolder = path.utf8.last == UInt8(ascii: "/")
            return Permission(
                permType: kind, key: key, rangeEnd: isFolder ? RangeEnd.of(prefix: key) : .empty)
        }
    }

    private var position: Int? { directory.record.teams.firstIndex { $0.name == name } }

    private func write(_ text: String) { directory.surroundings.write(text) }

    private var handover: String {
        "give the team \(name).env, \(name).crt, \(name).key and ca.crt from \(directory.shown)\n"
    }

    func grant(_ permissions: [Permission]) async throws {
        var place = 0
        try await ClusterAccess.run(directory) { cluster in
            try await cluster.secure(about: name)
            try await cluster.checkV2Keys()
            place = try await registeredTeam(cluster)
            try await cluster.setRole(name, to: permissions)
            try await cluster.setUser(ofTeam: place)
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
        write(
            "authentication is enabled, and the user \(team.user) may only:\n\(rights.joined())"
                + handover)
    }

    /// Records a new team before the cluster gets its user, so that another run can finish.
    ///
    /// - Returns: its position in the record.
    private func registeredTeam(_ cluster: ClusterAccess) async throws -> Int {
        if let position { return position }
        let users = try await cluster.users()
        let user = directory.record.newUser(name, taken: users)
        let hasUser = users.contains(user)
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
        return directory.record.teams.count - 1
    }

    /// Gives a team whose files are lost a new user, so that the old ones fail at once.
    func replaceLostFiles() async throws {
        guard let place = position else { preconditionFailure("no team \(name)") }
        let machines = MachineFiles(directory: directory)
        let old = directory.record.teams[place].user
        let readings = await directory.readings()
        var furtherRoles: [String] = []
        try await ClusterAccess.run(directory) { cluster in
            if directory.record.teams[place].user == old {
                try await cluster.checkCopy(about: name)
                let taken = try await cluster.users()
                if taken.contains(old) {
                    furtherRoles = try await cluster.call(AuthUserGetRequest(name: old)).roles
                        .filter { $0 != name }
                }
                directory.record.retire(old)
                directory.record.teams[place] = SetupRecord.Team(
                    name: name, user: directory.record.newUser(name, taken: taken),
                    password: RandomText.make(), hasCertificate: true)
                try directory.issue(to: directory.record.teams[place])
                try machines.make(readings)
            }
            try await cluster.secure(about: name)
            guard try await cluster.call(AuthRoleListRequest()).roles.contains(name) else {
                throw ToolError(
                    "the old files are locked out, but the cluster lacks the role \(name); run "
                        + "setup team, and install the new .tar files")
            }
            try await cluster.setUser(ofTeam: place, isNew: true)
            let user = directory.record.teams[place].user
            for role in furtherRoles {
                try await cluster.call(AuthUserGrantRoleRequest(user: user, role: role))
            }
        }
        write(
            "the old files of \(name) are locked out; its user is now "
                + "\(directory.record.teams[place].user), with a new password\n" + handover
                + Self.installAdvice)
        machines.writeSteps()
    }

    private static let installAdvice: String =
        "install the new .tar files, so that no restore lets the old certificate in again\n"

    func remove() async throws {
        let team = position.map { directory.record.teams[$0] }
        guard team != nil || !directory.record.retiredUsers(name).isEmpty else {
            throw ToolError("\(directory.shown) has no team \(name)")
        }
        var readings: [String: MetricsReading] = [:]
        try await ClusterAccess.run(directory) { cluster in
            try await cluster.secure(about: name)
            if let team { try await cluster.delete(team.user, role: name) }
            readings = try await cluster.checkV2Keys()
        }
        let machines = MachineFiles(directory: directory)
        if let team {
            directory.record.retire(team.user)
            directory.record.teams.removeAll { $0.name == name }
            directory.delete(["crt", "key", "env"].map { "\(name).\($0)" })
            try machines.make(readings)
        }
        write("the team \(name) is locked out; its keys stay in the cluster\n" + Self.installAdvice)
        machines.writeSteps()
    }
}

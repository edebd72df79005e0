//  `setup member`, which adds, replaces and removes the members of a directory.

import EtcdConfig
import EtcdDiagnosis
import EtcdProto
import EtcdToolSupport

struct MemberTasks {
    private let directory: SetupDirectory
    private let machines: MachineFiles
    private let endpoints: [String]
    private let readings: [String: MetricsReading]

    init(_ directory: SetupDirectory) async throws {
        self.directory = directory
        machines = MachineFiles(directory: directory)
        endpoints = directory.record.endpoints
        readings = try await directory.checkedReadings()
    }

    private func position(of name: String) -> Int? {
        directory.record.members.firstIndex { $0.place.name == name }
    }

    func add(_ place: MemberPlace) async throws {
        let others = directory.record.members.map(\.place).filter { $0.name != place.name }
        if let other = others.first(where: { $0.address == place.address }) {
            throw ToolError(
                "\(place.address) is the address of \(other.name); to replace that member, use its "
                    + "name, or remove it first")
        }
        machines.compareSettings(readings)
        let hosts = place.hosts.joined(separator: ", ")
        guard let known = position(of: place.name) else {
            let base = SetupUser.memberPrefix + place.name
            var user: String?
            try await ClusterAccess.run(directory) { cluster in
                let taken = try await cluster.users()
                let name = user ?? directory.record.newUser(base, taken: taken)
                user = name
                try await cluster.makeAdministrator(name)
            }
            directory.record.members.append(SetupRecord.Member(place: place, user: user ?? base))
            try machines.make(readings)
            return finish("\(place.name) may join the cluster at \(hosts)", first: place.name)
        }
        let before = directory.record.members[known].place
        let isRunning = readings[place.name] != nil
        guard isRunning, before.address == place.address,
            Set(place.hosts).isStrictSuperset(of: before.hosts)
        else {
            // A member that still runs keeps its user, in case its new file is never installed.
            return try await replace(at: known, with: place, changesUser: !isRunning)
        }
        directory.record.members[known].place = place
        try machines.make(readings)
        finish(
            "\(place.name) is at \(hosts); it is running, so its old certificates stay valid. "
                + "If you replace its machine, also run: \(directory.surroundings.program) "
                + "setup renew \(directory.shown.shellWord) \(place.name) --lost")
    }

    func replaceLostKeys(of name: String) async throws {
        guard let known = position(of: name) else { preconditionFailure("no member \(name)") }
        try await replace(at: known, with: directory.record.members[known].place, changesUser: true)
    }

    /// Revokes the certificates of a member. A new user also ends their role at once, but needs a
    /// quorum, which a cluster lacks before its bootstrap and in a disaster.
    private func replace(at position: Int, with place: MemberPlace, changesUser: Bool) async throws
    {
        let old = directory.record.members[position]
        let base = SetupUser.memberPrefix + place.name
        let hasNewUser =
            changesUser && readings.values.contains { $0["etcd_server_has_leader"] == 1 }
        func record(user: String) throws {
            directory.record.members[position] = SetupRecord.Member(place: place, user: user)
            directory.record.revokeCertificates(of: old.user)
            try machines.make(readings)
        }
        if hasNewUser {
            try await ClusterAccess.run(directory) { cluster in
                if directory.record.members[position].user == old.user {
                    try await cluster.checkCopy(about: base)
                    let taken = try await cluster.users()
                    directory.record.retire(old.user)
                    try record(user: directory.record.newUser(base, taken: taken))
                }
                try await cluster.makeAdministrator(directory.record.members[position].user)
                try await cluster.secure(about: base)
            }
        } else {
            try record(user: old.user)
        }
        if changesUser, !hasNewUser {
            directory.surroundings.warn("no quorum has responded, so \(place.name) keeps its user")
        }
        warnOfSecrets()
        let was =
            old.place == place ? "" : ", and was at \(old.place.hosts.joined(separator: ", "))"
        finish(
            "\(place.name) is at \(place.hosts.joined(separator: ", "))\(was)\n"
                + (hasNewUser ? "its old user is deleted, and " : "")
                + "its old certificates are refused when ALL machines have installed their new "
                + "files; begin with \(place.name)", first: place.name)
    }

    func remove(_ name: String) async throws {
        let member = position(of: name).map { directory.record.members[$0] }
        let base = SetupUser.memberPrefix + name
        guard member != nil || !directory.record.retiredUsers(base).isEmpty else {
            throw ToolError("\(directory.shown) has no member \"\(name)\"")
        }
        guard member == nil || directory.record.members.count > 1 else {
            throw ToolError("\(name) is the only member")
        }
        try await ClusterAccess.run(directory) { cluster in
            let listed = try await cluster.call(MemberListRequest(linearizable: true)).members
            let url = member?.place.peerURL ?? ""
            if let live = listed.first(where: { $0.name == name || $0.peerURLs.contains(url) }) {
                throw ToolError(
                    "\(name) is still a member of the cluster; first run: etcdctl member remove "
                        + String(live.id, radix: 16))
            }
            try await cluster.secure(about: base)
            if let member { try await cluster.delete(member.user, role: nil) }
        }
        if let member { directory.record.retire(member.user) }
        directory.record.members.removeAll { $0.place.name == name }
        directory.delete(["\(name).tar"])
        try machines.make(readings)
        warnOfSecrets()
        finish("\(name) has no user any more; the new files revoke its certificates")
    }

    private func warnOfSecrets() {
        let secrets = directory.record.settings.secrets.joined(separator: " and ")
        if secrets.isEmpty { return }
        directory.surroundings.warn(
            "the old files have \(secrets); if others may get them, change that")
    }

    private func finish(_ summary: String, first: String? = nil) {
        directory.surroundings.write("\(summary)\n")
        machines.writeSteps(first: first)
        guard directory.record.endpoints != endpoints else { return }
        directory.surroundings.write(
            "the endpoints in the .env files have changed; give them to the clients\n")
    }
}

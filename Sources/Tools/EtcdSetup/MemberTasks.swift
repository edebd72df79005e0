//  `setup init`, `setup member` and `setup renew`, which make the files for the machines.

import CommandLineParser
import EtcdConfig
import EtcdProto
import EtcdToolSupport
import RuntimeCore

struct MemberTasks {
    private static let membersMax: Int = 100

    private let invocation: ToolInvocation

    init(_ invocation: ToolInvocation) { self.invocation = invocation }

    func create() throws {
        let arguments = invocation.arguments
        guard (2...Self.membersMax + 1).contains(arguments.count), !arguments[0].contains("=")
        else {
            throw ToolError(
                "give a new directory and 1 to \(Self.membersMax) members, as in: setup init prod "
                    + "infra0=10.0.0.1 infra1=10.0.0.2 infra2=10.0.0.3")
        }
        let places = try arguments.dropFirst().map(MemberPlace.init)
        try MemberPlace.checkDistinct(places)
        let directory = try SetupDirectory.create(arguments[0], members: places)
        ToolOutput.write(
            "created \(directory.shown), with the keys of the CAs; keep it secret, and back it up\n"
                + installSteps(directory)
                + "to use etcdctl as root: . \("\(directory.path)/admin.env".shellWord)\n")
    }

    func renew() throws {
        let directory = try SetupDirectory(invocation.arguments[0])
        let teams = directory.record.teams.filter(\.hasCertificate)
        try directory.issueToMembers()
        try directory.issueToAdministrator()
        for team in teams { try directory.issue(to: team) }
        try directory.commit()
        let end = CivilDate(unixSeconds: directory.record.issued.last?.end ?? 0).text()
        ToolOutput.write(
            "the new certificates are valid until \(end); the old ones work until they expire\n"
                + installSteps(directory))
        if teams.isEmpty { return }
        ToolOutput.write(
            "give these teams ca.crt and their new .crt and .key: "
                + "\(teams.map(\.name).joined(separator: ", "))\n")
    }

    func change() async throws {
        let directory = try SetupDirectory(invocation.arguments[0])
        let endpoints = directory.record.endpoints
        let summary =
            if invocation.isOn("remove") {
                try await remove(String(invocation.arguments[1].prefix { $0 != "=" }), directory)
            } else {
                try await add(MemberPlace(invocation.arguments[1]), directory)
            }
        try directory.issueToMembers()
        try directory.commit()
        ToolOutput.write("\(summary)\n" + installSteps(directory))
        guard directory.record.endpoints != endpoints else { return }
        ToolOutput.write("the endpoints in the .env files have changed; give them to the clients\n")
    }

    private func add(_ place: MemberPlace, _ directory: SetupDirectory) async throws -> String {
        let known = directory.record.members.firstIndex { $0.place.name == place.name }
        let others = directory.record.members.map(\.place).filter { $0.name != place.name }
        if let other = others.first(where: { $0.address == place.address }) {
            throw ToolError(
                "\(place.address) is the address of \(other.name); to replace that member, use its "
                    + "name, or remove it first")
        }
        let hosts = place.hosts.joined(separator: ", ")
        if let known {
            let before = directory.record.members[known].place.hosts.joined(separator: ", ")
            directory.record.members[known].place = place
            return "\(place.name) is at \(hosts)"
                + (before == hosts ? "" : ", and was at \(before)")
        }
        let user = directory.record.newUser(SetupUser.memberPrefix + place.name)
        try await ClusterAccess.run(directory) { try await $0.makeAdministrator(user) }
        directory.record.members.append(SetupRecord.Member(place: place, user: user))
        return "\(place.name) may join the cluster at \(hosts)"
    }

    private func remove(_ name: String, _ directory: SetupDirectory) async throws -> String {
        let member = directory.record.members.first { $0.place.name == name }
        let retired = directory.record.retiredUsers(SetupUser.memberPrefix + name)
        guard member != nil || !retired.isEmpty else {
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
            try await cluster.secure()
            if let member { try await cluster.delete(member.user, role: nil) }
        }
        if let member { directory.record.retiredUsers.append(member.user) }
        directory.record.members.removeAll { $0.place.name == name }
        directory.delete(["\(name).tar"])
        return "\(name) has no user any more; the new files revoke its certificates"
    }

    private func installSteps(_ directory: SetupDirectory) -> String {
        directory.record.members.map(\.place).map { place in
            "copy \("\(directory.shown)/\(place.name).tar".shellWord) to \(place.address), and run "
                + "there: \(invocation.program) setup install \(place.name).tar\n"
        }.joined()
    }
}

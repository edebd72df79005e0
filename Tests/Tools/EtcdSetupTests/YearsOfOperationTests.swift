//  Years of random commands on a directory of `setup`, against a model of who may get in.

import EtcdTLS
import EtcdToolSupport
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing
import X509

@testable import EtcdSetup

private let day = 86_400

/// An operator, who notes every credential that has ever left the directory.
private final class Operator {
    struct Credential {
        let holder: String
        let certificate: Certificate
        let side: String
        /// The first edition of the machines' files that must refuse it.
        var lostIn: Int?
    }

    struct Password: Hashable {
        let user: String
        let text: String
    }

    let top = TemporaryDirectory()
    let cluster = ModelCluster()
    let files = PosixFileSystem()
    var random: RandomSource
    var now = 1_800_000_000
    var steps: [String] = []
    var members = ["a": 1, "b": 2, "c": 3]
    var nextHost = 4
    var teams: [String: Password] = [:]
    var deadPasswords: Set<Password> = []
    /// The users of members whose role root has revoked.
    var demoted: Set<String> = []
    var credentials: [SerialNumber: Credential] = [:]
    /// The number of the newest files, and of those on each machine.
    var edition = 0
    var installed: [String: Int] = [:]
    var oldFiles: [(name: String, edition: Int, bytes: [UInt8])] = []
    var backup: ModelCluster.Data?
    /// The quota in each edition.
    var quotas: [Int: String] = [:]
    var quota: String?

    var path: String { "\(top.path)/prod" }
    var surroundings: Surroundings {
        Surroundings(
            now: now, connect: { [cluster] _ in cluster }, makeClientKey: KeyPair.newKey,
            write: { _ in }, warn: { _ in })
    }

    init(seed: UInt64) throws {
        random = RandomSource(seed: seed)
        _ = try SetupDirectory.create(
            path, members: members.keys.sorted().map(place), in: surroundings)
        try collect()
        try installAll()
    }

    func open() throws -> SetupDirectory { try SetupDirectory(path, in: surroundings) }
    func place(_ name: String) throws -> MemberPlace {
        try MemberPlace("\(name)=10.0.0.\(members[name]!)")
    }
    func machine(_ name: String) -> String { "\(top.path)/\(name)" }
    func pick(_ names: some Collection<String>) -> String {
        names.sorted().randomElement(using: &random)!
    }

    /// Takes the files that a command has made.
    func collect() throws {
        func note(_ holder: String, _ certificate: Certificate, _ side: String = "client") -> Bool {
            guard credentials[certificate.serial] == nil else { return false }
            credentials[certificate.serial] = Credential(
                holder: holder, certificate: certificate, side: side)
            return true
        }
        for name in ["admin"] + teams.keys {
            _ = note(name, try Certificate.inFile("\(path)/\(name).crt")[0])
        }
        var made: [(String, [UInt8])] = []
        for name in members.keys.sorted() {
            let bytes = try files.readToEnd("\(path)/\(name).tar")
            if oldFiles.last(where: { $0.name == name })?.bytes == bytes { continue }
            let file = try MemberFile(bytes)
            _ = note(name, file.member.certificate) && note(name, file.peer.certificate, "peer")
            made.append((name, bytes))
        }
        if made.isEmpty { return }
        edition += 1
        quotas[edition] = quota
        oldFiles += made.map { ($0, edition, $1) }
    }

    func lose(_ holder: String) {
        for (serial, each) in credentials where each.holder == holder && each.lostIn == nil {
            credentials[serial]?.lostIn = edition + 1
        }
        if let password = teams.removeValue(forKey: holder) { deadPasswords.insert(password) }
    }

    func password(of team: String) throws -> Password? {
        let line = String(file: try files.readToEnd("\(path)/\(team).env"))
            .firstMatch(of: /\nETCDCTL_USER=(.*):(.*)/)
        return line.map { Password(user: String($0.1), text: String($0.2)) }
    }

    // MARK: Machines

    func install(_ name: String, _ bytes: [UInt8], edition: Int) throws {
        let target = try InstallTarget(directory: machine(name))
        let plan = try InstallPlan(
            MemberFile(bytes), name: name, to: target, before: target.variables(),
            isUpdate: installed[name] != nil)
        try target.createTLSDirectory()
        var changes = plan.changes
        try changes.commit()
        if steps.isEmpty { try addOwnUsers([name]) }
        installed[name] = edition
        let url = try place(name).clientURL
        cluster.machines.withLock { $0[url] = machine(name) }
    }

    func installAll(_ names: [String]? = nil) throws {
        for name in names ?? members.keys.sorted() {
            try install(name, files.readToEnd("\(path)/\(name).tar"), edition: edition)
        }
    }

    /// What members do in a cluster that is new or restored.
    func addOwnUsers(_ names: some Collection<String>) throws {
        let users = try names.map { try Certificate.inFile("\(machine($0))/tls/member.crt")[0] }
        cluster.data.withLock { data in
            for user in ["root"] + users.map(\.commonName) where data.users[user] == nil {
                data.users[user] = ModelCluster.User(password: "unknown", roles: ["root"])
            }
        }
    }

    func discard(_ name: String) throws {
        let url = try place(name).clientURL
        cluster.machines.withLock { $0[url] = nil }
        try files.rename(machine(name), to: "\(machine(name))-\(steps.count)")
        installed[name] = nil
        oldFiles.removeAll { $0.name == name }
        lose(name)
    }

    /// The end of which the members warn.
    func firstEndOfMembers() throws -> Int {
        try members.keys.map { try Certificate.inFile("\(machine($0))/tls/member.crt")[0].end }
            .min()!
    }

    // MARK: Steps

    func grant(_ team: String) async throws {
        let permissions = try TeamTask.permissions(read: [], write: ["/\(random.below(3))/"])
        try await TeamTask(team, in: open()).grant(permissions)
        // Without a password in the file, the team has that of root's choice.
        teams[team] = try password(of: team) ?? teams[team]
    }

    func step() async throws {
        let (team, member) = (pick(["pay", "web", "ops"]), pick(members.keys))
        let holder = pick(["admin", member] + teams.keys)
        let choice = random.below(14)
        steps.append("\(choice) \(team) \(member) \(holder)")
        var arriving: String?
        try await open().checkCopy(adopts: false)
        switch choice {
        case 0, 1:
            // The operator sleeps until the members warn, and renews only then.
            now = max(now, min(now + random.below(300) * day, try firstEndOfMembers() - 29 * day))
            guard try firstEndOfMembers() < now + 30 * day else { break }
            try await RenewalTask(directory: open()).renewAll()
            try collect()
            try installAll()
        case 2:
            let before = teams[team]
            try await grant(team)
            #expect(before == nil || teams[team] == before, "a password has changed")
        case 3 where teams[team] != nil:
            try await TeamTask(team, in: open()).remove()
            lose(team)
        case 4: try await RenewalTask(directory: open()).renew(holder, isLost: false)
        case 5:
            let isTeam = teams[holder] != nil
            try await RenewalTask(directory: open()).renew(holder, isLost: true)
            lose(holder)
            if isTeam { teams[holder] = try password(of: holder) }
            if holder == member { arriving = member }
        case 6:
            try discard(member)
            if random.oneIn(2) { members[member] = exchange(&nextHost, with: nextHost + 1) }
            try await MemberTasks(open()).add(place(member))
            arriving = member
        case 7 where members.count > 3:
            try discard(member)
            members[member] = nil
            try await MemberTasks(open()).remove(member)
        case 7:
            let name = pick(Set(["a", "b", "c", "d"]).subtracting(members.keys))
            members[name] = exchange(&nextHost, with: nextHost + 1)
            try await MemberTasks(open()).add(place(name))
            arriving = name
        case 8 where teams[team] != nil: try await changePassword(of: team)
        case 9: try await restoreOrBackUp()
        case 10: try revokeByHand()
        case 11:
            let old = oldFiles.filter { $0.name == member }.randomElement(using: &random)!
            let isOlder = old.edition < installed[member]!
            #expect(((try? install(member, old.bytes, edition: old.edition)) == nil) == isOlder)
        case 12:
            quota = random.oneIn(3) ? nil : String(1_000_000_000 + steps.count)
            let line = quota.map { "ETCD_QUOTA_BACKEND_BYTES=\($0)\n" } ?? ""
            try files.write(Array(line.utf8), to: "\(path)/cluster.conf")
            let directory = try open()
            try MachineFiles(directory: directory).make(await directory.readings())
        default:
            let user = try open().record.members.first { $0.place.name == member }!.user
            cluster.data.withLock { $0.users[user]?.roles = [] }
            demoted.insert(user)
        }
        try collect()
        try installAll(members.keys.sorted().filter { $0 == arriving || random.oneIn(2) })
    }

    private func changePassword(of team: String) async throws {
        let old = teams[team]!
        let new = Password(user: old.user, text: "root's \(steps.count)")
        let file = try files.readToEnd("\(path)/\(team).env")
        cluster.data.withLock { $0.users[new.user]?.password = new.text }
        teams[team] = new
        // `setup` can tell a password of its own from a new one, but not two of root's.
        if try password(of: team) == old { deadPasswords.insert(old) }
        try await grant(team)
        // An old copy of the team's file comes back.
        try files.write(file, to: "\(path)/\(team).env")
        try await grant(team)
        #expect(teams[team] == new)
    }

    private func restoreOrBackUp() async throws {
        guard let backup, random.oneIn(2) else {
            return backup = cluster.data.withLock { $0 }
        }
        // A backup cannot know what root did later.
        demoted = []
        cluster.data.withLock { $0 = backup }
        try addOwnUsers(members.keys)
        try checkMachines()
        for team in Set(teams.keys).union(["pay"]).sorted() {
            try await grant(team)
            guard try password(of: team) == nil else { continue }
            let user = teams[team]!.user
            teams[team] = Password(
                user: user, text: cluster.data.withLock { $0.users[user]!.password })
        }
    }

    /// Revokes a certificate that the directory does not know, in the lists of all machines.
    private func revokeByHand() throws {
        let authority = try open().authority
        let stray = try authority.issue(to: "root", validity: now - day...now + 900 * day)
        let serial = stray.certificate.serial
        credentials[serial] = Credential(
            holder: "stray", certificate: stray.certificate, side: "client", lostIn: 0)
        for name in members.keys {
            let serials = try ModelCluster.revoked("client", on: machine(name)).sorted() + [serial]
            let list = try authority.revocationList(of: serials, number: 1, validity: now...now + 1)
            try files.write(list, to: "\(machine(name))/tls/client.crl")
        }
    }

    // MARK: Checks

    var context: Comment { "after \(steps.suffix(8))" }

    func checkMachines() throws {
        for (name, edition) in installed {
            let lists = try ["client", "peer"].map {
                try ModelCluster.revoked($0, on: machine(name))
            }
            for (serial, each) in credentials {
                let isListed = lists[each.side == "peer" ? 1 : 0].contains(serial)
                guard let lostIn = each.lostIn else {
                    try #require(!isListed, context)
                    continue
                }
                try #require(isListed || edition < lostIn || each.certificate.end < now, context)
            }
            let variables = try InstallTarget(directory: machine(name)).variables()
            try #require(variables["ETCD_QUOTA_BACKEND_BYTES"] == quotas[edition], context)
            try #require(variables["ETCD_REQUIRE_AUTH"] == "true", context)
        }
    }

    func check() throws {
        try checkMachines()
        let users = cluster.data.withLock { $0.users }
        for each in credentials.values where each.side == "client" {
            let user = each.certificate.commonName
            if each.lostIn != nil {
                // Only root keeps its name.
                try #require(user == "root" || users[user] == nil, context)
            } else {
                let role = teams[each.holder] == nil ? "root" : each.holder
                try #require(users[user] != nil, context)
                try #require(!demoted.contains(user) || users[user]?.roles == [], context)
                try #require(role == "root" || users[user]?.roles == [role], context)
            }
        }
        for each in teams.values { try #require(users[each.user]?.password == each.text, context) }
        for each in deadPasswords { try #require(users[each.user]?.password != each.text, context) }
        for name in ["admin"] + teams.keys {
            let end = try Certificate.inFile("\(path)/\(name).crt")[0].end
            try #require(try firstEndOfMembers() <= end && now < end, context)
        }
    }
}

@Suite("Years of operation", .oneAtATime)
struct YearsOfOperationTests {
    @Test(
        "only current credentials work, and the members warn before the first ends",
        arguments: [1])
    func years(seed: Int) async throws {
        let person = try Operator(seed: UInt64(seed))
        let start = person.now
        while person.now < start + 3 * 365 * day {
            try await person.step()
            try person.check()
        }
        #expect(person.credentials.values.contains { $0.lostIn != nil })
    }
}

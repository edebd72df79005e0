//  The directory of `setup init`: the CAs, the record, and the files for machines and clients.

import EtcdConfig
import EtcdTLS
import EtcdToolSupport
import EtcdTools
import RuntimeCore
import RuntimePosix
import X509

/// A directory that this process has locked. Changes reach the disk only with `commit`.
final class SetupDirectory {
    static let recordName: String = "setup.json"
    /// Exists until `init` has written all files, so none of them can be in use.
    private static let unfinishedName: String = "unfinished"
    private static let lifetime: Int = 365 * KeyPair.daySeconds
    private static let authorityLifetime: Int = 10 * lifetime

    /// The path as the user has given it.
    let shown: String
    let path: String
    var record: SetupRecord
    private(set) var authority: KeyPair
    private(set) var peerAuthority: KeyPair
    let surroundings: Surroundings
    /// The passwords that the operator has written into `.env` files, by the users. They stay
    /// there, but enter the record only when the cluster has accepted them.
    var editedPasswords: [String: String] = [:]
    /// The configuration that a new member gets; `nil` unless `cluster.conf` was read.
    private(set) var memberConfig: ServerConfig?
    private let lock: DirectoryLock
    private var changes: FileSet = FileSet()

    var now: Int { surroundings.now }
    var settingsPath: String { "\(shown)/\(ClusterSettings.fileName)" }

    /// Opens the directory of an existing cluster.
    ///
    /// - Parameter needsSettings: false if a mistake in `cluster.conf` must not stop the command.
    init(
        _ given: String, in surroundings: Surroundings = Surroundings(), needsSettings: Bool = true
    ) throws {
        self.surroundings = surroundings
        let files = PosixFileSystem()
        guard try files.info("\(given)/\(Self.recordName)") != nil,
            try files.info("\(given)/\(Self.unfinishedName)") == nil
        else { throw ToolError("\(given) is not a directory that setup init has made") }
        let path = try Self.absolute(given)
        func pair(_ name: String) throws -> KeyPair {
            try KeyPair(
                certificate: files.readToEnd("\(path)/\(name).crt"),
                key: files.readToEnd("\(path)/\(name).key"), name: "\(given)/\(name)")
        }
        shown = given
        self.path = path
        lock = try Self.claim(path)
        record = try SetupRecord(
            files.readToEnd("\(path)/\(Self.recordName)"), path: "\(given)/\(Self.recordName)")
        authority = try pair("ca")
        peerAuthority = try pair("peer-ca")
        for team in record.teams {
            let edited = ClientVariables.editedPassword(
                in: try content(of: "\(team.name).env"), user: team.user, known: team.password)
            // An old copy of the file has a password that root has replaced.
            guard let edited, team.formerPasswords?.contains(edited) != true else { continue }
            editedPasswords[team.user] = edited
        }
        do {
            try readSettings()
        } catch  where !needsSettings {
            surroundings.warn(
                "using the last valid settings, because \(ToolError(any: error).message)")
        }
    }

    /// Takes the settings of `cluster.conf`. `commit` writes a missing file again.
    private func readSettings() throws {
        if !has(ClusterSettings.fileName), !record.settings.values.isEmpty {
            surroundings.warn("\(settingsPath) is missing, so its last settings stay")
        }
        let settings =
            has(ClusterSettings.fileName)
            ? try ClusterSettings(content(of: ClusterSettings.fileName), path: settingsPath)
            : record.settings
        memberConfig = try settings.config(
            of: configuration(of: record.members[0].place), path: settingsPath)
        record.settings = settings
    }

    /// Claims a new or empty directory, and creates the CAs in memory.
    private init(creating given: String, in surroundings: Surroundings) throws {
        self.surroundings = surroundings
        let now = surroundings.now
        let files = PosixFileSystem()
        _ = try Self.absolute(given)
        try files.createDirectory(given, permissions: 0o700)
        shown = given
        path = try Self.absolute(given)
        guard ClientVariables.isPortable(path) else {
            throw ToolError("\(path) \(ClientVariables.portabilityRule); name another directory")
        }
        lock = try Self.claim(path)
        let names = try files.list(path).filter {
            ![DirectoryLock.fileName, "lost+found"].contains($0)
                && !$0.hasSuffix(FileSet.temporarySuffix)
        }
        let marker = "\(path)/\(Self.unfinishedName)"
        guard names.isEmpty || (try? files.readToEnd(marker)) == Self.unfinishedText else {
            throw ToolError(
                names.contains(Self.recordName)
                    ? "\(given) has the CAs of a cluster already, and nothing was changed; to add "
                        + "a member or correct an address, use setup member"
                    : "\(given) is not empty; name a new directory")
        }
        record = SetupRecord(token: RandomText.make())
        let validity = now - KeyPair.leadSeconds...now + Self.authorityLifetime
        let id = record.token.prefix(8)
        authority = try KeyPair(authority: "etcd-ca-\(id)", validity: validity)
        peerAuthority = try KeyPair(authority: "etcd-peer-ca-\(id)", validity: validity)
    }

    private static let unfinishedText: [UInt8] = Array("Run etcd-swift setup init again.\n".utf8)

    /// Creates the directory with all files of a new cluster.
    static func create(
        _ given: String, members: [MemberPlace], in surroundings: Surroundings = Surroundings()
    ) throws -> SetupDirectory {
        let directory = try SetupDirectory(creating: given, in: surroundings)
        let marker = "\(directory.path)/\(unfinishedName)"
        directory.changes.add(marker, unfinishedText)
        // These are from an interrupted run, which had other CAs.
        directory.delete(try PosixFileSystem().list(directory.path).filter { $0.hasSuffix(".tar") })
        try directory.changes.commit()
        directory.record.members = members.map {
            SetupRecord.Member(place: $0, user: SetupUser.memberPrefix + $0.name)
        }
        try directory.add(directory.authority, as: "ca")
        try directory.add(directory.peerAuthority, as: "peer-ca")
        try directory.issueToAdministrator()
        try directory.issueToMembers()
        try directory.commit()
        directory.changes.delete(marker)
        try directory.changes.commit()
        return directory
    }

    /// Returns the absolute path, which the `.env` files and the settings name.
    static func absolute(_ given: String) throws(ToolError) -> String {
        let path = PosixFileSystem().resolved(given) ?? given
        guard !path.isEmpty, path.printable == path else {
            throw ToolError("the directory \"\(path)\" has no name, or a control character")
        }
        return path
    }

    private static func claim(_ path: String) throws(ToolError) -> DirectoryLock {
        guard let lock = try? DirectoryLock(path) else {
            throw ToolError("another setup command is using \(path); try again when it has ended")
        }
        return lock
    }

    // MARK: Certificates

    private func configuration(of place: MemberPlace) -> MemberConfiguration {
        MemberConfiguration(own: place, members: record.members.map(\.place), token: record.token)
    }

    /// Makes a new file for each machine, with the current members, settings and revocations.
    ///
    /// Its certificates end with the first one of a client, so that the members warn of that date
    /// even if the client is rarely used.
    func issueToMembers() throws {
        let full = try validity()
        let ends = record.clientCertificates.map(\.end).filter { $0 > now + KeyPair.daySeconds }
        let validity = full.lowerBound...min(ends.min() ?? .max, full.upperBound)
        record.generation = max(now, record.generation + 1)
        let edition = MemberFile.Edition(generation: record.generation, settings: record.settings)
        func list(of signer: KeyPair, _ serials: [SerialNumber]) throws -> [UInt8] {
            try signer.revocationList(of: serials, number: edition.generation, validity: full)
        }
        let revoked = try (
            list(of: authority, record.revoked.clients),
            list(of: peerAuthority, record.revoked.peers)
        )
        for member in record.members {
            let place = member.place
            let hosts =
                place.hosts
                + ["127.0.0.1", "::1", "localhost"].filter { !place.hosts.contains($0) }
            let file = MemberFile(
                settings: configuration(of: place), edition: edition,
                authority: authority.certificate, peerAuthority: peerAuthority.certificate,
                member: try authority.issue(to: member.user, hosts: hosts, validity: validity),
                peer: try peerAuthority.issue(to: place.name, hosts: hosts, validity: validity),
                revoked: revoked)
            note(file.member, .member, place.name, user: member.user)
            note(file.peer, .peer, place.name, user: member.user)
            changes.add("\(path)/\(place.name).tar", try file.bytes())
        }
    }

    func issueToAdministrator() throws { try issue(.admin, "admin", user: "root") }

    func issue(to team: SetupRecord.Team) throws { try issue(.team, team.name, user: team.user) }

    private func issue(_ kind: SetupRecord.Issued.Kind, _ holder: String, user: String) throws {
        let validity = try validity()
        let pair = try authority.issue(
            to: user, key: surroundings.makeClientKey(), validity: validity)
        note(pair, kind, holder, user: user)
        try add(pair, as: holder)
    }

    /// Returns the validity of a new certificate.
    ///
    /// A CA that would expire within a year after it gets a new certificate for the same key.
    private func validity() throws -> ClosedRange<Int> {
        guard now >= authority.certificate.start else {
            throw ToolError(
                "the clock of this machine shows \(CivilDate(unixSeconds: now).text()), which is "
                    + "before the creation of the CA; correct the clock")
        }
        let end = now + Self.lifetime
        if min(authority.certificate.end, peerAuthority.certificate.end) < end + Self.lifetime {
            let span = authority.certificate.start...end + Self.authorityLifetime
            authority = try KeyPair(authority: "", extending: authority, validity: span)
            peerAuthority = try KeyPair(authority: "", extending: peerAuthority, validity: span)
            changes.add("\(path)/ca.crt", try authority.certificate.pem(), mode: 0o644)
            changes.add("\(path)/peer-ca.crt", try peerAuthority.certificate.pem(), mode: 0o644)
        }
        return now - KeyPair.leadSeconds...end
    }

    private func note(
        _ pair: KeyPair, _ kind: SetupRecord.Issued.Kind, _ holder: String, user: String
    ) {
        record.issued.append(
            SetupRecord.Issued(
                kind: kind, holder: holder, user: user, serial: pair.certificate.serial,
                end: pair.certificate.end))
    }

    private func add(_ pair: KeyPair, as name: String) throws {
        changes.add("\(path)/\(name).key", try pair.keyPEM())
        changes.add("\(path)/\(name).crt", try pair.certificate.pem(), mode: 0o644)
    }

    // MARK: Files

    func has(_ name: String) -> Bool { (try? PosixFileSystem().info("\(path)/\(name)")) != nil }

    /// Returns no bytes for a file that is missing.
    private func content(of name: String) throws -> [UInt8] {
        has(name) ? try PosixFileSystem().readToEnd("\(path)/\(name)") : []
    }

    func delete(_ names: [String]) { for name in names { changes.delete("\(path)/\(name)") } }

    /// Writes the record, the new files, and the `.env` files with the current endpoints.
    func commit() throws {
        addVariables(of: "admin", user: nil)
        for team in record.teams where team.hasCertificate {
            let password = editedPasswords[team.user] ?? team.password
            addVariables(of: team.name, user: password.map { "\(team.user):\($0)" })
        }
        if !has(ClusterSettings.fileName) {
            changes.add(
                "\(path)/\(ClusterSettings.fileName)",
                try record.settings.bytes(after: ClusterSettings.template))
        }
        changes.add("\(path)/\(Self.recordName)", try record.bytes())
        try changes.commit(owner: FileSet.Owner(heirOf: path))
    }

    private func addVariables(of holder: String, user: String?) {
        let text = ClientVariables.text(
            endpoints: record.endpoints, directory: path, holder: holder, user: user)
        changes.add("\(path)/\(holder).env", Array(text.utf8))
    }
}

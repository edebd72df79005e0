//  The files that `setup install` writes, given those that the machine has.

import EtcdConfig
import EtcdTLS
import EtcdToolSupport
import RuntimeCore
import RuntimePosix
import X509

struct InstallPlan {
    private(set) var changes: FileSet = FileSet()
    /// The settings that the member must have afterwards; `nil` for one that it must lack.
    private(set) var written: [String: String?] = [:]

    private let file: MemberFile
    private let target: InstallTarget
    private let before: [String: String]
    private let files: PosixFileSystem = PosixFileSystem()

    /// - Parameters:
    ///   - before: the variables of the member.
    ///   - isUpdate: whether the machine has this member already.
    ///   - name: of the archive, for errors.
    init(
        _ file: MemberFile, name: String, to target: InstallTarget, before: [String: String],
        isUpdate: Bool
    ) throws {
        self.file = file
        self.target = target
        self.before = before
        let recordPath = "\(target.paths.tls)/\(MemberFile.Edition.fileName)"
        let installed = try MemberFile.Edition(content(of: recordPath) ?? [], path: recordPath)
        if isUpdate, installed.generation > file.edition.generation {
            throw ToolError("\(name) is older than the file that is installed; copy it again")
        }
        try addTLSFiles(isUpdate: isUpdate)
        try addSettings(replacing: installed.settings, isUpdate: isUpdate)
        changes.add(recordPath, try file.edition.bytes(), mode: 0o640, owner: target.publicOwner)
    }

    /// The settings that a running member takes only at its next start.
    var changedSettings: [String] {
        written.filter { before[$0] != $1 && $0 != "ETCD_INITIAL_CLUSTER" }
            .map { $1 == nil ? "\($0) (deleted)" : $0 }.sorted()
    }

    private func content(of path: String) throws -> [UInt8]? {
        try files.info(path) == nil ? nil : files.readToEnd(path)
    }

    private mutating func addSettings(replacing earlier: ClusterSettings, isUpdate: Bool) throws {
        var document = try target.document()
        // A value that the operator has changed on this machine is not from the directory any more.
        let dropped = earlier.values.filter { document.values[$0] == $1 }.keys
        for key in dropped { written[key] = .some(nil) }
        var assignments = file.settings.assignments(in: target.paths).filter { setting in
            switch setting.occasion {
            case .always, .untilRestart: true
            case .withoutJoin: !isUpdate || before["ETCD_JOIN"] == nil
            case .firstInstallation: !isUpdate
            case .ifMissing: before[setting.key] == nil
            case .asDefault:
                !isUpdate && before[setting.key] == nil || dropped.contains(setting.key)
            }
        }.map { (key: $0.key, value: $0.value) }
        assignments += file.edition.settings.values.sorted { $0.key < $1.key }
        for (key, value) in assignments {
            try document.set(key, to: value)
            written[key] = value
        }
        for case (let key, nil) in written { try document.remove(key) }
        changes.add(
            files.resolved(target.settingsFile) ?? target.settingsFile, document.bytes, mode: 0o640,
            owner: target.publicOwner)
    }

    private mutating func addTLSFiles(isUpdate: Bool) throws {
        let contents = try file.tlsFiles()
        for name in MemberFile.tlsNames {
            let path = "\(target.paths.tls)/\(name)"
            var content = contents[name] ?? []
            if name.hasSuffix(".key") {
                changes.add(path, content, owner: target.owner)
                continue
            }
            if name.hasSuffix(".crl") { content = try revocationList(content, at: path) }
            // The operator may have added CAs, which clients depend on.
            let keys = [file.authority.publicKey, file.peerAuthority.publicKey]
            let present = isUpdate && name.hasSuffix("ca.crt") ? try Certificate.inFile(path) : []
            for other in present where !keys.contains(other.publicKey) {
                content += try other.pem()
            }
            changes.add(path, content, mode: 0o640, owner: target.publicOwner)
        }
        try checkOwnList()
    }

    private func revokedSerials(at path: String) throws -> Set<SerialNumber> {
        do {
            return try content(of: path).map { try RevocationList($0, path: path).serials } ?? []
        } catch let error as TLSError {
            throw ToolError("\(error); correct it, or delete it if it revokes nothing of yours")
        }
    }

    /// Returns the new list, with all entries of the installed one.
    ///
    /// etcd reads only one list from a file, and members check no signature of a list. So the
    /// member itself signs one that has further entries.
    private func revocationList(_ new: [UInt8], at path: String) throws -> [UInt8] {
        let (own, installed) = try (RevocationList(new).serials, revokedSerials(at: path))
        if installed.isSubset(of: own) { return new }
        let certificate = file.member.certificate
        return try file.member.revocationList(
            of: own.union(installed).sorted(), number: file.edition.generation,
            validity: certificate.start...certificate.end)
    }

    /// Throws if the member reads another list for clients, which lacks entries of the archive.
    private func checkOwnList() throws {
        let path = "\(target.paths.tls)/client.crl"
        guard let given = before["ETCD_CLIENT_CRL_FILE"].map(target.resolve),
            files.resolved(given) ?? given != files.resolved(path) ?? path,
            try !RevocationList(file.revoked.clients).serials.isSubset(
                of: revokedSerials(at: given))
        else { return }
        throw ToolError(
            "the member's ETCD_CLIENT_CRL_FILE lacks certificates that setup has revoked. Copy "
                + "\(given) to \(path), whose entries install keeps, delete that setting, and run "
                + "this command again")
    }
}

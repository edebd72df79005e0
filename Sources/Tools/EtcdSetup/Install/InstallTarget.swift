//  Where `setup install` puts the files of a member, and who gets them.

import EtcdConfig
import EtcdToolSupport
import EtcdTools
import Glibc
import RuntimeCore
import RuntimePosix

struct InstallTarget {
    let settingsFile: String
    let paths: MemberConfiguration.Paths
    /// `nil` with `--to`.
    let service: ServiceUnit?
    /// The user of the member; `nil` if this process is not root.
    let owner: FileSet.Owner?

    /// The files of the systemd service.
    init() throws(ToolError) {
        let alternative = "to write only the files, as for a container, add --to DIR"
        guard geteuid() == 0 else { throw ToolError("run this command as root; \(alternative)") }
        let (services, isMigrating) = InstalledService.all()
        if isMigrating {
            throw ToolError("this machine's member comes from etcd, and keeps its own certificates")
        }
        guard let service = services.first, service.files.contains(MemberSettings.packagedFile),
            let user = Ownership(user: service.user ?? "root")
        else {
            throw ToolError(
                "systemd has no service etcd-swift that reads \(MemberSettings.packagedFile), so "
                    + "install the package first; \(alternative)")
        }
        settingsFile = MemberSettings.packagedFile
        paths = .packaged
        self.service = service
        owner = FileSet.Owner(user: user.user, group: user.group)
    }

    /// The files in a directory, which this creates. They get its owner.
    init(directory given: String) throws {
        let files = PosixFileSystem()
        _ = try SetupDirectory.absolute(given)
        try files.createDirectory(given, permissions: 0o700)
        let path = try SetupDirectory.absolute(given)
        guard try files.info("\(path)/\(SetupDirectory.recordName)") == nil else {
            throw ToolError(
                "\(given) has the keys of the CAs, which no member may get; name another directory")
        }
        settingsFile = "\(path)/\(MemberFile.settingsName)"
        paths = MemberConfiguration.Paths(tls: "\(path)/tls", data: "\(path)/data")
        service = nil
        owner = FileSet.Owner(heirOf: path)
    }

    /// The owner of the files that are no keys. The user of a service may not change them.
    var publicOwner: FileSet.Owner? {
        service == nil ? owner : owner.map { FileSet.Owner(user: 0, group: $0.group) }
    }

    /// Returns the absolute path that the member means by `path`.
    func resolve(_ path: String) -> String { service?.resolve(path) ?? path }

    func createTLSDirectory() throws {
        let files = PosixFileSystem()
        try files.createDirectory(parentPath(of: paths.tls), permissions: 0o755)
        try files.createDirectory(paths.tls, permissions: 0o700)
        guard let owner = publicOwner else { return }
        guard lchown(paths.tls, owner.user, owner.group) == 0,
            service == nil || chmod(paths.tls, 0o750) == 0
        else { throw FileSet.failure("set the owner of", paths.tls) }
    }

    /// Returns the variables with which the member would start now.
    func variables() throws -> [String: String] {
        if let service {
            return try service.variables(readFile: { try PosixFileSystem().readToEnd($0) })
        }
        return try document().values
    }

    /// Reads the configuration file, which may be missing.
    func document() throws -> KeyValueDocument {
        let files = PosixFileSystem()
        let content = try files.info(settingsFile) == nil ? [] : files.readToEnd(settingsFile)
        do {
            return try KeyValueDocument(content)
        } catch {
            throw ToolError("\(settingsFile): \(error)")
        }
    }
}

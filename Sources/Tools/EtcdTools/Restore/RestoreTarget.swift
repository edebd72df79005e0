//  The directories into which a restore writes, and the data that is already there.

import EtcdDataDirectory
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The changes that one restore makes to a member's directories. Call `prepare`, write and verify
/// `download`, and then call `install`; so a bad backup never displaces existing data. After an
/// error, call `rollBack`.
final class RestoreTarget {
    /// What a restore does about existing files.
    enum Policy {
        /// As in etcd, the data directory must be empty, and the WAL directory must not exist.
        case needsEmptyDirectory
        /// There may be other files, such as `lost+found`, but no data of a member.
        case needsNoMember
        case movesAside
    }

    let directory: DataDirectory
    /// The directories to which existing data was moved.
    private(set) var asides: [String] = []
    let policy: Policy
    private let owner: Ownership?
    private let files = PosixFileSystem()
    private var lock: DirectoryLock?
    /// The steps that undo the changes so far, oldest first.
    private var undoSteps: [() throws -> Void] = []

    /// - Parameter owner: the new owner of the data directory; `nil` keeps its owner.
    init(_ directory: DataDirectory, policy: Policy = .needsEmptyDirectory, owner: Ownership? = nil)
    {
        self.directory = directory
        self.policy = policy
        self.owner = owner
    }

    /// The place of the new database until `install`.
    var download: String { directory.restoreDownload }

    /// Checks that the restore may use the directories, and creates the data directory.
    func prepare() throws {
        if policy == .needsEmptyDirectory {
            let names = try? files.list(directory.root).filter { $0 != DirectoryLock.fileName }
            if (try? files.info(directory.root)) != nil, names?.isEmpty != true {
                throw ToolError("data-dir \"\(directory.root)\" not empty or could not be read")
            }
            if try files.info(directory.wal) != nil {
                throw ToolError("wal-dir \"\(directory.wal)\" exists")
            }
            try create(directory.root)
        } else {
            try create(directory.root)
            try checkUnused()
            // An interrupted restore may have left this file. If it is a link, it must not be
            // followed.
            try files.removeTree(download)
        }
        undoSteps.append { [files, download] in try files.removeTree(download) }
    }

    /// Moves existing data aside, and makes `download` the member's database.
    func install() throws {
        precondition(!undoSteps.isEmpty, "`prepare` comes first")
        // A member may have started during the download.
        if policy != .needsEmptyDirectory { try checkUnused() }
        if policy == .movesAside {
            let time = CivilDate(SystemClock().now().wall).text(decimals: 3).filter {
                !"-:".contains($0)
            }
            try moveAside(
                files.list(directory.root).filter { $0 == "member" }, in: directory.root, at: time)
            try moveAside(Self.segments(in: directory.wal), in: directory.wal, at: time)
        }
        guard try !hasData() else {
            throw ToolError("\(directory.member) has appeared during the restore")
        }
        try create(directory.snapshots)
        try create(directory.wal)
        undoSteps.append { [files, directory] in
            for name in try Self.segments(in: directory.wal) {
                try files.remove("\(directory.wal)/\(name)")
            }
            try files.removeTree(directory.member)
        }
        try files.rename(download, to: directory.database)
    }

    /// Gives the restored files to the member's user.
    func setOwner() throws {
        try owner?.assign(files.resolved(directory.root) ?? directory.root)
        try Ownership.restore(directory)
    }

    /// Deletes what this restore has created, and moves the earlier data back. Ignores errors.
    func rollBack() {
        while let step = undoSteps.popLast() { try? step() }
    }

    /// Throws if a member or another restore uses the data directory, or if its data must stay.
    private func checkUnused() throws {
        lock = try directory.claim(held: lock)
        if policy == .needsNoMember, try hasData() {
            throw ToolError(
                "the member in \(directory.root) has data; to keep it in a subdirectory and "
                    + "restore the backup in its place, add --move-aside")
        }
    }

    private func hasData() throws -> Bool {
        try files.info(directory.member) != nil || !Self.segments(in: directory.wal).isEmpty
    }

    private static func segments(in wal: String) throws -> [String] {
        try PosixFileSystem().info(wal) == nil
            ? [] : PosixFileSystem().list(wal).filter { $0.hasSuffix(".wal") }
    }

    /// Moves files into a new subdirectory. `folder` itself stays, because it may be a mount point.
    private func moveAside(_ names: [String], in folder: String, at time: String) throws {
        if names.isEmpty { return }
        let aside = "\(folder)/\(DataDirectory.beforeRestorePrefix)\(time)"
        try create(aside)
        asides.append(aside)
        for name in names {
            try files.rename("\(folder)/\(name)", to: "\(aside)/\(name)")
            undoSteps.append { [files] in
                try files.rename("\(aside)/\(name)", to: "\(folder)/\(name)")
            }
        }
        try files.syncDirectory(aside)
        try files.syncDirectory(folder)
    }

    /// Creates a directory with its missing ancestors, which the member must be able to enter, too.
    private func create(_ path: String) throws {
        if try files.info(path) != nil { return }
        try create(parentPath(of: path))
        try files.createDirectory(path, permissions: 0o700)
        undoSteps.append { [files] in try files.remove(path) }
        try owner?.assign(path)
    }
}

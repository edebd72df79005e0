//  The step that loses the least data when files of a member are corrupted or missing. A startup,
//  `check`, `recover` and `diagnose` all name this step (StorageEngine.md, "What an error
//  advises").

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Raft
package import RuntimeCore

/// The next step for an operator whose member has corrupted or missing files. If the text has shell
/// commands, they are at its end, after "run: ".
package struct Remedy: Sendable, CustomStringConvertible {
    /// Whether the member starts with its files as they are.
    package private(set) var canStart = false
    package private(set) var description = ""
    /// Another way, with its commands, for when `description` does not fit; `nil` if there is none.
    /// Only `check` prints it, so that a message has one next step.
    package private(set) var alternative: String?
    private let directory: DataDirectory
    private static let section = Situation.corrupted.section

    init(_ directory: DataDirectory, description: String) {
        self.directory = directory
        self.description = description
    }

    /// Creates the step for files that were not found, which is to correct the paths.
    ///
    /// - Parameter ifLost: the step if the paths are right; `nil` if there is nothing to repair.
    package init(findingFilesOf directory: DataDirectory, ifLost: Remedy?) {
        self.directory = directory
        description =
            "Mount all volumes of the member, and repeat this command with its --data-dir, and "
            + "its --wal-dir if it has one"
        alternative = ifLost.map { remedy in
            "Do this only if the paths are right, and the files are lost. \(remedy)"
                + (remedy.alternative.map { ". \($0)" } ?? "")
        }
    }

    /// Chooses the step by reading all files of the data directory. Changes none.
    ///
    /// - Parameter isDatabaseCorrupted: true if the caller already knows that the database is
    ///   corrupted.
    package init(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        isDatabaseCorrupted: Bool = false
    ) {
        self.directory = directory
        // The running member may have recorded corruption that reading the files now does not show.
        let recorded = RepairFiles(directory, in: fileSystem).record.corruption?.part
        let isDatabaseCorrupted = isDatabaseCorrupted || recorded == .database
        var database: StoredDatabase?
        var isIntact = false
        if let backend = try? Backend.openReadOnly(directory.database, in: fileSystem) {
            database = StoredDatabase(backend)
            isIntact = !isDatabaseCorrupted && backend.check().isEmpty
            backend.close()
        }
        if recorded == nil, isIntact || database == nil && !isDatabaseCorrupted,
            let plan = try? StartPlan(directory, in: fileSystem),
            plan.snapshot.map({ (try? V2State().restore($0).get()) != nil }) ?? true
        {
            canStart = true
            description = "Start the member. It does not need these files, so nothing is lost"
        } else if recorded != .log, let whole = StartPlan.wholeWAL(of: directory, in: fileSystem),
            database?.isAhead(of: whole.entries) != true
        {
            let aside = whole.hasSnapshots ? directory.snapshots : directory.database
            description =
                "The WAL has every entry since the bootstrap, so the member can rebuild its "
                + "database, and loses no "
                + "write\(isIntact ? " if this is the right WAL" : ""). Before you start it "
                + "again, run: mv \(quoted(aside)) "
                + quoted(Self.unused("\(aside).damaged", in: fileSystem))
        } else if isIntact, database?.cluster.members.count != 1,
            StartPlan.hasShortWAL(directory, in: fileSystem)
        {
            description =
                "Start the member: it catches up if the other members have a quorum, or if all of "
                + "them run. Its log may ask you to move the leader first. If it cannot catch up, "
                + "see \(Self.section)"
            alternative =
                "Without a quorum, the member can continue from its database, in the same "
                + "cluster. That keeps the writes in the database, and loses later ones. On each "
                + "such member, run: \(Self.continuation(of: directory))"
        } else {
            let log =
                isIntact ? database.map { ReadableWAL(directory, for: $0, in: fileSystem) } : nil
            adviseRestore(of: database, with: log, in: fileSystem)
        }
    }

    /// Sets the advice for files that only a replacement of the member or a restore can repair.
    ///
    /// - Parameter log: the readable part of the WAL; `nil` if the database cannot be used, so that
    ///   a backup is needed.
    private mutating func adviseRestore(
        of database: StoredDatabase?, with log: ReadableWAL?,
        in fileSystem: any FileSystem & Sendable
    ) {
        let (local, isAlone, hasPeers) = membership(database, in: fileSystem)
        let root = String(directory.root.reversed().drop { $0 == "/" }.reversed())
        let aside = DataDirectory(
            root: Self.unused("\(root).damaged", in: fileSystem), walDirectory: "")
        let usual = DataDirectory(root: directory.root, walDirectory: "").wal
        // If the operator repeats the commands, this one fails before any file is moved.
        var commands = ["mkdir \(quoted(aside.root))"]
        // The directory of a WAL may be a mount point, which `mv` cannot move. So it stays, and the
        // restore accepts it only with `--move-aside`.
        let keepsWALDirectory =
            (try? fileSystem.info(usual)) == nil
            && (try? Bootstrap.hasWAL(directory, in: fileSystem)) == true
        let (from, to) = (quoted(directory.wal), quoted(usual))
        if keepsWALDirectory {
            commands += ["mkdir \(to)", "mv \(from)/* \(to)"]
        } else if directory.wal != usual, (try? fileSystem.info(directory.wal)) != nil {
            commands.append("mv \(from) \(to)")
        }
        commands.append("mv \(quoted(root))/* \(quoted(aside.root))")
        let step: String
        if let log {
            step =
                "restore this member's database with the readable part of its WAL: \(log.outcome)"
                + (log.corruption == nil ? "" : ". Only a backup with a higher index loses less")
        } else {
            step =
                "restore BACKUP, the newest backup made since the cluster's last restore: that "
                + "loses the later writes if the WAL no longer has them. Without such a backup, "
                + "see \(Self.section)"
            let path = quoted(aside.database)
            commands.append(
                (try? fileSystem.info(directory.database)) == nil
                    ? "mkdir -p \(quoted(aside.snapshots))" : "mv \(path) \(path).damaged")
            commands.append("cp BACKUP \(path)")
        }
        let name = local.flatMap { $0.name.isEmpty ? nil : $0.name } ?? "NAME"
        let urls = local?.peerURLs ?? ["PEER_URL"]
        var words = ["etcd-swift", "snapshot", "restore", aside.database, "--skip-hash-check"]
        words += ["--data-dir", root, "--name", name]
        if directory.wal != usual { words += ["--wal-dir", directory.wal] }
        if keepsWALDirectory { words.append("--move-aside") }
        words += ["--initial-advertise-peer-urls", urls.joined(separator: ",")]
        words += ["--initial-cluster", urls.map { "\(name)=\($0)" }.joined(separator: ",")]
        commands.append(words.map(quoted).joined(separator: " "))
        let restore = "\(step). To restore, run: \(commands.joined(separator: " && "))"
        if hasPeers {
            description =
                "Replace this member if it does not repair itself at startup. That loses nothing "
                + "if the other members have a quorum. Without a quorum, keep its files, and see "
                + Self.section
            alternative = "If no member has intact files, \(restore)"
        } else if isAlone {
            description = "This is the only member, so \(restore)"
            guard StartPlan.hasShortWAL(directory, in: fileSystem) else { return }
            alternative =
                "The member can also continue from its database. That keeps the cluster ID and "
                + "the writes in the database, but loses later ones, and may use their revisions "
                + "again. For that, run: \(Self.continuation(of: directory))"
        } else {
            description =
                "If the cluster has other members, see \(Self.section) first. Otherwise, \(restore)"
        }
    }

    private static func continuation(of directory: DataDirectory) -> String {
        "etcd-swift recover --from database \(flags(of: directory))"
    }

    /// Returns `--data-dir`, and `--wal-dir` if it is needed, quoted for a shell.
    package static func flags(of directory: DataDirectory) -> String {
        let isUsual = directory == DataDirectory(root: directory.root, walDirectory: "")
        return "--data-dir \(quoted(directory.root))"
            + (isUsual ? "" : " --wal-dir \(quoted(directory.wal))")
    }

    /// Returns the local member if it is known, whether it is certainly the only member, and
    /// whether it is known to have peers.
    private func membership(_ database: StoredDatabase?, in fileSystem: any FileSystem) -> (
        local: Member?, isAlone: Bool, hasPeers: Bool
    ) {
        let (cluster, log) = Self.salvage(directory, database, in: fileSystem)
        let isAlone = cluster.members.count == 1 && log.entries.allSatisfy { $0.kind == .normal }
        let local = isAlone ? cluster.members[0] : log.localID.flatMap { cluster.member($0) }
        return (local, isAlone, cluster.members.count > 1)
    }

    /// Returns the membership, from the database or else from a snapshot file. Also returns the
    /// readable part of the WAL that follows that database or snapshot, without its requests.
    static func salvage(
        _ directory: DataDirectory, _ database: StoredDatabase?, in fileSystem: any FileSystem
    ) -> (Cluster, WALSalvage) {
        var cluster = database?.cluster ?? Cluster()
        var index = database?.applied ?? 0
        if cluster.members.isEmpty,
            let files = try? Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
                .survey(),
            let file = files.compactMap({ try? $0.content.get() }).first,
            let saved = try? ClusterRecords.cluster(in: file.data)
        {
            cluster = saved
            index = file.metadata.index
        }
        let log = WALSalvage(
            fileSystem: fileSystem, directory: directory.wal, after: index, keepsRequests: false)
        return (cluster, log)
    }

    /// Returns `path`, followed by a number if an earlier repair has used it.
    static func unused(_ path: String, in fileSystem: any FileSystem) -> String {
        var candidate = path
        var number = 1
        while (try? fileSystem.info(candidate)) != nil {
            number += 1
            candidate = "\(path)\(number)"
        }
        return candidate
    }
}

/// Returns `text` as one word of a shell command.
func quoted(_ text: String) -> String {
    if text.allSatisfy({ $0.isLetter || $0.isNumber || "/._-:=,@".contains($0) }) {
        return text
    }
    let parts = text.split(separator: "'", omittingEmptySubsequences: false)
    return "'" + parts.joined(separator: "'\\''") + "'"
}

//  The step that loses least when files of a member are damaged or missing. A start, `check`,
//  `recover` and `diagnose` all name this one (StorageEngine.md, "What an error advises").

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Raft
package import RuntimeCore

/// Advice for an operator. If it has commands for a shell, they follow "run: " at its end.
package struct Remedy: Sendable, CustomStringConvertible {
    /// Whether the member starts with its files as they are.
    package private(set) var canStart = false
    package private(set) var description = ""
    private let directory: DataDirectory

    /// Reads all files, and changes none.
    ///
    /// - Parameter isDatabaseCorrupted: true if the caller has found that it is.
    package init(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        isDatabaseCorrupted: Bool = false
    ) {
        self.directory = directory
        // The running member may have found what the files alone do not show.
        let recorded = RepairFiles(directory, in: fileSystem).record.corruption?.part
        let isDatabaseCorrupted = isDatabaseCorrupted || recorded == .database
        var database: StoredDatabase?
        var isIntact = false
        if let backend = try? Backend.openReadOnly(
            path: directory.database, in: fileSystem, buckets: V3State.buckets)
        {
            database = StoredDatabase(backend)
            isIntact = !isDatabaseCorrupted && backend.check().isEmpty
            backend.close()
        }
        if recorded == nil, isIntact || database == nil && !isDatabaseCorrupted,
            let plan = try? StartPlan(directory, in: fileSystem),
            plan.snapshot.map({ (try? V2State().restore($0).get()) != nil }) ?? true
        {
            canStart = true
            description = "Start the member: it does not need these files, and loses nothing"
        } else if recorded != .log, let whole = StartPlan.wholeLog(of: directory, in: fileSystem),
            database?.isAhead(of: whole.entries) != true
        {
            let aside = whole.hasSnapshots ? directory.snapshots : directory.database
            description =
                "The log has every entry since the cluster began, so the member can rebuild its "
                + "database, and loses no write\(isIntact ? " if this is the right log" : ""). "
                + "Before you start it again, run: mv \(quoted(aside)) "
                + quoted(Self.unused(aside, in: fileSystem))
        } else if isIntact, database?.cluster.members.count != 1,
            StartPlan.hasShortLog(directory, in: fileSystem)
        {
            description =
                "If the other members have a quorum, or all of them run, start the member: it "
                + "catches up by itself. Otherwise it can continue from "
                + "its database, in the same cluster: that keeps the writes in the database, and "
                + "loses later ones. On each such member, run: \(Self.continuation(of: directory))"
        } else {
            let log =
                isIntact ? database.map { ReadableWAL(directory, for: $0, in: fileSystem) } : nil
            description = restore(database, with: log, in: fileSystem)
        }
    }

    /// Returns the advice to restore the database, or a backup in its place.
    ///
    /// - Parameter log: `nil` if the database cannot be used.
    private func restore(
        _ database: StoredDatabase?, with log: ReadableWAL?,
        in fileSystem: any FileSystem & Sendable
    ) -> String {
        let (local, isAlone) = membership(database, in: fileSystem)
        let root = String(directory.root.reversed().drop { $0 == "/" }.reversed())
        let aside = DataDirectory(root: Self.unused(root, in: fileSystem), walDirectory: "")
        let usual = DataDirectory(root: directory.root, walDirectory: "").log
        var commands = [
            "mkdir \(quoted(aside.root))", "mv \(quoted(root))/* \(quoted(aside.root))",
        ]
        if directory.log != usual, (try? fileSystem.info(directory.log)) != nil {
            commands.insert("mv \(quoted(directory.log)) \(quoted(usual))", at: 0)
        }
        let step: String
        if let log {
            step =
                "restore this member's database with the readable part of its log: \(log.outcome)"
                + (log.corruption == nil ? "" : ". Only a backup with a higher index loses less")
        } else {
            step =
                "restore BACKUP, the newest one of this cluster since its last restore, in the "
                + "place of the database: it loses the later writes only if the log no longer has "
                + "them. The log does not continue an older backup: restore such a one by itself, "
                + "with --bump-revision. Without a backup, leave the database in its place and add "
                + "--skip-checksums, which may restore wrong keys"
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
        if directory.log != usual { words += ["--wal-dir", directory.log] }
        words += ["--initial-advertise-peer-urls", urls.joined(separator: ",")]
        words += ["--initial-cluster", urls.map { "\(name)=\($0)" }.joined(separator: ",")]
        commands.append(words.map(quoted).joined(separator: " "))
        let sameCluster =
            StartPlan.hasShortLog(directory, in: fileSystem)
            ? " `\(Self.continuation(of: directory))` keeps the cluster's id and the writes in the "
                + "database, but may use revisions again." : ""
        let others =
            isAlone
            ? "This is the only member.\(sameCluster) To make a new cluster of it, "
            : "If the other members have a quorum, replace this one, which loses nothing. A start "
                + "with --auto-repair does that by itself after a checksum error; otherwise move "
                + "its data directory and any --wal-dir away, and start it with --join and "
                + "--replace. "
                + "Without a quorum, use `etcd-swift recover` on a member with sound files. If "
                + "there is none, "
        return "\(others)\(step). For that, run: \(commands.joined(separator: " && "))"
    }

    private static func continuation(of directory: DataDirectory) -> String {
        "etcd-swift recover --from database \(flags(of: directory))"
    }

    /// Returns the flags by which a command names these directories, for a shell.
    package static func flags(of directory: DataDirectory) -> String {
        let isUsual = directory == DataDirectory(root: directory.root, walDirectory: "")
        return "--data-dir \(quoted(directory.root))"
            + (isUsual ? "" : " --wal-dir \(quoted(directory.log))")
    }

    /// Returns the local member if it is known, and whether it is certainly the only one.
    private func membership(_ database: StoredDatabase?, in fileSystem: any FileSystem) -> (
        local: Member?, isAlone: Bool
    ) {
        let (cluster, log) = Self.salvage(directory, database, in: fileSystem)
        let isAlone = cluster.members.count == 1 && log.entries.allSatisfy { $0.kind == .normal }
        return (isAlone ? cluster.members[0] : log.localID.flatMap { cluster.member($0) }, isAlone)
    }

    /// Returns the membership in the database or else in a snapshot file, and the log after it.
    static func salvage(
        _ directory: DataDirectory, _ database: StoredDatabase?, in fileSystem: any FileSystem
    ) -> (Cluster, WALSalvage) {
        var cluster = database?.cluster ?? Cluster()
        var index = database?.applied ?? 0
        if cluster.members.isEmpty,
            let files = try? Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
                .survey(),
            let file = files.compactMap({ try? $0.content.get() }).first,
            let saved = try? V2State().restore(file).get()
        {
            cluster = saved
            index = file.metadata.index
        }
        let log = WALSalvage(fileSystem: fileSystem, directory: directory.log, after: index)
        return (cluster, log)
    }

    /// Returns a path beside `path` that no earlier repair has used.
    private static func unused(_ path: String, in fileSystem: any FileSystem) -> String {
        var candidate = "\(path).damaged"
        var number = 1
        while (try? fileSystem.info(candidate)) != nil {
            number += 1
            candidate = "\(path).damaged\(number)"
        }
        return candidate
    }
}

private func quoted(_ text: String) -> String {
    if text.allSatisfy({ $0.isLetter || $0.isNumber || "/._-:=,@".contains($0) }) {
        return text
    }
    let parts = text.split(separator: "'", omittingEmptySubsequences: false)
    return "'" + parts.joined(separator: "'\\''") + "'"
}

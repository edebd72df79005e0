//  Creates a data directory from a backup: `snapshot restore`.

import Crypto
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import Raft
import RuntimeCore
import RuntimePosix

/// One run of `snapshot restore`: copies a backup into a new data directory, and makes it a member
/// of a new cluster.
struct SnapshotRestore {
    /// The length of the SHA-256 digest at the end of a saved snapshot. The size of a database is a
    /// multiple of 512 bytes, so the file size shows whether there is a digest.
    private static let digestBytes = 32
    private static let sectorBytes = 512
    private static let chunkBytes = 1 << 20

    /// Where the members of the new cluster come from.
    enum Members {
        case given(InitialCluster)
        case configured(ConfiguredCluster)

        /// Whether the operator must choose the backup and the revision, because several members
        /// need the same ones, and the restore prints no command for the others.
        var needsExplicitChoices: Bool {
            if case .given(let cluster) = self { cluster.members.count > 1 } else { false }
        }
    }

    /// What a restore has found in the backup, and what it makes of that.
    struct Plan {
        /// The new cluster, or why its members are not known. The backup is good in either case.
        let cluster: Result<InitialCluster, any Error>
        /// The amount by which the revision is raised.
        let bump: UInt64
        var content: BackupContent?
        /// `nil` unless the restore has chosen among the backups of a store.
        var origin: LineArchive.Origin?
        /// The members in the backup.
        var formerMembers: [Member] = []
        /// The file beside the backup that has its v2 keys; `nil` if there is none.
        var v2KeysFile: String?
        /// Set if a backup is known to lack v2 keys. A member's database may be all that is left.
        var v2Lack: BackupError?
    }

    let source: String
    /// The backup, if `source` is a URL.
    var backup: BackupSource?
    let members: Members
    let skipsDigest: Bool
    /// `--bump-revision`; `nil` if it is not given.
    let givenBump: UInt64?
    var download = BackupDownload()
    /// The revision and the v2 index of the data that the restore replaces, and the backups in that
    /// member's store.
    var replaced: (revision: Int64, v2Index: UInt64, backups: [BackupName]) = (0, 0, [])
    /// Whether the restore is for the member of this machine, or moves data aside.
    var replacesMember = false
    /// Whether etcd's tool accepts the same command line, so that it may restore other members.
    var hasEtcdForm = false
    /// Whether `--index` has chosen the state, which is then restored even without its v2 keys.
    var hasGivenIndex = false
    private let files = PosixFileSystem()

    /// Creates the data directory. After a failure, the directories are as they were before.
    ///
    /// - Parameter approve: called before existing data is touched. It throws to stop the restore.
    @discardableResult
    func run(into target: RestoreTarget, approve: (Plan) async throws -> Void = { _ in })
        async throws(ToolError) -> Plan
    {
        let directory = target.directory
        let fields: KeyValuePairs = [
            "path": source, "wal-dir": directory.wal, "data-dir": directory.root,
            "snap-dir": directory.snapshots,
        ]
        do {
            try target.prepare()
            ToolOutput.note("restoring snapshot", fields)
            var plan = try await load(into: target.download)
            let cluster = try plan.cluster.get()
            if target.policy != .needsEmptyDirectory {
                plan.content = try? BackupContent(of: target.download)
            }
            try await approve(plan)
            try disarmAlarms(in: target.download)
            if plan.bump > 0 {
                ToolOutput.note("bumping latest revision", ["bump-amount": "\(plan.bump)"])
            }
            try target.install()
            _ = try ProgressLine.during("preparing \(directory.database)") {
                try Bootstrap.restore(
                    directory, in: files, localID: cluster.local.id,
                    initialMembers: cluster.members, revisionBump: plan.bump,
                    matchesEtcd: hasEtcdForm && cluster.members.count > 1)
            }
            for member in cluster.members { reportAdded(member, to: cluster) }
            try target.setOwner()
            ToolOutput.note("restored snapshot", fields)
            return plan
        } catch {
            target.rollBack()
            throw ToolError(any: error)
        }
    }

    /// Downloads the backup to `TMPDIR`, and reads all of it. Leaves no file behind.
    func rehearse() async throws(ToolError) -> Plan {
        do {
            let copy = try TemporaryFile()
            defer { copy.close() }
            var plan = try await load(into: copy.file.path)
            if let lack = plan.v2Lack, !download.skipsChecksums { throw lack }
            plan.content = try BackupContent(of: copy.file.path)
            return plan
        } catch {
            throw ToolError(any: error)
        }
    }

    /// Writes the state as a snapshot file, like those of `snapshot save`. It keeps its revision.
    func export(to path: String) async throws(ToolError) -> Plan {
        let part = "\(path).restore.part"
        do {
            if try files.info(path) != nil { throw ToolError("--output \(path) exists already") }
            try? files.remove(part)
            var plan = try await load(into: part)
            plan.content = try BackupContent(of: part)
            let file = try files.open(part, .readWrite, permissions: 0o600)
            defer { file.close() }
            let size = try file.size()
            try file.write(try Self.digest(of: file, upTo: size), at: size)
            try file.sync()
            try files.rename(part, to: path)
            try files.syncDirectory(parentPath(of: path))
            return plan
        } catch {
            try? files.remove(part)
            throw ToolError(any: error)
        }
    }

    /// Writes the database of the backup to `path`, verifies it, and plans the new cluster.
    private func load(into path: String) async throws -> Plan {
        var hasDigest = true
        var origin: LineArchive.Origin?
        if let (point, archive) = backup?.choice {
            origin = try await archive.reach(
                point, at: path,
                v2Keys: download.skipsChecksums ? .ignored : hasGivenIndex ? .preferred : .required)
        } else if let backup {
            try await download.fetch(backup.file, from: backup.store, to: path)
        } else if BackupSource.isEncrypted(source) {
            let (store, file) = try BackupSource.local(source)
            try await download.fetch(file, from: store, to: path)
        } else {
            hasDigest = try copyDatabase(to: path)
            download.warnIfKeyIsUnused()
        }
        if origin == nil { try download.verifyPages(of: path, from: source) }
        var plan = try plan(for: path, hasDigest: hasDigest)
        plan.origin = origin
        return plan
    }

    /// Deletes the alarms of the former members, which would make the new cluster reject requests.
    private func disarmAlarms(in path: String) throws {
        let backend = try Backend.open(
            path: path, in: files, buckets: V3State.buckets, settings: Backend.Settings())
        defer { backend.close() }
        var kinds: [AlarmType] = [.corrupt, .nospace]
        // etcd's form of the command keeps NOSPACE, as etcd's tool does on other members. The
        // members end that alarm through Raft.
        if case .given = members, backup == nil { kinds = [.corrupt] }
        for alarm in Alarms.remove(kinds, from: backend) {
            let doubt =
                alarm.alarm == .corrupt ? "; if that member made the backup, keys may be wrong" : ""
            ToolOutput.note(
                "disarming the alarm \(alarm.alarm.name) of a former member\(doubt)",
                [
                    "member-id": "\(MemberID(alarm.memberID))",
                    "required": "restore all members with etcd-swift; etcd's tool keeps the alarm",
                ], level: "warn")
            try backend.commit()
        }
    }

    /// Chooses the members and the revision for the database at `path`.
    private func plan(for path: String, hasDigest: Bool) throws -> Plan {
        func read<Value>(_ body: (Backend) throws -> Value) throws -> Value {
            let backend = try DatabaseFile.open(path)
            defer { backend.close() }
            return try body(backend)
        }
        func cluster(bump: UInt64) throws -> InitialCluster {
            switch members {
            case .given(let cluster): cluster
            case .configured(let cluster): try read { try cluster.resolve(for: $0, bump: bump) }
            }
        }
        let planned = try? cluster(bump: givenBump ?? 0)
        var role: RestoredRevision.Role =
            planned?.members.count ?? 1 > 1 ? .oneOfSeveral : .onlyMember
        var kind = backup == nil ? replayLog(onto: path, isBackup: hasDigest, as: role) : .scheduled
        var known = backup.map { $0.names + replaced.backups } ?? backupsBesideSource
        if replacesMember, kind == .file { kind = .scheduled }
        if case .configured = members {
            if role == .oneOfSeveral, givenBump == nil { role = .firstOfSeveral }
            if role == .oneOfSeveral,
                known.contains(where: { $0.cluster == planned?.id })
            {
                // The usual advice, a higher revision, would be wrong for the last member.
                known.removeAll { $0.cluster == planned?.id }
                ToolOutput.note(
                    "this restored cluster has run before; that is expected only if you have just "
                        + "restored and started its other members",
                    ["otherwise": "its revisions repeat; see restore.md#from-scheduled-backups"],
                    level: "warn")
            }
        }
        let v2Keys = try read { RestoredV2Keys(in: $0) }
        if v2Keys.loss != nil || v2Keys.isDoubtful {
            ToolOutput.note(
                "cannot restore the keys of the v2 API",
                ["error": v2Keys.loss ?? V2KeysCorruption.notCurrent.description], level: "warn")
        }
        // Beside a complete backup, such a file is left from an earlier one.
        let v2File = v2Keys.isComplete ? nil : RestoredV2Keys.file(beside: source)
        if let v2File {
            ToolOutput.note(
                "this backup lacks its v2 keys; import them when the cluster runs",
                ["command": Self.importCommand(v2File.path)], level: "warn")
        }
        let revision = RestoredRevision(
            given: givenBump, role: role, source: kind, highest: known.map(\.revision).max() ?? 0,
            replaced: replaced.revision,
            v2Index: (v2Keys.index, max(replaced.v2Index, v2File?.index ?? 0)))
        let bump = try revision.bump { try read { try RevisionBump.latest(in: $0) } }
        let former = try read { DatabaseRecords.membership(in: $0, otherwise: Cluster()).members }
        return Plan(
            cluster: Result { try cluster(bump: bump) }, bump: bump, formerMembers: former,
            v2KeysFile: v2File?.path, v2Lack: hasDigest ? v2Keys.error(about: source) : nil)
    }

    static func importCommand(_ path: String) -> String {
        "etcd-swift ctl import --v2 \(Bytes(path).shellText)"
    }

    /// Prints etcd's log message "added member". Some scripts wait for it.
    private func reportAdded(_ member: Member, to cluster: InitialCluster) {
        ToolOutput.note(
            "added member",
            [
                "cluster-id": cluster.id, "added-peer-id": "\(member.id)",
                "added-peer-peer-urls": member.peerURLs.joined(separator: ","),
            ])
    }

    /// Copies the source file to `path`. Verifies the digest at its end unless `skipsDigest` is
    /// set, and leaves the digest out of the copy. Returns whether the file had a digest.
    private func copyDatabase(to path: String) throws -> Bool {
        let input = try files.open(source, .read, permissions: 0o600)
        defer { input.close() }
        let size = try input.size()
        let hasDigest = size % Self.sectorBytes == Self.digestBytes
        if !hasDigest, !skipsDigest {
            throw ToolError("snapshot missing hash but --skip-hash-check=false")
        }
        let end = hasDigest ? size - Self.digestBytes : size
        if end == 0 { throw ToolError("invalid database: \(source) is empty") }
        let output = try files.open(path, .replace, permissions: 0o600)
        defer { output.close() }
        var digest = SHA256()
        let progress = ProgressLine("restoring the snapshot")
        defer { progress.finish() }
        var position = 0
        while position < end {
            let bytes = try input.read(
                at: position, count: min(Self.chunkBytes, end - position))
            if bytes.isEmpty { break }
            digest.update(data: bytes)
            try output.write(bytes, at: position)
            output.startWriting(from: position, count: bytes.count)
            position += bytes.count
            progress.advance(to: position, of: end)
        }
        let computed = Array(digest.finalize())
        if hasDigest, !skipsDigest {
            let stored = try input.read(at: end, count: Self.digestBytes)
            if stored != computed {
                throw ToolError("expected sha256 \(list(stored)), got \(list(computed))")
            }
        }
        try output.sync()
        return hasDigest
    }

    private static func digest(of file: any File, upTo end: Int) throws(FileError) -> [UInt8] {
        var digest = SHA256()
        for offset in stride(from: 0, to: end, by: chunkBytes) {
            digest.update(data: try file.read(at: offset, count: min(chunkBytes, end - offset)))
        }
        return Array(digest.finalize())
    }

    /// Returns whether a file ends with a digest that is not that of its content.
    static func hasWrongDigest(_ path: String) throws(FileError) -> Bool {
        let file = try PosixFileSystem().open(path, .read, permissions: 0o600)
        defer { file.close() }
        let end = try file.size() - digestBytes
        guard end % sectorBytes == 0 else { return false }
        return try digest(of: file, upTo: end) != file.read(at: end, count: digestBytes)
    }

    /// The scheduled backups in the directory of the source file.
    private var backupsBesideSource: [BackupName] {
        ((try? files.list(parentPath(of: files.resolved(source) ?? source))) ?? []).compactMap {
            BackupName($0)
        }
    }

    /// If the source is the database in a data directory, applies that directory's WAL to the
    /// restored copy. After a crash, such a database lacks the last writes, including acknowledged
    /// ones, and the changes of v2 keys since the last snapshot.
    ///
    /// - Parameter isBackup: whether the source is a backup in the place of the database.
    /// - Returns: what the source has turned out to be.
    private func replayLog(onto copy: String, isBackup: Bool, as role: RestoredRevision.Role)
        -> RestoredRevision.Source
    {
        let place = "/member/snap/db"
        let path = files.resolved(source) ?? source
        guard path.hasSuffix(place) else { return .file }
        let origin = DataDirectory(root: String(path.dropLast(place.count)), walDirectory: "")
        // All members need the same state, and the others may be restored from a copy without the
        // WAL.
        if role != .onlyMember {
            ToolOutput.note(
                "ignoring the WAL beside the database; the last writes and v2 keys may be missing",
                [
                    "recommended":
                        "to keep them, restore one member alone, and let the other members join it"
                ],
                level: "warn")
            return .file
        }
        let (problem, outcome): (String, String)
        do {
            let log = try origin.showingProgress("applying") {
                try Bootstrap.replay(origin, into: copy, in: files)
            }
            guard let corruption = log.corruption else {
                ToolOutput.note(
                    "applied the WAL beside the database",
                    ["wal-dir": origin.wal, "index": "\(log.last)"])
                guard isBackup, log.beginsWithRestore else { return .file }
                ToolOutput.note(
                    "the WAL begins with an earlier restore; the result is correct only if the "
                        + "backup is newer than that restore",
                    [
                        "otherwise":
                            "move the backup out of this data directory, and restore it again"
                    ],
                    level: "warn")
                return .beforeEarlierRestore
            }
            problem = corruption
            outcome = log.outcome
        } catch {
            problem = "\(error)"
            outcome = "the last writes may be lost"
        }
        let hasWAL = (try? Bootstrap.hasWAL(origin, in: files)) == true
        let advice =
            "; if the member used --wal-dir, make wal-dir a symbolic link to that directory, and "
            + "restore again"
        ToolOutput.note(
            "cannot apply the whole WAL beside the database",
            ["wal-dir": origin.wal, "error": problem, "result": outcome + (hasWAL ? "" : advice)],
            level: "warn")
        return .incompleteDatabase
    }

    /// Formats bytes as Go does.
    private func list(_ bytes: [UInt8]) -> String {
        "[" + bytes.map { String($0) }.joined(separator: " ") + "]"
    }
}

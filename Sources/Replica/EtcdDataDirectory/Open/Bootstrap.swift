//  Creates or opens a data directory, and reads the state that a replica starts with.

package import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdStateMachine
package import EtcdWAL
import Protobuf
package import Raft
package import RuntimeCore

/// The paths of a member's files (Protocol/peer-and-disk.md 4).
package struct DataDirectory: Sendable, Hashable {
    /// Begins the name of a subdirectory with the data that a restore has moved aside.
    package static let beforeRestorePrefix = "before-restore-"

    package let root: String
    package let wal: String

    /// - Parameter walDirectory: the value of `--wal-dir`; empty for the default `member/wal`.
    package init(root: String, walDirectory: String) {
        self.root = root
        wal = walDirectory.isEmpty ? "\(root)/member/wal" : walDirectory
    }

    package var member: String { "\(root)/member" }
    package var snapshots: String { "\(root)/member/snap" }
    /// The directory of the saved key index.
    package var savedIndex: String { "\(root)/member/index" }
    /// The database that a restore is downloading.
    package var restoreDownload: String { "\(root)/restore.part" }
    /// The file of `Timeline`.
    package var times: String { "\(root)/member/times" }
    /// The path of the `OutageFile`.
    package var outages: String { "\(root)/member/outages" }
    /// Where a tool encodes the v2 store for a snapshot.
    var temporaryV2Store: String { "\(snapshots)/tmp-v2-store" }
    /// The file of `BackupRecord`.
    var backupRecord: String { "\(root)/member/backup-line" }

    /// Whether the WAL is outside of `member`.
    var hasSeparateWAL: Bool { !"\(wal)/".hasPrefix("\(member)/") }
    /// The directories with all files of the member, for a message.
    package var memberAndWAL: String { hasSeparateWAL ? "\(member) and \(wal)" : member }

    /// Throws `.locked` if another process has locked a database or a WAL segment. Ignores all
    /// other errors, which the caller meets again when it uses the files.
    package func checkUnlocked(in files: any FileSystem) throws(FileError) {
        func check(_ path: String, _ kind: FileLockKind) throws(FileError) {
            let writable = try? files.open(path, .readWrite, permissions: 0)
            let file = writable ?? (try? files.open(path, .read, permissions: 0))
            defer { file?.close() }
            do throws(FileError) {
                try file?.lock(kind)
            } catch {
                if error.kind == .locked { throw error }
            }
        }
        for name in (try? files.list(snapshots)) ?? [] where name.hasSuffix("db") {
            try check("\(snapshots)/\(name)", .flock)
        }
        for path in (try? WAL.segments(through: .max, in: wal, fileSystem: files)) ?? [] {
            try check(path, .fcntl)
        }
    }
}

/// An error that prevents a member from starting, or a tool from using a data directory. Its text
/// says what is wrong, and gives one next step.
package struct BootstrapError: AdvisableError, Sendable, CustomStringConvertible {
    package let description: String
    package let exitCode: Int32
    /// The situation, whose section of the manual has all steps. `nil` for an error of the machine,
    /// such as a missing permission.
    package var situation: Situation?
    /// The corruption that is the cause, if any.
    package let corruption: StorageCorruption?
    package let adviceTopic: AdviceTopic?

    package init(
        description: String, exitCode: Int32 = 1, situation: Situation? = nil,
        corruption: StorageCorruption? = nil, adviceTopic: AdviceTopic? = nil
    ) {
        self.description = description
        self.exitCode = exitCode
        self.corruption = corruption
        self.situation = situation ?? corruption.map { _ in .corrupted }
        self.adviceTopic = adviceTopic
    }

    /// Creates an error whose text is `prefix`, a colon and the text of `cause`. It has the
    /// `AdviceTopic` of `cause`.
    package init(_ prefix: String, cause: any Error, situation: Situation? = nil) {
        self.init(
            description: "\(prefix): \(cause)", situation: situation,
            adviceTopic: AdviceTopic(of: cause))
    }

    /// The cluster has removed this member. The process exits with a code for which systemd does
    /// not restart it.
    package static let removed = BootstrapError(
        description: "the member has been permanently removed from the cluster; the data-dir used "
            + "by this member must be removed", exitCode: 3, situation: .removed)
}

/// An opened WAL and its content. Not Sendable, because the WAL role takes ownership of the files.
package struct OpenedWAL {
    package let wal: WAL
    package let snapshotter: Snapshotter
    package let localID: MemberID
    package let clusterID: UInt64
    package var hardState: HardState
    package var entries: [Entry]
    /// The first of these entries, if most of their data has not been kept.
    package var omitted: [WALPiece] = []
    package let snapshot: Snapshot?
    /// The incomplete write that was removed from the end of the WAL.
    package var tear: (path: String, offset: Int)?
    /// The former paths of the corrupted snapshot files, which were renamed to `*.broken`.
    package var corruptedSnapshots: [String] = []
    /// Whether the database has applied entries that the WAL has yet to receive, as after a repair.
    package var isBehindDatabase = false

    package var snapshotMetadata: SnapshotMetadata {
        snapshot?.metadata ?? SnapshotMetadata(index: 0, term: 0)
    }

    package var committed: ArraySlice<Entry> { entries.prefix { $0.index <= hardState.commit } }
}

extension Replica.ConsensusStart {
    package init(_ opened: borrowing OpenedWAL) {
        self.init(
            hardState: opened.hardState, snapshot: opened.snapshotMetadata, entries: opened.entries,
            omitted: opened.omitted)
    }
}

/// The operations on the data directory of a member that is not running: create, open, restore and
/// copy.
package enum Bootstrap {
    /// Returns whether there is a WAL, which means that the member has run before. Throws if the
    /// WAL directory cannot be read.
    package static func hasWAL(_ directory: DataDirectory, in fileSystem: any FileSystem)
        throws(BootstrapError) -> Bool
    {
        do throws(WALError) {
            return try WAL.exists(fileSystem: fileSystem, directory: directory.wal)
        } catch {
            throw BootstrapError("cannot look for the WAL", cause: error)
        }
    }

    /// Creates the files of a member that starts for the first time.
    ///
    /// - Parameters:
    ///   - initialMembers: the members of a new cluster; empty when joining an existing one, whose
    ///     leader then sends the Raft log.
    ///   - release: the release of etcd whose encoding the first entries have.
    package static func create(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable, localID: MemberID,
        clusterID: UInt64, initialMembers: [Member], release: SemanticVersion = .etcd37,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> OpenedWAL {
        try checkUnused(directory, in: fileSystem)
        return try createWAL(
            directory, in: fileSystem, localID: localID, clusterID: clusterID,
            initialMembers: initialMembers, release: release, segmentBytes: segmentBytes)
    }

    /// Like `create`, but ignores an existing database.
    ///
    /// - Parameter vote: the member for which this one has voted in the first term.
    static func createWAL(
        _ directory: DataDirectory, in fileSystem: any FileSystem, localID: MemberID,
        clusterID: UInt64, initialMembers: [Member], release: SemanticVersion,
        vote: MemberID = .none,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> OpenedWAL {
        // The WAL must contain these entries from its creation on: a later startup uses an existing
        // WAL as it is, and a cluster without members cannot elect a leader.
        let entries = foundingEntries(initialMembers, of: release)
        let hardState = entries.last.map { HardState(term: 1, vote: vote, commit: $0.index) }
        do {
            try fileSystem.createDirectory(directory.root, permissions: 0o700)
            try fileSystem.createDirectory(directory.snapshots, permissions: 0o700)
            var metadata: [UInt8] = []
            WALMetadata(nodeID: localID.rawValue, clusterID: clusterID).encode(into: &metadata)
            let wal = try WAL.create(
                fileSystem: fileSystem, directory: directory.wal, metadata: Bytes(metadata),
                entries: entries, hardState: hardState ?? .initial, segmentBytes: segmentBytes)
            return OpenedWAL(
                wal: wal,
                snapshotter: Snapshotter(fileSystem: fileSystem, directory: directory.snapshots),
                localID: localID, clusterID: clusterID, hardState: hardState ?? .initial,
                entries: entries, snapshot: nil)
        } catch {
            throw BootstrapError("cannot create the data directory", cause: error)
        }
    }

    /// Returns the entries that add the initial members. Each initial member writes them itself,
    /// with the same bytes as etcd: ordered by member ID, in term 1.
    private static func foundingEntries(_ initialMembers: [Member], of release: SemanticVersion)
        -> [Entry]
    {
        // From 3.7 on, etcd omits the request ID, which is 0 and the first field.
        let omitted = release >= .etcd37 ? ProtobufSize.field(1, UInt64(0)) : 0
        return initialMembers.sorted { $0.id < $1.id }.enumerated().map { position, member in
            let change = ConfChange(
                id: 0, kind: .addNode, node: member.id, context: Bytes(member.json()))
            return Entry(
                term: 1, index: LogIndex(UInt64(position) + 1), kind: .confChange,
                data: Bytes(Array(change.encoded.dropFirst(omitted))))
        }
    }

    /// Opens the WAL of a member that has run before. Changes no file unless WAL, snapshots and
    /// database fit together.
    ///
    /// Truncates an incomplete write at the end of the WAL, and keeps a copy. If the end has
    /// invalid bytes, which may have overwritten records, it first records that the member must not
    /// vote yet.
    ///
    /// - Parameter retained: which data of the entries stays in memory.
    package static func open(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        keeping retained: WALRetainedData = .all,
        segmentBytes: Int = Limits.walSegmentBytes
    ) throws(BootstrapError) -> OpenedWAL {
        let snapshotter = Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
        var examined: ExaminedWAL?
        defer { examined?.close() }
        let plan: StartPlan
        do {
            plan = try StartPlan(directory, in: fileSystem, snapshotter) { start in
                examined?.close()
                let log = try WAL.examine(
                    fileSystem: fileSystem, directory: directory.wal, at: start, keeping: retained)
                examined = log
                return log.contents
            }
        } catch var error {
            // An interrupted rebuild explains why the database is too old.
            if let mismatch = error as? StorageMismatch,
                RepairFiles(directory, in: fileSystem).record.phase != .rebuilding
            {
                examined?.close()
                error = mismatch.verifyingChecksums(
                    of: directory, in: fileSystem, invalidEnd: examined?.contents.invalidEnd)
            }
            throw BootstrapError(
                description: "cannot open the data directory, and nothing was changed: "
                    + explanation(of: error, in: directory, fileSystem),
                situation: Situation(lockIn: error),
                corruption: StorageCorruption(found: error), adviceTopic: AdviceTopic(of: error))
        }
        guard let examined else { preconditionFailure("a plan without a WAL") }
        do {
            let metadata = try WALMetadata(decoding: plan.contents.metadata)
            guard metadata.nodeID != MemberID.none.rawValue else {
                throw WALError(.corrupt, "\(directory.wal): the WAL has no member ID")
            }
            try fileSystem.createDirectory(directory.snapshots, permissions: 0o700)
            let corruptedSnapshots = snapshotter.corruptedPaths
            try snapshotter.removeLeftOvers()
            if plan.contents.invalidEnd != nil {
                try RepairFiles(directory, in: fileSystem).update {
                    $0.abstention = $0.abstention ?? .tornTail
                }
            }
            let tear = examined.tear
            let wal = try WAL.open(examined, segmentBytes: segmentBytes)
            if plan.isSnapshotRebuilt, let snapshot = plan.snapshot {
                // Save the rebuilt snapshot, because later startups must replay the v2 requests
                // that follow it.
                try wal.raiseCommit(to: snapshot.metadata.index)
                try snapshotter.save(snapshot)
                try wal.saveSnapshot(WALSnapshot(snapshot.metadata))
            }
            return OpenedWAL(
                wal: wal, snapshotter: snapshotter, localID: MemberID(metadata.nodeID),
                clusterID: metadata.clusterID, hardState: plan.contents.hardState,
                entries: plan.contents.entries, omitted: plan.contents.omitted,
                snapshot: plan.snapshot, tear: tear, corruptedSnapshots: corruptedSnapshots,
                isBehindDatabase: plan.isBehindDatabase)
        } catch {
            throw BootstrapError("cannot open the data directory", cause: error)
        }
    }

    /// Returns the text of an error, with the next step if files are corrupted or do not fit
    /// together.
    static func explanation(
        of error: any Error, in directory: DataDirectory, _ fileSystem: any FileSystem & Sendable
    ) -> String {
        guard let corruption = StorageCorruption(found: error) else { return "\(error)" }
        let isInDatabase = corruption.part == .database && !(error is StorageMismatch)
        return "\(error). \(Remedy(directory, in: fileSystem, isDatabaseCorrupted: isInDatabase))"
    }

    /// Returns the membership in the newest snapshot, without loading its v2 keys.
    package static func membership(of opened: OpenedWAL) throws(BootstrapError) -> Cluster {
        guard let snapshot = opened.snapshot else { return Cluster() }
        do {
            return try ClusterRecords.cluster(in: snapshot.data)
        } catch {
            throw BootstrapError("snapshot at index \(snapshot.metadata.index)", cause: error)
        }
    }

    /// Restores the v2 keys from the newest snapshot, and returns the membership in it. The apply
    /// role replaces the keys by those in the database if these are newer.
    package static func restoreState(of opened: OpenedWAL, into v2State: V2State)
        throws(BootstrapError) -> Cluster
    {
        guard let snapshot = opened.snapshot else { return Cluster() }
        switch v2State.restore(snapshot) {
        case .success(let cluster): return cluster
        case .failure(let error):
            throw BootstrapError("snapshot at index \(snapshot.metadata.index)", cause: error)
        }
    }
}

//  Decides, without changing a file, whether WAL, snapshots and database fit together, and from
//  which snapshot a member starts (StorageEngine.md, "What a start checks").

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdV2Store
package import EtcdWAL
import Raft
package import RuntimeCore

/// What a startup finds in a data directory: the snapshot to start from, and the WAL entries after
/// it. Creating a plan changes no file, and throws if the files do not fit together.
package struct StartPlan {
    /// `nil` if the WAL is read from its beginning.
    private(set) var snapshot: Snapshot?
    /// Whether `snapshot` has no file, and was made from the membership in the database.
    private(set) var isSnapshotRebuilt = false
    /// Whether the database is ahead of the WAL after a repair (`AdmissionRecord.fetchedIndex`).
    /// The last entries of the WAL may then be ones that were never committed.
    private(set) var isBehindDatabase = false
    /// The WAL after `snapshot`.
    private(set) var contents: WALContents
    /// Whether the member needs snapshot files. From cluster version 3.6 on, they contain nothing
    /// but the membership, which the database has, too; etcd 3.8 writes none.
    package let needsSnapshotFiles: Bool

    /// Reads the files as a startup does.
    ///
    /// - Throws: `StorageMismatch`, or the error of a file that is corrupted or cannot be read.
    package init(_ directory: DataDirectory, in fileSystem: any FileSystem & Sendable) throws {
        let snapshotter = Snapshotter(fileSystem: fileSystem, directory: directory.snapshots)
        try self.init(directory, in: fileSystem, snapshotter) { start in
            try WAL.read(
                fileSystem: fileSystem, directory: directory.wal, at: start, keeping: .forStart())
        }
    }

    /// - Parameter readWAL: returns the WAL from a snapshot on. It may be called twice, and the
    ///   plan uses the last result.
    init(
        _ directory: DataDirectory, in fileSystem: any FileSystem & Sendable,
        _ snapshotter: Snapshotter, readWAL: (WALSnapshot) throws -> WALContents
    ) throws {
        let (record, file) = try snapshotter.loadNewest(recordedIn: directory.wal)
        let newest = record ?? WALSnapshot(index: 0, term: 0)
        var start = file.map { WALSnapshot($0.metadata) } ?? WALSnapshot(index: 0, term: 0)
        // The WAL comes first, because its lock shows that another process uses the directory.
        var log = Result { try StartPlan.read(from: start, through: newest, directory, readWAL) }
        if case .failure(let error) = log,
            start.index == newest.index || (error as? WALError)?.isCorruption == false
        {
            throw error
        }
        // A missing database is rebuilt from the whole WAL only if there is no snapshot file. A
        // later startup would use that file, although the rebuilt database may have saved older v2
        // keys.
        let rebuilds =
            file == nil && newest.index > 0 && StoredDatabase.isMissing(in: directory, fileSystem)
            && StartPlan.wholeWAL(of: directory, in: fileSystem) != nil
        let database = try StoredDatabase(
            for: rebuilds ? start : newest, of: directory, in: fileSystem)
        needsSnapshotFiles = !database.cluster.version.flatMap { SemanticVersion($0) }
            .hasV2KeysEntries
        snapshot = file
        if case .failure = log, !database.cluster.members.isEmpty,
            try !needsSnapshotFiles || StartPlan.hasEmptyFile(newest, snapshotter)
        {
            start = newest
            log = .success(try readWAL(newest))
            isSnapshotRebuilt = true
        }
        contents = try log.get()
        if database.applied > contents.hardState.commit, !isSnapshotRebuilt,
            database.applied == RepairFiles(directory, in: fileSystem).record.fetchedIndex
        {
            isBehindDatabase = true
            return
        }
        try database.check(against: contents, from: start)
        if !database.isReceived {
            // What the database has applied was committed, even if a crash has lost that record.
            contents.hardState.commit = max(contents.hardState.commit, database.applied)
        }
        // If a single member has corrupted v2 keys, have the database rebuilt from the WAL. The
        // member would otherwise continue without these keys, and record that loss in its WAL.
        if let corruption = database.v2KeysCorruption, newest.index > 0,
            StartPlan.wholeWAL(of: directory, in: fileSystem) != nil
        {
            throw StorageMismatch(
                path: database.path, description: "\(database.path): \(corruption)",
                part: .database,
                evidence: .unreadable)
        }
        guard isSnapshotRebuilt else { return }
        let keys = try? SavedV2Keys.load(unlocked: database.path, in: fileSystem)
        if let keys, keys.status.index <= database.applied, rebuildSnapshot(at: start, from: keys) {
            return
        }
        rebuildSnapshot(at: start, from: database)
    }

    /// Returns whether the only fault of the files is a WAL that ends before the database.
    static func hasShortWAL(_ directory: DataDirectory, in fileSystem: any FileSystem & Sendable)
        -> Bool
    {
        do {
            _ = try StartPlan(directory, in: fileSystem)
            return false
        } catch {
            return (error as? StorageMismatch)?.evidence == .shortLog
        }
    }

    /// Returns the entries of the WAL, mostly without data, if they are intact and can rebuild the
    /// database from nothing; otherwise `nil`. The WAL of a restored cluster cannot: its first
    /// snapshot, of term 1, stands for the backup.
    static func wholeWAL(of directory: DataDirectory, in fileSystem: any FileSystem) -> (
        entries: [Entry], hasSnapshots: Bool
    )? {
        guard
            let log = try? WAL.read(
                fileSystem: fileSystem, directory: directory.wal,
                at: WALSnapshot(index: 0, term: 0),
                keeping: .forStart()),
            let snapshots = try? WAL.validSnapshots(
                fileSystem: fileSystem, directory: directory.wal
            )
            .filter({ $0.index > 0 }),
            snapshots.allSatisfy({ $0.term > 1 && log.term(at: $0.index) == $0.term })
        else { return nil }
        return (log.entries, !snapshots.isEmpty)
    }

    /// Returns the WAL from `start` on. Throws if its entries do not lead to the `newest` snapshot,
    /// as happens when a snapshot from a leader has replaced the entries before it.
    private static func read(
        from start: WALSnapshot, through newest: WALSnapshot, _ directory: DataDirectory,
        _ readWAL: (WALSnapshot) throws -> WALContents
    ) throws -> WALContents {
        let contents = try readWAL(start)
        guard start.index == newest.index || contents.term(at: newest.index) == newest.term else {
            throw StorageMismatch(
                path: directory.snapshots,
                description: "\(directory.snapshots) has no usable file for the snapshot at "
                    + "\(newest.index), and the WAL does not contain the entries before it",
                evidence: .unreadable)
        }
        return contents
    }

    /// Whether the snapshot has an intact file without data. A leader that runs etcd 3.8 sends such
    /// snapshots, even while the cluster version is 3.0. The database is then all that the member
    /// has received.
    private static func hasEmptyFile(_ record: WALSnapshot, _ snapshotter: Snapshotter) throws
        -> Bool
    {
        let file = try snapshotter.survey().first { $0.path == snapshotter.path(of: record) }
        return (try? file?.content.get())?.data.isEmpty == true
    }

    /// Makes a snapshot at the index of the saved v2 keys, which include the membership at that
    /// index. A later snapshot would skip v2 requests that the saved keys lack.
    ///
    /// - Returns: false if the keys are outdated, or not of this WAL.
    private mutating func rebuildSnapshot(
        at record: WALSnapshot, from keys: SavedV2Keys
    ) -> Bool {
        var metadata = SnapshotMetadata(index: keys.status.index, term: keys.status.term)
        let term = metadata.index == record.index ? record.term : contents.term(at: metadata.index)
        guard keys.status.isCurrent, term == metadata.term,
            let cluster = try? ClusterRecords.cluster(in: V2Store(keys.image)),
            !cluster.members.isEmpty
        else { return false }
        metadata.confState = ConfState(cluster)
        contents.entries.removeFirst(metadata.index - record.index)
        snapshot = Snapshot(metadata: metadata, data: ClusterRecords.saved(cluster))
        return true
    }

    /// Makes a snapshot with the membership in the database. The snapshot is placed at the last
    /// membership change that the database has applied. A replay of that change would otherwise be
    /// validated against its own result.
    private mutating func rebuildSnapshot(at record: WALSnapshot, from database: StoredDatabase) {
        var cluster = database.cluster
        var metadata = SnapshotMetadata(
            confState: ConfState(cluster), index: record.index, term: record.term)
        if let change = contents.entries.last(where: {
            $0.kind != .normal && $0.index <= database.applied && !database.isReceived
        }) {
            metadata.index = change.index
            metadata.term = change.term
            contents.entries.removeFirst(change.index - record.index)
        } else if let confState = record.confState {
            metadata.confState = confState
            cluster = cluster.limited(to: confState)
        }
        snapshot = Snapshot(metadata: metadata, data: ClusterRecords.saved(cluster))
    }
}

/// The records of a database that show which WAL it belongs to: applied index, term and membership.
struct StoredDatabase {
    private(set) var path: String
    /// Whether the file was received from a leader, and has not replaced the previous one yet.
    private(set) var isReceived = false
    private(set) var applied = LogIndex(0)
    private(set) var appliedTerm = Term(0)
    private(set) var cluster = Cluster()
    /// Why the v2 keys cannot be read, in a single-member cluster. In a larger cluster, a member
    /// gets them from its peers.
    private(set) var v2KeysCorruption: V2KeysCorruption?
    /// Whether a checksum error may be the reason for a database that is too old.
    private var hasInvalidMeta = false

    init(_ backend: Backend) {
        path = backend.path
        read(backend)
    }

    /// Reads the database that a startup uses. Throws unless it has applied everything up to
    /// `snapshot`: the WAL may no longer have these entries, and the WAL of a restored cluster
    /// never had them.
    init(
        for snapshot: WALSnapshot, of directory: DataDirectory,
        in fileSystem: any FileSystem & Sendable
    ) throws {
        path = directory.database
        var exists = try read(path, in: fileSystem)
        let received = DatabaseRecords.receivedPath(snapshot.index, in: directory.snapshots)
        if applied < snapshot.index, try read(received, in: fileSystem) {
            path = received
            isReceived = true
            exists = true
        }
        if applied >= snapshot.index { return }
        guard exists else {
            throw StorageMismatch(
                path: path, description: "database file (\(path)) of the backend is missing",
                part: .database, evidence: .unreadable)
        }
        throw mismatch(
            "the newest snapshot is at \(snapshot.index), so the start has failed to find database "
                + "snapshot file (snap: snapshot file doesn't exist)",
            in: .database)
    }

    /// Whether `appliedTerm` can be trusted. Releases before 3.5 do not update it.
    var recordsTerm: Bool {
        appliedTerm > 0 && cluster.version.flatMap { SemanticVersion($0) } ?? .etcd34 >= .etcd35
    }

    static func isMissing(in directory: DataDirectory, _ fileSystem: any FileSystem) -> Bool {
        (try? fileSystem.info(directory.database))?.size ?? 0 == 0
    }

    /// Returns false if the file is missing or empty.
    private mutating func read(_ path: String, in fileSystem: any FileSystem & Sendable) throws
        -> Bool
    {
        guard let info = try fileSystem.info(path), info.size > 0 else { return false }
        let backend = try Backend.openReadOnly(path, in: fileSystem)
        defer { backend.close() }
        read(backend)
        if let corruption = backend.views.corruption { throw corruption }
        return true
    }

    private mutating func read(_ backend: Backend) {
        hasInvalidMeta = backend.hasInvalidMeta
        applied = DatabaseRecords.appliedIndex(in: backend)
        appliedTerm = DatabaseRecords.appliedTerm(in: backend)
        cluster = DatabaseRecords.membership(in: backend, otherwise: Cluster())
        v2KeysCorruption = cluster.members.count == 1 ? SavedV2Keys.corruption(in: backend) : nil
    }

    /// Throws unless the database is the result of entries of this WAL.
    func check(against log: WALContents, from start: WALSnapshot) throws {
        if isReceived { return }
        let end = log.entries.last?.index ?? start.index
        guard applied > end else { return try checkOrigin(log.entries, from: start) }
        var error = mismatch("the WAL ends at \(end)")
        if (try? checkOrigin(log.entries, from: start)) != nil { error.evidence = .shortLog }
        throw error
    }

    /// Whether the database proves that a WAL, which begins with entry 1, has lost its end.
    func isAhead(of entries: [Entry]) -> Bool {
        applied > entries.last?.index ?? 0
            && (try? checkOrigin(entries, from: WALSnapshot(index: 0, term: 0))) != nil
    }

    /// Throws if the term or the members in the database show that it does not result from these
    /// entries. The entries may have gaps.
    func checkOrigin(_ entries: [Entry], from start: WALSnapshot) throws {
        // Restores by etcd before 3.5 keep the term and the members of the original cluster.
        if applied == 0 || applied == start.index && start.term == 1 { return }
        let term = applied == start.index ? start.term : entries.last { $0.index == applied }?.term
        if recordsTerm, let term, term != appliedTerm {
            throw mismatch("that entry has term \(appliedTerm) there, and \(term) in the WAL")
        }
        // Releases before 3.5 do not record the members with a snapshot.
        if start.index > 0, start.confState == nil { return }
        var known = Set((start.confState?.voters ?? []) + (start.confState?.learners ?? []))
        for entry in entries where entry.kind == .confChange {
            if let change = try? ConfChange(decoding: entry.data) { known.insert(change.node) }
        }
        if !known.isEmpty, !cluster.members.isEmpty,
            known.isDisjoint(with: cluster.members.map(\.id))
        {
            throw mismatch("none of its members appears in the WAL")
        }
    }

    private func mismatch(_ difference: String, in part: StorageCorruption.Part = .log)
        -> StorageMismatch
    {
        StorageMismatch(
            path: path,
            description: "the database \(path) holds entries up to \(applied), but \(difference): "
                + "a part of the files is lost, or they do not belong together", part: part,
            evidence: part == .database && hasInvalidMeta ? .unreadable : .mismatch)
    }
}

extension WALRetainedData {
    /// Keeps what a start looks at before it applies the entries: cluster versions, the attributes
    /// of members, and changes of the lineage, which have the form of a read.
    package static func forStart(_ memory: MemoryShares = .unlimited) -> WALRetainedData {
        WALRetainedData(bytes: memory.logCacheBytes) { entry in
            // None of these is large, so the large entries need no decoding.
            guard entry.data.count <= 64 << 10 else { return false }
            switch try? EntryPayload.decode(entry.data) {
            case .v2(let request)?: return request.concernsCluster
            case .internalRequest(let request)?:
                switch request.kind {
                case .v2(let inner): return inner.concernsCluster
                case .clusterVersionSet, .clusterMemberAttributesSet, .range: return true
                default: return false
                }
            case .empty?, nil: return false
            }
        }
    }
}

extension V2Request {
    /// Whether the request changes the cluster's own records, and not the keys of clients.
    fileprivate var concernsCluster: Bool { path.prefix(3) == Bytes("/0/") }
}

extension WALContents {
    /// Returns the term of the entry at `index`, or `nil` if it is not among `entries`.
    fileprivate func term(at index: LogIndex) -> Term? {
        guard let first = entries.first, index >= first.index, index - first.index < entries.count
        else { return nil }
        return entries[index - first.index].term
    }
}

extension WALSnapshot {
    init(_ metadata: SnapshotMetadata) {
        self.init(index: metadata.index, term: metadata.term, confState: metadata.confState)
    }
}

extension ConfState {
    init(_ cluster: Cluster) {
        self.init(
            voters: cluster.members.filter { !$0.isLearner }.map(\.id),
            learners: cluster.members.filter(\.isLearner).map(\.id))
    }
}

//  Copies a data directory without its membership: `etcdctl backup`.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Copies the WAL, its newest snapshot and the database. A member that starts with
    /// `--force-new-cluster` continues the copy as a new cluster.
    ///
    /// Entries keep their indexes: those that are left out become empty.
    ///
    /// - Parameters:
    ///   - copy: must not have a WAL.
    ///   - localID: the ID of the new member.
    ///   - includesV3: whether to copy the keys of the v3 API. If true, the member must be stopped.
    ///     If false, it may be running, and the copy has all v2 writes that it had committed before
    ///     the call.
    package static func copy(
        _ source: DataDirectory, to copy: DataDirectory, localID: MemberID, clusterID: UInt64,
        includesV3: Bool, in fileSystem: any FileSystem & Sendable
    ) throws(BootstrapError) {
        do {
            let database = includesV3 ? try openUnused(source, in: fileSystem) : nil
            defer { database?.close() }
            let state = try SourceState.read(source, withV2Keys: !includesV3, in: fileSystem)
            let commit = try copyWAL(
                state, to: copy, localID: localID, clusterID: clusterID, includesV3: includesV3,
                in: fileSystem)
            if let database {
                try write(database.committedSnapshot(), to: copy.database, in: fileSystem)
            }
            let copied = try Backend.open(copy.database, in: fileSystem)
            if includesV3 {
                DatabaseRecords.replaceMembership(with: Cluster(), in: copied)
            } else {
                DatabaseRecords.setApplied(commit.index, commit.term, ConfState(), in: copied)
                try state.v2Keys?.save(in: copied)
            }
            try copied.commit()
            copied.close()
        } catch {
            throw error as? BootstrapError
                ?? BootstrapError("cannot copy \(source.root)", cause: error)
        }
    }

    private static func openUnused(
        _ source: DataDirectory, in fileSystem: any FileSystem & Sendable
    ) throws -> Backend {
        do throws(BackendError) {
            return try Backend.openReadOnly(source.database, in: fileSystem)
        } catch {
            guard case .file(let file) = error, file.kind == .locked else { throw error }
            throw BootstrapError(
                description:
                    "\(source.database) is in use, and --with-v3 needs a stopped member. To back "
                    + "up a running member, use `etcdctl snapshot save`")
        }
    }

    /// Writes the snapshot and the WAL of the copy, and returns its last committed entry.
    private static func copyWAL(
        _ state: SourceState, to copy: DataDirectory, localID: MemberID, clusterID: UInt64,
        includesV3: Bool, in fileSystem: any FileSystem
    ) throws -> WALSnapshot {
        let snapshot = state.snapshot
        let start = state.start
        var contents = state.log
        var version = try snapshot.map { try ClusterRecords.cluster(in: $0.data).version } ?? nil
        for position in contents.entries.indices {
            let entry = contents.entries[position]
            let payload = entry.kind == .normal ? try EntryPayload.decode(entry.data) : .empty
            version = payload.clusterVersion ?? version
            if !payload.isCopied(includesV3: includesV3) {
                contents.entries[position] = Entry(
                    term: entry.term, index: entry.index, kind: .normal, data: .empty)
            }
        }
        try fileSystem.createDirectory(copy.root, permissions: 0o700)
        try fileSystem.createDirectory(copy.snapshots, permissions: 0o700)
        if let release = version.flatMap({ SemanticVersion($0)?.settled }) {
            try setLastRelease(release, in: copy, fileSystem)
        }
        if let snapshot {
            try Snapshotter(fileSystem: fileSystem, directory: copy.snapshots).save(snapshot)
        }
        var metadata: [UInt8] = []
        WALMetadata(nodeID: localID.rawValue, clusterID: clusterID).encode(into: &metadata)
        let wal = try WAL.create(
            fileSystem: fileSystem, directory: copy.wal, metadata: Bytes(metadata),
            segmentBytes: Limits.walSegmentBytes)
        defer { wal.close() }
        if snapshot != nil { try wal.saveSnapshot(start) }
        try wal.append(
            entries: contents.entries, hardState: contents.hardState, mustSync: true)
        let commit = contents.hardState.commit
        let term = contents.entries.last { $0.index <= commit }?.term ?? start.term
        return WALSnapshot(index: commit, term: term)
    }

    private static func write(
        _ image: BackendSnapshot, to path: String, in fileSystem: any FileSystem
    ) throws {
        let output = try fileSystem.open(path, .replace, permissions: 0o600)
        defer { output.close() }
        var part = [UInt8](repeating: 0, count: 1 << 20)
        var offset = 0
        while offset < image.imageBytes {
            let count = try part.withUnsafeMutableBytes {
                try image.readImage(at: offset, into: $0)
            }
            try output.write(Array(part.prefix(count)), at: offset)
            ProcessedBytes.add(count)
            offset += count
        }
        try output.sync()
    }
}

/// The parts of a data directory that a copy needs, read while its member may run.
private struct SourceState {
    /// The number of attempts to read. One fails if the running member saves a snapshot or deletes
    /// a file at the wrong moment.
    private static let attemptsMax = 20

    let snapshot: Snapshot?
    let start: WALSnapshot
    /// The v2 keys from the database. From cluster version 3.6 on, snapshots do not contain them.
    private(set) var v2Keys: SavedV2Keys?
    private(set) var log: WALContents

    static func read(
        _ source: DataDirectory, withV2Keys: Bool, in fileSystem: any FileSystem
    ) throws -> SourceState {
        for _ in 1..<attemptsMax {
            if let state = try? SourceState(source, withV2Keys, fileSystem) { return state }
        }
        return try SourceState(source, withV2Keys, fileSystem)
    }

    /// Reads the snapshot first, then the v2 keys, and the WAL last. A member saves its v2 keys
    /// before a snapshot, so they are not older than the snapshot, and the WAL has all entries
    /// after them.
    private init(_ source: DataDirectory, _ withV2Keys: Bool, _ fileSystem: any FileSystem) throws {
        let files = Snapshotter(fileSystem: fileSystem, directory: source.snapshots)
        let snapshot = try files.loadNewest(recordedIn: source.wal).file
        let start = snapshot.map { WALSnapshot($0.metadata) } ?? WALSnapshot(index: 0, term: 0)
        var keys: SavedV2Keys?
        if withV2Keys {
            // A follower records a received snapshot before it replaces its database.
            let received = DatabaseRecords.receivedPath(start.index, in: source.snapshots)
            for path in [received, source.database] where keys == nil {
                if path == received, try fileSystem.info(path) == nil { continue }
                keys = try SavedV2Keys.load(unlocked: path, in: fileSystem)
            }
        }
        var log = try WAL.read(fileSystem: fileSystem, directory: source.wal, at: start)
        // The keys contain only committed entries, which the WAL may not show as such yet.
        if let status = keys?.status,
            log.entries.contains(where: { $0.index == status.index && $0.term == status.term })
        {
            log.hardState.commit = max(log.hardState.commit, status.index)
        }
        if log.hardState.commit > log.entries.last?.index ?? start.index {
            throw BootstrapError(
                description: "\(source.wal) lacks committed entries after the snapshot at index "
                    + "\(start.index)")
        }
        self.snapshot = snapshot
        self.start = start
        v2Keys = keys
        self.log = log
    }
}

extension EntryPayload {
    /// Whether a copy keeps this request. It omits the requests that publish a member's attributes,
    /// and v3 requests unless `includesV3`.
    fileprivate func isCopied(includesV3: Bool) -> Bool {
        switch self {
        case .empty: return false
        case .v2(let request): return ClusterRecords.member(publishingTo: request.path) == nil
        case .internalRequest(let request):
            switch request.kind {
            case .v2(let request): return ClusterRecords.member(publishingTo: request.path) == nil
            // Keep the cluster version, too: without it, the entries with v2 keys would have no
            // effect.
            case .v2Keys, .clusterVersionSet: return true
            case .clusterMemberAttributesSet: return false
            case .range(let range): return includesV3 || LineageChange(range)?.raisesV2Index == true
            default: return includesV3
            }
        }
    }

    /// The cluster version that the request sets.
    var clusterVersion: String? {
        switch self {
        case .v2(let request) where request.path == ClusterRecords.versionPath: request.value.text
        case .internalRequest(let request):
            if case .clusterVersionSet(let version) = request.kind { version } else { nil }
        default: nil
        }
    }
}

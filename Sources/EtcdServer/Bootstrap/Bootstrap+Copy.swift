//  Copies a data directory without its membership: `etcdctl backup`.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdWAL
package import Raft
package import RuntimeCore

extension Bootstrap {
    /// Copies the log, its newest snapshot and the database. A member that starts with
    /// `--force-new-cluster` continues the copy as a new cluster.
    ///
    /// Entries keep their indexes: those that are left out become empty.
    ///
    /// - Parameters:
    ///   - copy: must not have a log.
    ///   - localID: the id of the new member.
    ///   - includesV3: whether to copy the keys of the v3 API. The member must not run then, nor if
    ///     its cluster has version 3.6 or later, because the v2 keys are in the database, too.
    package static func copy(
        _ source: DataDirectory, to copy: DataDirectory, localID: MemberID, clusterID: UInt64,
        includesV3: Bool, in fileSystem: any FileSystem & Sendable
    ) throws(BootstrapError) {
        do {
            let database = try openUnused(source, in: fileSystem)
            defer { database?.close() }
            if includesV3, database == nil { throw isRunning(source) }
            let commit = try copyLog(
                source, to: copy, localID: localID, clusterID: clusterID, includesV3: includesV3,
                isRunning: database == nil, in: fileSystem)
            if includesV3, let database {
                try write(database.committedSnapshot(), to: copy.database, in: fileSystem)
            }
            let copied = try Backend.open(
                path: copy.database, in: fileSystem, buckets: V3State.buckets,
                settings: Backend.Settings())
            if includesV3 {
                DatabaseRecords.replaceMembership(with: Cluster(), in: copied)
            } else {
                DatabaseRecords.setApplied(commit.index, commit.term, ConfState(), in: copied)
            }
            try copied.commit()
            copied.close()
            if !includesV3, let database {
                try V2KeysRecords.keep(of: database, in: copy.database)
            }
        } catch {
            throw error as? BootstrapError
                ?? BootstrapError(description: "cannot copy \(source.root): \(error)")
        }
    }

    private static func isRunning(_ source: DataDirectory) -> BootstrapError {
        BootstrapError(
            description: "\(source.database) is in use: stop the member first, or save a running "
                + "one with `etcdctl snapshot save`")
    }

    /// Returns `nil` if a member uses the database.
    private static func openUnused(
        _ source: DataDirectory, in fileSystem: any FileSystem & Sendable
    ) throws(BackendError) -> Backend? {
        do throws(BackendError) {
            return try Backend.openReadOnly(
                path: source.database, in: fileSystem, buckets: V3State.buckets)
        } catch {
            if case .file(let file) = error, file.kind == .locked { return nil }
            throw error
        }
    }

    /// Returns the last committed entry.
    private static func copyLog(
        _ source: DataDirectory, to copy: DataDirectory, localID: MemberID, clusterID: UInt64,
        includesV3: Bool, isRunning: Bool, in fileSystem: any FileSystem
    ) throws -> WALSnapshot {
        let records = try WAL.validSnapshots(fileSystem: fileSystem, directory: source.log)
        let snapshot = try Snapshotter(fileSystem: fileSystem, directory: source.snapshots)
            .survey().compactMap { try? $0.content.get() }
            .first { file in
                records.contains {
                    $0.index == file.metadata.index && $0.term == file.metadata.term
                }
            }
        let start = WALSnapshot(
            index: snapshot?.metadata.index ?? 0, term: snapshot?.metadata.term ?? 0,
            confState: snapshot?.metadata.confState)
        var contents = try WAL.read(
            fileSystem: fileSystem, directory: source.log, at: start)
        var version = try snapshot.map { try V2State().restore($0).get().version } ?? nil
        for position in contents.entries.indices {
            let entry = contents.entries[position]
            let payload = entry.kind == .normal ? try EntryPayload.decode(entry.data) : .empty
            version = payload.clusterVersion ?? version
            if !payload.isCopied(includesV3: includesV3) {
                contents.entries[position] = Entry(
                    term: entry.term, index: entry.index, kind: .normal, data: .empty)
            }
        }
        if isRunning, let line = version.flatMap({ SemanticVersion($0)?.line }),
            line >= SemanticVersion(major: 3, minor: 6)
        {
            throw Bootstrap.isRunning(source)
        }
        try fileSystem.createDirectory(copy.root, permissions: 0o700)
        try fileSystem.createDirectory(copy.snapshots, permissions: 0o700)
        // The entry with the cluster version may be among those that are left out.
        if let release = version.flatMap({ SemanticVersion($0)?.settled }) {
            try setLastRelease(release, in: copy, fileSystem)
        }
        if let snapshot {
            try Snapshotter(fileSystem: fileSystem, directory: copy.snapshots).save(snapshot)
        }
        var metadata: [UInt8] = []
        LogMetadata(nodeID: localID.rawValue, clusterID: clusterID).encode(into: &metadata)
        let wal = try WAL.create(
            fileSystem: fileSystem, directory: copy.log, metadata: Bytes(metadata),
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
            if count == 0 { break }
            try output.write(Array(part.prefix(count)), at: offset)
            ProcessedBytes.add(count)
            offset += count
        }
        try output.sync()
    }
}

extension EntryPayload {
    /// Whether a copy contains the request: not those that change the membership.
    fileprivate func isCopied(includesV3: Bool) -> Bool {
        switch self {
        case .empty: return false
        case .v2(let request): return ClusterRecords.member(publishingTo: request.path) == nil
        case .internalRequest(let request):
            switch request.kind {
            case .v2(let request): return ClusterRecords.member(publishingTo: request.path) == nil
            case .v2Keys: return true
            case .clusterMemberAttributesSet: return false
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

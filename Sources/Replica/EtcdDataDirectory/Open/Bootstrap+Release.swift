//  The release of etcd to which a data directory belongs (Peers.md, "Versions").

import EtcdBackend
package import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Raft
package import RuntimeCore

extension DataDirectory {
    /// The file that names the release of etcd that this program last emulated in the directory.
    package var release: String { "\(member)/release" }
}

extension Bootstrap {
    /// The maximum size of an entry that sets the cluster version. Longer entries need no decoding.
    private static let versionEntryBytesMax = 128

    /// Returns the cluster version that a member keeps if it starts from these files; `nil` for a
    /// new member. Changes nothing.
    ///
    /// - Parameter snapshot: the membership in the newest snapshot.
    package static func versionToKeep(
        in directory: DataDirectory, _ fileSystem: any FileSystem & Sendable, opened: OpenedWAL,
        snapshot: Cluster
    ) -> SemanticVersion? {
        let logged = (lastVersion(in: opened.entries) ?? snapshot.version).flatMap {
            SemanticVersion($0)
        }
        if let version = logged?.settled { return version }
        // Ignore errors here. The startup opens the database again later, and reports them then.
        let backend = try? Backend.openReadOnly(directory.database, in: fileSystem)
        defer { backend?.close() }
        // A restored database has the version of its backup, until the new WAL sets one.
        if let backend, let version = DatabaseRecords.clusterVersion(in: backend)?.settled {
            return version
        }
        if let last = lastRelease(in: directory, fileSystem) { return last }
        if opened.snapshot == nil, opened.entries.allSatisfy({ $0.kind == .confChange }) {
            return nil
        }
        // An unknown release of etcd stopped before its cluster had a version. Choose the schema
        // version, because every release that writes this schema can run with it.
        return backend.flatMap { DatabaseRecords.schemaVersion(in: $0) } ?? .etcd33
    }

    /// Returns the cluster version from the last of `entries` that sets one. The search includes
    /// entries that are not known to be committed, because the WAL's commit index may lag. That is
    /// safe: a version is proposed only if this member has run as that version, or if it is the
    /// target of a downgrade.
    private static func lastVersion(in entries: [Entry]) -> String? {
        for entry in entries.reversed()
        where entry.kind == .normal && entry.data.count <= versionEntryBytesMax {
            if let version = (try? EntryPayload.decode(entry.data))?.clusterVersion {
                return version
            }
        }
        return nil
    }

    /// Returns the release that this program last emulated in the directory; `nil` if it never ran
    /// there.
    package static func lastRelease(in directory: DataDirectory, _ fileSystem: any FileSystem)
        -> SemanticVersion?
    {
        guard let bytes = try? fileSystem.contents(of: directory.release) else { return nil }
        return SemanticVersion(String(decoding: bytes, as: UTF8.self).prefix { $0 != "\n" })
    }

    /// Saves the release that `lastRelease` returns. It is needed for restarts before the cluster
    /// has a version.
    package static func setLastRelease(
        _ release: SemanticVersion, in directory: DataDirectory, _ fileSystem: any FileSystem
    ) throws(FileError) {
        if lastRelease(in: directory, fileSystem) == release.line { return }
        try fileSystem.replaceAtomically(
            directory.release, temporary: directory.release + ".tmp",
            with: Array("\(release.line)\n".utf8), permissions: 0o600)
    }
}

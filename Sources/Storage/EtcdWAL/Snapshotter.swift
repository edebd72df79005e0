//  Snapshot files `{term}-{index}.snap`: saves, finds and deletes them.

package import EtcdProto
package import Raft
package import RuntimeCore

/// The snapshot files of one member. Confined to one owner and thread.
package final class Snapshotter {
    package typealias Corruption = EncodedSnapshot.Corruption

    private static let suffix = ".snap"
    /// The suffix of a database that was received from the leader. The rest of the file name is the
    /// Raft index, without a term.
    private static let databaseSuffix = ".snap.db"
    /// The prefix of incomplete files, which etcd also removes.
    private static let temporaryPrefix = "tmp"

    private let fileSystem: any FileSystem
    let directory: String
    /// Whether the entry of `directory` in its parent directory has been made durable.
    private var isDirectoryDurable = false
    /// The name of the latest snapshot file that the WAL records. The next startup would use it.
    private(set) var newestInLog: String?
    /// The files that `loadNewest` could not decode.
    private var corrupted: Set<String> = []

    /// - Parameter directory: must exist.
    package init(fileSystem: any FileSystem, directory: String) {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        self.fileSystem = fileSystem
        self.directory = place.path
    }

    /// Writes a snapshot file, which is durable on return. Replaces a file with the same term and
    /// index. The caller must record the snapshot in the WAL before the next `purge`.
    package func save(_ snapshot: Snapshot) throws(WALError) {
        try save(EncodedSnapshot(snapshot))
    }

    package func save(_ file: EncodedSnapshot) throws(WALError) {
        try Self.write(file, to: directory, in: fileSystem, writer: "owner")
        try noteSaved(file.metadata)
    }

    /// Writes the same file as `save`, on one other thread at a time. The owner of the directory
    /// may write that file meanwhile, too, and must call `noteSaved` afterwards.
    package static func save(
        _ file: EncodedSnapshot, to directory: String, in fileSystem: any FileSystem
    ) throws(WALError) {
        try write(file, to: directory, in: fileSystem, writer: "other")
    }

    /// Takes over a file that has been written. The caller must record the snapshot in the WAL
    /// before the next `purge`.
    package func noteSaved(_ metadata: SnapshotMetadata) throws(WALError) {
        if !isDirectoryDurable {
            try withFileErrors { () throws(FileError) in try fileSystem.syncAncestors(of: directory)
            }
            isDirectoryDurable = true
        }
        newestInLog = HexPair.text(
            metadata.term.rawValue, metadata.index.rawValue, suffix: Snapshotter.suffix)
    }

    /// - Parameter writer: ends the name of the temporary file.
    private static func write(
        _ file: EncodedSnapshot, to directory: String, in fileSystem: any FileSystem, writer: String
    ) throws(WALError) {
        let metadata = file.metadata
        let name = HexPair.text(metadata.term.rawValue, metadata.index.rawValue, suffix: "")
        let temporary = "\(directory)/\(temporaryPrefix)-\(name)-\(writer)"
        do throws(FileError) {
            try fileSystem.replaceAtomically(
                "\(directory)/\(name)\(suffix)", temporary: temporary, permissions: 0o600,
                file.write)
        } catch {
            _ = try? fileSystem.remove(temporary)
            throw WALError(error)
        }
    }

    /// Returns the latest snapshot that the WAL in `walDirectory` records, and the latest recorded
    /// snapshot that has a usable file. Changes nothing.
    ///
    /// The WAL segments before the latest snapshot file are read only if that file is not usable.
    package func loadNewest(recordedIn walDirectory: String) throws(WALError) -> (
        record: WALSnapshot?, file: Snapshot?
    ) {
        func load(from index: LogIndex) throws(WALError) -> (record: WALSnapshot?, file: Snapshot?)
        {
            let records = try WAL.validSnapshots(
                fileSystem: fileSystem, directory: walDirectory, from: index)
            return (records.max { $0.index < $1.index }, try loadNewest(matching: records))
        }
        let names = try withFileErrors { () throws(FileError) in try list() }
        if let latest = names.compactMap({ HexPair.parse($0, suffix: Snapshotter.suffix)?.1 })
            .max()
        {
            let found = try load(from: LogIndex(latest))
            if found.file?.metadata.index.rawValue == latest { return found }
        }
        return try load(from: 0)
    }

    /// Returns the names of all files; none if the directory is missing.
    private func list() throws(FileError) -> [String] {
        try fileSystem.info(directory) == nil ? [] : fileSystem.list(directory)
    }

    /// The paths of the files that `loadNewest` could not decode, until `removeLeftOvers`.
    package var corruptedPaths: [String] { corrupted.sorted().map { "\(directory)/\($0)" } }

    /// Renames the corrupted files that `loadNewest` has found to `*.broken`, and deletes the
    /// temporary files that an interrupted write has left.
    package func removeLeftOvers() throws(WALError) {
        try withFileErrors { () throws(FileError) in
            for name in try list() {
                let path = "\(directory)/\(name)"
                if name.hasPrefix(Snapshotter.temporaryPrefix) || name.hasPrefix("db.tmp") {
                    try fileSystem.remove(path)
                } else if corrupted.contains(name) {
                    try fileSystem.rename(path, to: path + ".broken")
                }
            }
        }
        corrupted = []
    }

    /// Returns the latest usable snapshot that is among `records`, the snapshot records of the WAL.
    /// Returns `nil` if there is none. Changes nothing.
    ///
    /// Skips corrupted files, and snapshots without data, which a leader that runs etcd 3.8 sends.
    /// A file that cannot be read is an error, because its content may be valid.
    package func loadNewest(matching records: [WALSnapshot]) throws(WALError) -> Snapshot? {
        try withFileErrors { () throws(FileError) in
            let names = try list()
            // Sorted by term, then by index.
            let candidates = names.filter { $0.hasSuffix(Snapshotter.suffix) }.sorted(by: >)
            for name in candidates {
                // Do not read large files that are not needed.
                if let (term, index) = HexPair.parse(name, suffix: Snapshotter.suffix),
                    !records.contains(where: {
                        $0.term.rawValue == term && $0.index.rawValue == index
                    })
                {
                    continue
                }
                guard case .success(let snapshot) = try read(name) else {
                    corrupted.insert(name)
                    continue
                }
                if snapshot.data.isEmpty { continue }
                let metadata = snapshot.metadata
                if records.contains(where: {
                    $0.index == metadata.index && $0.term == metadata.term
                }) {
                    newestInLog = name
                    return snapshot
                }
            }
            return nil
        }
    }

    /// Returns the path for the file of a snapshot.
    package func path(of snapshot: WALSnapshot) -> String {
        let name = HexPair.text(
            snapshot.term.rawValue, snapshot.index.rawValue, suffix: Snapshotter.suffix)
        return "\(directory)/\(name)"
    }

    /// Returns all snapshot files, latest first, with their content or error. Changes nothing.
    package func survey() throws(WALError) -> [(
        path: String, content: Result<Snapshot, Corruption>
    )] {
        try withFileErrors { () throws(FileError) in
            let names = try fileSystem.list(directory)
                .filter { $0.hasSuffix(Snapshotter.suffix) }.sorted(by: >)
            var files: [(path: String, content: Result<Snapshot, Corruption>)] = []
            for name in names {
                let content = try read(name).flatMap { Snapshotter.check($0, named: name) }
                files.append(("\(directory)/\(name)", content))
            }
            return files
        }
    }

    private func read(_ name: String) throws(FileError) -> Result<Snapshot, Corruption> {
        try EncodedSnapshot.decode(LongBytes(contentsOf: "\(directory)/\(name)", in: fileSystem))
    }

    private static func check(_ snapshot: Snapshot, named name: String) -> Result<
        Snapshot, Corruption
    > {
        let metadata = snapshot.metadata
        let wanted = HexPair.text(metadata.term.rawValue, metadata.index.rawValue, suffix: suffix)
        guard name == wanted else {
            return .failure(
                Corruption(description: "the name does not match the content, which is \(wanted)"))
        }
        return .success(snapshot)
    }

    /// Deletes all but the latest `number` snapshot files, and the received databases that are
    /// older than the latest snapshot. A `number` of 0 keeps all files, as in etcd.
    ///
    /// The latest snapshot that the WAL records is always kept. Otherwise a member that crashes
    /// before it has recorded a newer one would have no snapshot to start from.
    ///
    /// - Parameter applied: received databases with a higher index are kept, because the member may
    ///   still have to install them.
    /// - Returns: the paths of the deleted files.
    package func purge(keeping number: Int, applied: LogIndex = LogIndex(.max)) throws(WALError)
        -> [String]
    {
        guard number > 0 else { return [] }
        return try withFileErrors { () throws(FileError) in
            let names = try fileSystem.list(directory)
            let snapshots = names.compactMap { name in
                HexPair.parse(name, suffix: Snapshotter.suffix).map { (name, index: $0.1) }
            }.sorted { $0.0 < $1.0 }
            var obsolete = snapshots.dropLast(number).map(\.0).filter { $0 != newestInLog }
            if let newest = snapshots.last?.index {
                obsolete += names.filter { name in
                    guard name.hasSuffix(Snapshotter.databaseSuffix),
                        let index = HexPair.number(
                            name.dropLast(Snapshotter.databaseSuffix.count))
                    else { return false }
                    return index < newest && index <= applied.rawValue
                }
            }
            let paths = obsolete.map { "\(directory)/\($0)" }
            for path in paths { try fileSystem.remove(path) }
            if !paths.isEmpty { try fileSystem.syncDirectory(directory) }
            return paths
        }
    }
}

@available(*, unavailable)
extension Snapshotter: Sendable {}

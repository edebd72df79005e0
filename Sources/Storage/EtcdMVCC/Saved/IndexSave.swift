//  Saves the key index in the background, while writes continue.

package import RuntimeCore

/// The directory that contains the saved key indexes. It is separate from etcd's directories,
/// because etcd logs a warning about every unknown file in those.
package struct IndexFiles: Sendable {
    let directory: String
    let fileSystem: any FileSystem & Sendable

    package init(directory: String, in fileSystem: any FileSystem & Sendable) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    func path(_ id: UInt64) -> String {
        "\(directory)/\(String(id, radix: 16, width: 16))"
    }

    /// Deletes all files except that of `id`: older indexes, and the files of interrupted saves.
    func removeAll(but id: UInt64?) throws(FileError) {
        guard try fileSystem.info(directory) != nil else { return }
        for name in try fileSystem.list(directory) {
            let path = "\(directory)/\(name)"
            if path != id.map({ self.path($0) }) { try fileSystem.remove(path) }
        }
    }
}

/// A save of the key index to a file, in progress. The caller spreads its steps over time, so that
/// it uses little disk bandwidth and memory.
///
/// The file contains all changes up to the revision `first`. It also contains some later ones,
/// since writes continue between the steps. The next startup applies the changes after `first`
/// again, and skips those that the file already has (Ordering.md, *saved index*).
package struct IndexSave: Sendable {
    package enum Outcome: Sendable {
        /// The file is not complete yet. Call `next` on this value.
        case partial(IndexSave)
        /// The file is complete and durable. Pass this value to `MVCCStore.accept`, and call `next`
        /// once more after the next commit of the database.
        case complete(IndexSave)
        /// The older files have been deleted, and the save is over.
        case finished
        /// The save was abandoned, because a compaction has changed the index or a received
        /// snapshot has replaced it.
        case obsolete
        case failed(FileError)
    }

    let id: UInt64
    /// The current revision when the save began.
    let first: Int64
    /// The store's count of unsaved changes when the save began.
    let changes: Int
    package private(set) var bytes = 0
    package private(set) var keys: UInt64 = 0
    private let files: IndexFiles
    private let reader: StoreReader
    private let compactRevision: Int64
    private let replacements: Int
    private var crc: UInt32 = 0
    /// The key at which the next leaf to save begins; `nil` after the last leaf.
    private var position: [UInt8]? = []
    private var isAccepted = false

    init(_ reader: StoreReader, id: UInt64, changes: Int, in files: IndexFiles) {
        self.id = id
        self.changes = changes
        self.files = files
        self.reader = reader
        first = reader.currentRevision
        compactRevision = reader.compactRevision
        replacements = reader.compactionHashes.replacements
    }

    /// Whether the store has been neither compacted nor replaced since the save began.
    var isCurrent: Bool {
        reader.compactRevision == compactRevision
            && reader.compactionHashes.replacements == replacements
    }

    /// Executes the next step; call it on a background thread.
    package consuming func next() -> Outcome {
        do throws(FileError) {
            if isAccepted {
                try files.removeAll(but: id)
                return .finished
            }
            guard try write() else {
                try files.fileSystem.remove(files.path(id))
                return .obsolete
            }
            guard position == nil else { return .partial(self) }
            isAccepted = true
            return .complete(self)
        } catch {
            try? files.fileSystem.remove(files.path(id))
            return isCurrent ? .failed(error) : .obsolete
        }
    }

    /// Writes and fsyncs the next block of leaves. Returns false if a compaction has made the save
    /// obsolete.
    private mutating func write() throws(FileError) -> Bool {
        let path = files.path(id)
        var output: [UInt8] = []
        if bytes == 0 {
            // Fails if the data directory has been deleted, which must not be created again.
            _ = try files.fileSystem.list(parentPath(of: files.directory))
            try files.fileSystem.createDirectory(files.directory, permissions: 0o700)
            output = IndexFile.header(id)
            crc = output.withUnsafeBytes { CRC32C.extend(0, with: $0) }
        }
        let file = try files.fileSystem.open(
            path, bytes == 0 ? .replace : .readWrite, permissions: 0o600)
        defer { file.close() }
        var block = IndexBlockEncoder()
        while let key = position, block.bytes.count < reader.settings.savedStepBytes {
            let isCurrent = reader.state.read { state in
                guard state.compactRevision == compactRevision else { return false }
                let (leaf, next) = key.withUnsafeBytes { state.index.leaf(for: $0) }
                block.append(leaf, state.index.pasts)
                position = next
                return true
            }
            if !isCurrent { return false }
        }
        keys += block.keys
        if block.keys > 0 { output += block.finish(&crc) }
        if position == nil { output += IndexBlockEncoder.end(keys: keys, crc) }
        try file.write(output, at: bytes)
        try file.sync()
        bytes += output.count
        if position == nil {
            try files.fileSystem.syncDirectory(files.directory)
            try files.fileSystem.syncDirectory(parentPath(of: files.directory))
        }
        return true
    }
}

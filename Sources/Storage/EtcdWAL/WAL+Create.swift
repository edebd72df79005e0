//  Creates a new WAL.

import EtcdProto
package import Raft
package import RuntimeCore

extension WAL {
    /// Returns whether the directory contains a WAL. Throws if the directory cannot be listed,
    /// because the caller might otherwise create a new WAL over an existing one.
    package static func exists(fileSystem: any FileSystem, directory: String) throws(WALError)
        -> Bool
    {
        do throws(FileError) {
            return try fileSystem.list(directory).contains { $0.hasSuffix(SegmentName.suffix) }
        } catch {
            if error.kind == .notFound { return false }
            throw WALError(error)
        }
    }

    /// Creates a WAL. On return the WAL and its parent directories are durable.
    ///
    /// The first segment gets its name only when it is complete, so a crash leaves either no WAL or
    /// a complete one. An existing directory is not replaced, because it may be a symbolic link or
    /// the mount point of a separate disk.
    ///
    /// - Parameters:
    ///   - metadata: identifies the member and cluster; repeated in every segment.
    ///   - entries: the initial entries.
    package static func create(
        fileSystem: any FileSystem, directory: String, metadata: Bytes, entries: [Entry] = [],
        hardState: HardState = .initial, segmentBytes: Int
    ) throws(WALError) -> WAL {
        let place = WALDirectory(fileSystem: fileSystem, path: directory)
        guard try !exists(fileSystem: fileSystem, directory: place.path) else {
            throw WALError(.exists, "\(place.path) already contains a WAL")
        }
        let name = SegmentName(sequence: 0, firstIndex: 0)
        let path = place.path(of: name)
        let temporary = "\(path).tmp"
        var encoder = FrameEncoder()
        encoder.begin(checksum: 0)
        encoder.appendChecksum()
        encoder.append(metadata: metadata)
        encoder.append(WALSnapshot(index: 0, term: 0))
        for entry in entries { encoder.append(entry) }
        if hardState != .initial { encoder.append(hardState) }
        let head = encoder.bytes
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.createDirectory(
                place.path, permissions: WALDirectory.directoryPermissions)
            return try fileSystem.open(
                temporary, .replace, permissions: WALDirectory.filePermissions)
        }
        do throws(FileError) {
            try file.lock(.fcntl)
            try file.preallocate(to: segmentBytes)
            try file.write(head, at: 0)
            try file.sync()
            try fileSystem.rename(temporary, to: path)
            try fileSystem.syncDirectory(place.path)
            try fileSystem.syncAncestors(of: place.path)
        } catch {
            file.close()
            _ = try? fileSystem.remove(temporary)
            throw WALError(error)
        }
        return WAL(
            directory: place, metadata: metadata, segmentBytes: segmentBytes, finished: [],
            tail: Tail(
                segment: HeldSegment(name: name, path: path, file: file), offset: head.count,
                fileBytes: max(head.count, segmentBytes)),
            checksum: encoder.checksum, lastIndex: entries.last?.index ?? 0,
            hardState: hardState)
    }
}

//  Storage for received databases until they replace the state (Protocol/peer-and-disk.md 4).

package import NIOCore
package import RuntimeCore
import Synchronization

/// Storage for received databases. All methods block and are called on background threads.
package protocol SnapshotFiles: Sendable {
    /// Creates an empty file with a temporary name.
    func create() throws -> any SnapshotFile
}

/// A database or a long message that is being received. One call at a time, and none after
/// `commit`, `take` or `discard`, except `discard` after a failure.
package protocol SnapshotFile: Sendable {
    func append(_ part: ByteBuffer) throws
    /// Makes the content durable under the name for `index`.
    func commit(index: UInt64) throws
    /// Deletes the file, and returns its content, which stays readable.
    func take() throws -> LongBytes
    /// Deletes the file.
    func discard()
}

/// The directory of the `.snap` files. A database is named `tmp-db-N` while it is received, then
/// `{index}.snap.db`.
package final class SnapshotDirectory: SnapshotFiles {
    private let path: String
    private let fileSystem: any FileSystem & Sendable
    private let check: @Sendable (_ path: String, _ index: UInt64) throws -> Void
    private let created = Atomic<UInt64>(0)

    /// - Parameter check: checks a complete file after its fsync, before it gets the name for that
    ///   index. Throws to reject the file.
    package init(
        path: String, fileSystem: any FileSystem & Sendable,
        check: @escaping @Sendable (_ path: String, _ index: UInt64) throws -> Void = { _, _ in }
    ) {
        self.path = path
        self.fileSystem = fileSystem
        self.check = check
    }

    package func create() throws -> any SnapshotFile {
        let number = created.wrappingAdd(1, ordering: .sequentiallyConsistent).oldValue
        // An existing file of that name is left over from an earlier run.
        return try SnapshotTemporaryFile(
            temporary: "\(path)/tmp-db-\(number)", directory: path, fileSystem: fileSystem,
            check: check)
    }

    /// Returns the name of a snapshot's database.
    package static func name(index: UInt64) -> String {
        String(index, radix: 16, width: 16) + ".snap.db"
    }
}

/// A received database under its temporary name. Its lock is never contended: calls come one at a
/// time, but from different threads.
private final class SnapshotTemporaryFile: SnapshotFile {
    private struct State {
        let file: any File
        var path: String
        var size = 0
        /// The size of the file at the last fsync. At most `size`.
        var syncedSize = 0
    }

    private let directory: String
    private let fileSystem: any FileSystem & Sendable
    private let check: @Sendable (_ path: String, _ index: UInt64) throws -> Void
    private let state: Locked<State>

    init(
        temporary: String, directory: String, fileSystem: any FileSystem & Sendable,
        check: @escaping @Sendable (_ path: String, _ index: UInt64) throws -> Void
    ) throws(FileError) {
        self.directory = directory
        self.fileSystem = fileSystem
        self.check = check
        state = Locked(
            State(
                file: try fileSystem.open(temporary, .replace, permissions: 0o600),
                path: temporary))
    }

    func append(_ part: ByteBuffer) throws {
        try state.withLock { state in
            try state.file.write(Array(part.readableBytesView), at: state.size)
            state.size += part.readableBytes
            // Calls fsync in steps, so that the last fsync does not delay the WAL for long.
            if state.size - state.syncedSize >= SnapshotLimits.unsyncedBytesMax {
                try state.file.sync()
                state.syncedSize = state.size
            }
        }
    }

    func commit(index: UInt64) throws {
        try state.withLock { state in
            // In this order, so that the final name always refers to a complete file.
            try state.file.sync()
            state.file.close()
            try check(state.path, index)
            let path = "\(directory)/\(SnapshotDirectory.name(index: index))"
            try fileSystem.rename(state.path, to: path)
            state.path = path
            try fileSystem.syncDirectory(directory)
        }
    }

    func take() throws -> LongBytes {
        defer { discard() }
        return try state.withLock { try LongBytes($0.file) }
    }

    func discard() {
        state.withLock { state in
            state.file.close()
            // If this fails, the file is deleted at the next startup.
            try? fileSystem.remove(state.path)
        }
    }
}

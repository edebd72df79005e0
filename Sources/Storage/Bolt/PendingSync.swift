//  The second phase of a commit, which makes the written pages durable.

import RuntimeCore

/// The remaining work of a commit whose pages have been written: an fsync, the write of the meta
/// page, a second fsync, and possibly a truncation of the file.
///
/// `WriteTransaction.commitUnsynced` creates it, and `Database.finish` completes it. The database
/// writes nothing in between, so only this object writes to the file.
package final class PendingSync: Sendable {
    private enum Phase {
        case waiting
        case done(Result<Void, FileError>)
        case cancelled
    }

    private let phase = Locked(Phase.waiting)
    /// The database file. It is used only while `phase` is locked.
    nonisolated(unsafe) private let file: any File
    private let meta: [UInt8]
    private let offset: Int
    /// The size to which the file is truncated; `nil` if it keeps its size.
    let truncatedBytes: Int?

    init(_ file: any File, meta: [UInt8], at offset: Int, truncatingTo truncatedBytes: Int?) {
        self.file = file
        self.meta = meta
        self.offset = offset
        self.truncatedBytes = truncatedBytes
    }

    /// Fsyncs the pages, writes and fsyncs the meta page, and then truncates the file. Can be
    /// called on any thread. A second call only waits for the first one.
    ///
    /// - Parameter finished: called at the end of the first call, before any other call returns.
    package func run(finished: () -> Void = {}) {
        phase.withLock { phase in
            guard case .waiting = phase else { return }
            do throws(FileError) {
                try file.sync()
                // This write is the commit point. It overwrites the older of the two meta pages.
                try file.write(meta, at: offset)
                try file.sync()
                phase = .done(.success(()))
                // The file may be truncated only now, when neither meta page refers to its end. A
                // failure is harmless: the file keeps its size.
                if let truncatedBytes { try? file.truncate(to: truncatedBytes) }
            } catch {
                phase = .done(.failure(PendingSync.final(error)))
            }
            finished()
        }
    }

    /// Turns an error for a full disk into an I/O error, so that the caller does not retry. After a
    /// failed fsync the content of the disk is unknown.
    private static func final(_ error: FileError) -> FileError {
        FileError(
            kind: error.kind == .noSpace ? .inputOutput : error.kind, operation: error.operation,
            path: error.path, reason: error.reason)
    }

    /// Returns the result of `run`, and calls `run` first if necessary.
    func outcome() -> Result<Void, FileError> {
        run()
        return phase.withLock { phase in
            if case .done(let result) = phase { result } else { .success(()) }
        }
    }

    /// Waits for a `run` in progress, and prevents later ones. Call it before the file is closed.
    func cancel() {
        phase.withLock { phase in
            if case .waiting = phase { phase = .cancelled }
        }
    }
}

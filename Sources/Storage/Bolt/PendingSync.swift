//  The second phase of a commit, which makes the written pages durable.

import RuntimeCore

/// The syncs of one commit, with the write of its meta page between them, and the end of the file
/// that the commit no longer needs.
///
/// Created by `WriteTransaction.commitUnsynced` and completed by `Database.finish`. The database
/// writes nothing in between, so that only this object uses the file.
package final class PendingSync: Sendable {
    private enum Phase {
        case waiting
        case done(Result<Void, FileError>)
        case cancelled
    }

    private let phase = Locked(Phase.waiting)
    /// Only used under the lock.
    nonisolated(unsafe) private let file: any File
    private let meta: [UInt8]
    private let offset: Int
    /// The new size of the file; `nil` if it stays.
    let truncatedBytes: Int?

    init(_ file: any File, meta: [UInt8], at offset: Int, truncatingTo truncatedBytes: Int?) {
        self.file = file
        self.meta = meta
        self.offset = offset
        self.truncatedBytes = truncatedBytes
    }

    /// Syncs the pages, writes the meta page and syncs it, then truncates the file. Can be called
    /// on any thread. A second call only waits for the first one.
    ///
    /// - Parameter finished: called at the end of the first call, before any other returns.
    package func run(finished: () -> Void = {}) {
        phase.withLock { phase in
            guard case .waiting = phase else { return }
            do throws(FileError) {
                try file.sync()
                // The commit point. The slot contains the state before the previous one.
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

    /// The content of the device is unknown now, so even an error for a full disk must not be
    /// retried.
    private static func final(_ error: FileError) -> FileError {
        FileError(
            kind: error.kind == .noSpace ? .inputOutput : error.kind, operation: error.operation,
            path: error.path, reason: error.reason)
    }

    /// Returns the result of `run`, which is called if that has not happened yet.
    func outcome() -> Result<Void, FileError> {
        run()
        return phase.withLock { phase in
            if case .done(let result) = phase { result } else { .success(()) }
        }
    }

    /// Called before the file is closed. Waits for a `run` in progress and prevents later ones.
    func cancel() {
        phase.withLock { phase in
            if case .waiting = phase { phase = .cancelled }
        }
    }
}

//  Opens the database file of a stopped member or a backup.

import CommandLineParser
package import EtcdBackend
import EtcdConfig
import EtcdDataDirectory
package import EtcdMVCC
import EtcdStateMachine
package import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// How long a command waits for another process to release a database: `--timeout`.
package struct LockTimeout: Sendable {
    /// Does not wait.
    package static let none = LockTimeout(nanoseconds: 1)

    /// The timeout; 0 waits indefinitely.
    let nanoseconds: Int64
}

extension ToolInvocation {
    var lockTimeout: LockTimeout { LockTimeout(nanoseconds: nanoseconds("timeout")) }
}

extension Backend {
    /// Shows the progress of an operation that reads or copies the whole database.
    func showingProgress<Result, Failure: Error>(
        _ action: String, _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        try ProgressLine.during("\(action) \(path)", of: views.inUseBytes, body)
    }

    /// Opens the key store. This reads the whole database to build the index of keys.
    package func openStore() throws(MVCCError) -> MVCCStore {
        try showingProgress("reading") { () throws(MVCCError) in
            try MVCCStore.open(backend: self)
        }
    }
}

extension DataDirectory {
    /// Shows the progress of an operation that reads the whole WAL.
    func showingProgress<Result, Failure: Error>(
        _ action: String, _ body: () throws(Failure) -> Result
    ) throws(Failure) -> Result {
        let files = PosixFileSystem()
        let names = (try? files.list(wal)) ?? []
        let sizes = names.map { (try? files.info("\(wal)/\($0)"))??.size ?? 0 }
        return try ProgressLine.during("\(action) \(wal)", of: sizes.reduce(0, +), body)
    }
}

package enum DatabaseFile {
    private static let pollMicroseconds: UInt32 = 50_000
    private static let quietNanoseconds: UInt64 = 1_000_000_000

    /// Opens a file read-only.
    package static func open(
        _ path: String, timeout: LockTimeout = .none
    ) throws(ToolError) -> Backend {
        let files = PosixFileSystem()
        try checkPresent(path, in: files)
        return try whenFree(path, timeout) { () throws(BackendError) in
            try Backend.openReadOnly(path: path, in: files, buckets: V3State.buckets)
        }
    }

    /// Opens an existing file for writing, as defragmentation and migration need it.
    static func openForWriting(_ path: String, timeout: LockTimeout) throws(ToolError) -> Backend {
        let files = PosixFileSystem()
        // Opening it for writing would create a missing one.
        try checkPresent(path, in: files)
        return try whenFree(path, timeout) { () throws(BackendError) in
            try Backend.open(path: path, in: files, buckets: [], settings: Backend.Settings())
        }
    }

    /// Throws if `path` does not exist or is a directory.
    static func checkPresent(
        _ path: String, in files: PosixFileSystem = PosixFileSystem()
    ) throws(ToolError) {
        do throws(FileError) {
            guard let info = try files.info(path) else {
                throw FileError(
                    kind: .notFound, operation: "stat", path: path,
                    reason: "No such file or directory")
            }
            if info.isDirectory {
                throw FileError(
                    kind: .isDirectory, operation: "open", path: path, reason: "Is a directory")
            }
        } catch {
            throw ToolError(error)
        }
    }

    /// Retries `open` while another process has locked the file, until the timeout.
    private static func whenFree(
        _ path: String, _ timeout: LockTimeout, _ open: () throws(BackendError) -> Backend
    ) throws(ToolError) -> Backend {
        let clock = SystemClock()
        let start = clock.monotonic()
        var isReported = false
        while true {
            let problem: ToolError
            do throws(BackendError) {
                return try open()
            } catch {
                problem = ToolError(error)
                guard case .file(let file) = error, file.kind == .locked else { throw problem }
            }
            let waited = clock.monotonic().nanoseconds(since: start)
            if timeout.nanoseconds != 0, waited >= UInt64(max(0, timeout.nanoseconds)) {
                throw ToolError(
                    "failed to open database: \(problem.message)", exitCode: ToolExit.locked)
            }
            if waited > quietNanoseconds, !isReported {
                isReported = true
                ToolOutput.note(
                    "waiting for another process to release the database", ["path": path])
            }
            usleep(pollMicroseconds)
        }
    }
}

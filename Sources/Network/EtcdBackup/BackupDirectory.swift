//  Backups in a directory, which may be a network file system that the members share.

import EtcdBackupPolicy
import Glibc
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// A backup store in a directory. While a file is being written, its name begins with a dot and
/// ends with `.part`.
struct BackupDirectory: BackupStore {
    private static let partSuffix = ".part"
    /// How many files of a listing are examined within one timeout.
    private static let filesPerStep = 1_000
    /// How many of the newest backups the probe opens. Each voter may have made one of them.
    private static let probedBackups = 7
    /// Threads for this store alone, because a file system that hangs never gives them back.
    private static let threads = {
        let pool = NIOThreadPool(numberOfThreads: 4)
        pool.start()
        return pool
    }()

    let path: String
    let limits: StoreLimits
    var url: String { "file://\(path)" }

    init(_ path: String, limits: StoreLimits = StoreLimits()) {
        self.path = path
        self.limits = limits
    }

    func probe() async throws(BackupError) {
        try await blocking { files in
            try SharedFiles.createDirectory(path)
            let file = "\(path)/.probe.\(UInt64.random(in: 0 ... .max))"
            try files.open(file, .replace, permissions: 0o600).close()
            try files.remove(file)
        }
        // Otherwise only a restore would show that this user cannot read the backups of others.
        let names = try await blocking { try $0.list(path) { BackupName($0) != nil } }
        for name in names.suffix(Self.probedBackups) {
            try await blocking(for: name) { files in
                do throws(FileError) {
                    try files.open("\(path)/\(name)", .read, permissions: 0o600).close()
                } catch {
                    if error.kind == .permissionDenied { throw error }
                }
            }
        }
    }

    func list(prefix: String, after: String?, before: String?) async throws(BackupError)
        -> [StoredFile]
    {
        let folder = folder(of: prefix)
        let names = try await blocking(for: folder) { files -> [String] in
            guard try files.info("\(path)/\(folder)") != nil else { return [] }
            return try files.list("\(path)/\(folder)") {
                let name = folder + $0
                return name > after ?? "" && name.hasPrefix(prefix)
                    && before.map { name < $0 } ?? true
            }.map { folder + $0 }
        }
        var found: [StoredFile] = []
        for start in stride(from: 0, to: names.count, by: Self.filesPerStep) {
            found += try await blocking(for: folder) { files in
                try names[start...].prefix(Self.filesPerStep).compactMap { name -> StoredFile? in
                    // Another member may just have deleted the file.
                    guard let info = try files.info("\(path)/\(name)"), !info.isDirectory else {
                        return nil
                    }
                    return StoredFile(name: name, size: info.size)
                }
            }
        }
        return found
    }

    func write(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws(BackupError) {
        // Two members may write backups of the same name.
        let flat = name.replacing("/", with: "+")
        let incomplete = "\(path)/.\(flat).\(UInt64.random(in: 0 ... .max))\(Self.partSuffix)"
        try await blocking { files in
            let parent = parentPath(of: "\(path)/\(name)")
            try SharedFiles.createDirectory(parent)
            // The folder may be older than the sharing of the store.
            if flat != name { SharedFiles.share(parent, like: path) }
            // Another member may still be writing an incomplete file that is less than a day old.
            if BackupName(name) != nil {
                try removeIncomplete(
                    files, before: SystemClock().now().wall.advanced(bySeconds: -86_400))
            }
            try files.open(incomplete, .replace, permissions: 0o600).close()
            SharedFiles.share(incomplete, like: path)
        }
        do {
            var offset = 0
            while offset < size {
                // The member's own files may grow during the backup.
                if BackupName(name) != nil || SegmentName(name) != nil {
                    try await requireSpace(size - offset)
                }
                let bytes = try await part(offset, min(limits.partBytes, size - offset))
                let start = offset
                try await blocking { files in
                    let file = try files.open(incomplete, .readWrite, permissions: 0o600)
                    defer { file.close() }
                    try file.write(bytes, at: start)
                    try file.sync()
                }
                offset += bytes.count
            }
            try await blocking { files in
                try files.rename(incomplete, to: "\(path)/\(name)")
                if flat != name { try files.syncDirectory("\(path)/\(folder(of: name))") }
                try files.syncDirectory(path)
            }
        } catch {
            // Clean up in a new task, because `blocking` runs no work for a cancelled task.
            await Task { try? await blocking { try $0.remove(incomplete) } }.value
            throw BackupError(url, error)
        }
    }

    func read(_ name: String, at offset: Int, count: Int) async throws(BackupError) -> [UInt8] {
        try await blocking(for: name) { files in
            let file = try files.open("\(path)/\(name)", .read, permissions: 0o600)
            defer { file.close() }
            return try file.read(at: offset, count: count)
        }
    }

    func remove(_ name: String) async throws(BackupError) {
        try await blocking(for: folder(of: name)) { files in
            do throws(FileError) {
                try files.remove("\(path)/\(name)")
            } catch {
                if error.kind != .notFound { throw error }
            }
            try files.syncDirectory(path)
        }
    }

    func reclaimSpace() async {
        try? await blocking { try removeIncomplete($0, before: WallTime(unixNanoseconds: .max)) }
    }

    func space() async -> BackupSpace? { try? await blocking { _ in limits.space(path) } }

    private func requireSpace(_ bytes: Int) async throws(BackupError) {
        guard let space = try await blocking({ _ in limits.space(path) }), space.spareBytes < bytes
        else { return }
        let reserve = ", and \(SizeText.text(space.reserve)) stay free for the member's own data"
        throw BackupError(
            "\(path) has \(SizeText.text(space.freeBytes)) free, but the new file needs "
                + SizeText.text(bytes) + (space.reserve > 0 ? reserve : ""), kind: .full)
    }

    /// Deletes the incomplete files of backups and segments that were begun before `limit`.
    private func removeIncomplete(_ files: PosixFileSystem, before limit: WallTime) throws {
        for name in try files.list(path) where name.hasSuffix(Self.partSuffix) {
            let parts = name.replacing("+", with: "/").split(separator: ".").prefix(2)
            let stem = parts.joined(separator: ".")
            guard let time = BackupName(stem)?.time ?? SegmentName(stem)?.end, time < limit else {
                continue
            }
            try? files.remove("\(path)/\(name)")
        }
    }

    /// Runs file operations on a thread that may block. If they hang, this throws, but they may
    /// still take effect later.
    ///
    /// - Parameter name: the file or folder whose permissions matter; empty for the store itself.
    private func blocking<Value: Sendable>(
        for name: String = "", _ body: @escaping @Sendable (PosixFileSystem) throws -> Value
    ) async throws(BackupError) -> Value {
        do {
            try Task.checkCancellation()
            let seconds = limits.stallSeconds.reduce(0, +)
            let deadline = NIODeadline.now() + .seconds(seconds)
            let loop = MultiThreadedEventLoopGroup.singleton.any()
            let result = loop.makePromise(of: Value.self)
            let timer = loop.scheduleTask(deadline: deadline) {
                result.fail(BackupError("\(url): timeout: no response for \(seconds) s"))
            }
            defer { timer.cancel() }
            Self.threads.submit { _ in
                if .now() < deadline { result.completeWith(Result { try run(body, for: name) }) }
            }
            return try await result.futureResult.get()
        } catch {
            let failure = BackupError(url, error)
            guard let advice = Platform.current.advice(for: AdviceTopic(of: error)) else {
                throw failure
            }
            throw BackupError("\(failure); \(advice)", kind: failure.kind)
        }
    }

    /// Runs file operations on the calling thread, and names the cause of a denied access.
    private func run<Value>(_ body: (PosixFileSystem) throws -> Value, for name: String) throws
        -> Value
    {
        do {
            return try SharedFiles.withAccess(to: "\(path)/\(name)") { try body(PosixFileSystem()) }
        } catch let error as FileError where error.adviceTopic == .permissionDenied {
            guard Platform.current == .host, let cause = SharedFiles.foreignOwner(of: error.path)
            else { throw error }
            throw BackupError(
                "\(url): \(error); \(cause); see troubleshooting.md#a-shared-backup-directory")
        }
    }
}

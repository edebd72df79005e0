//  The interface of backup stores: directories and S3 buckets.

package import EtcdBackupPolicy
package import EtcdConfig
package import RuntimeCore

/// A place that holds backup files, named by a URL. Each method may be called from any task.
package protocol BackupStore: Sendable {
    /// The URL of the store, such as `s3://bucket/prefix`.
    var url: String { get }
    var limits: StoreLimits { get }

    /// Tests access to the store, and throws if it cannot accept backups. Leaves no file in it.
    func probe() async throws(BackupError)

    /// Returns the files whose names begin with `prefix`, sorted by name. Omits incomplete ones.
    /// Names and the prefix may begin with one folder, as in `archive-1f/`.
    ///
    /// - Parameters:
    ///   - after: omits the names that do not sort after it.
    ///   - before: omits the names that do not sort before it.
    func list(prefix: String, after: String?, before: String?) async throws(BackupError)
        -> [StoredFile]

    /// Writes a file atomically, and replaces any file of the same name.
    ///
    /// - Parameter part: returns `count` bytes of the content at `offset`. Called in order, once
    ///   for each part. A part has at most `limits.partBytes`.
    func write(
        _ name: String, size: Int, part: (_ offset: Int, _ count: Int) async throws -> [UInt8]
    ) async throws(BackupError)

    /// Returns up to `count` bytes; fewer only at the end of the file.
    func read(_ name: String, at offset: Int, count: Int) async throws(BackupError) -> [UInt8]

    /// Deletes a file. A missing file is not an error, because another member may have deleted it.
    func remove(_ name: String) async throws(BackupError)

    /// Deletes the incomplete files of all members, after a write has failed for lack of space.
    func reclaimSpace() async

    /// Measures the free space; `nil` if the store does not tell.
    func space() async -> BackupSpace?
}

/// How much time, space and memory the user of a store can give it. The defaults suit a tool.
package struct StoreLimits: Sendable {
    /// The timeouts of a member. They are short, because a backup pins the database, and because
    /// the member tries again by itself.
    package static let memberStallSeconds: [Int64] = [5, 20]

    /// How long each attempt of a request may make no progress. A directory has one attempt, for
    /// the sum of these times.
    package var stallSeconds: [Int64] = [10, 30, 90]
    /// Called on any thread before a stalled request is sent again.
    package var reportStall: @Sendable (BackupError) -> Void = { _ in }
    /// Returns the space in a directory, if some of it must stay free. It may block.
    package var space: @Sendable (_ path: String) -> BackupSpace? = { _ in nil }

    /// How much of a file is read or written at a time; a whole number of MiB.
    private(set) var partBytes = BackupTransfer.partBytes

    package init() {}

    /// The size of the steps in which a part is produced. It is a multiple of age's chunks.
    var stepBytes: Int { partBytes / 16 }

    /// Lowers the size of parts to the share for backups. Reading a backup holds up to four parts.
    package mutating func fit(into memory: MemoryShares) {
        partBytes = max(1, (memory.backupBytes / 4) >> 20) << 20
    }
}

extension BackupStore {
    package func list(prefix: String) async throws(BackupError) -> [StoredFile] {
        try await list(prefix: prefix, after: nil, before: nil)
    }

    /// Returns the folder of a name, with its slash; empty if the name has none.
    func folder(of name: String) -> String {
        name.lastIndex(of: "/").map { String(name[...$0]) } ?? ""
    }

    /// Writes a short text as a file.
    package func write(_ name: String, text: String) async throws(BackupError) {
        try await write(name, size: text.utf8.count) { Array(text.utf8.dropFirst($0).prefix($1)) }
    }

    /// Returns all files that members have written: backups, their digests, and reports.
    package func files() async throws(BackupError) -> [StoredFile] {
        try await list(prefix: "etcd-")
    }

    /// Returns the backups of all backup lines, sorted by the times in their names.
    package func backups() async throws(BackupError) -> [StoredBackup] {
        try await files().compactMap { StoredBackup($0) }
    }
}

package enum BackupStores {
    /// Throws if a file that the store needs cannot be used as it is now. Connects to nothing.
    package static func checkFiles(of settings: BackupSettings, environment: [String: String])
        throws(BackupError)
    {
        _ = try open(settings.location, settings.s3, environment: environment)
        guard case .bucket = settings.location, !settings.s3.credentialsFile.isEmpty else { return }
        try S3Profile(credentialsFile: settings.s3.credentialsFile, environment)
            .checkCredentials(file: settings.s3.credentialsFile)
    }

    /// Returns the store at a URL. Connects only when it is used.
    ///
    /// - Parameter environment: the variables of AWS's tools and of proxies.
    package static func open(
        _ location: BackupLocation, _ settings: S3Settings = S3Settings(),
        environment: [String: String] = [:], limits: StoreLimits = StoreLimits()
    ) throws(BackupError) -> any BackupStore {
        switch location {
        case .directory(let path): BackupDirectory(path, limits: limits)
        case .bucket(let name, let prefix):
            try S3Bucket(name, prefix: prefix, settings, environment: environment, limits: limits)
        }
    }
}

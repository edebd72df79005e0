//  The file from which an undo or an import is resumed, or an import is taken back.

import CommandLineParser
import EtcdMembership
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

extension KeyFile {
    /// Reads the file that `--resume` names.
    static func attempt(at path: String) throws(ToolError) -> (KeyFile, Attempt) {
        guard isOwn(path) else {
            throw .arguments(
                "--resume takes the file that an undo or an import printed, but \"\(path)\" does "
                    + "not exist, or belongs to another user. A successful undo deletes its file.")
        }
        let file = try KeyFile(path: path)
        guard let attempt = file.attempt else {
            throw .arguments(
                "no undo or import has saved \(path); omit --resume to import an export")
        }
        return (file, attempt)
    }

    /// The directory of the saved files: `TMPDIR`, or else `/var/tmp`, which survives
    /// a reboot.
    private static var folder: String {
        if let given = getenv("TMPDIR"), given.pointee != 0 { return String(cString: given) }
        return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
    }

    /// Returns the paths of the files that unfinished undos have left for this cluster.
    static func saved(for cluster: String) -> [String] {
        let names = (try? PosixFileSystem().list(folder)) ?? []
        return names.filter { $0.hasPrefix("etcd-undo-\(cluster)-") && $0.hasSuffix(".json") }
            .map { "\(folder)/\($0)" }.filter(isOwn)
    }

    /// Returns whether a file exists and belongs to this user. Other users can create files in the
    /// same directory.
    private static func isOwn(_ path: String) -> Bool {
        var info = stat()
        return lstat(path, &info) == 0 && info.st_uid == geteuid()
    }

    /// Writes these keys durably to a new file that only this user can read, and returns its path.
    func save(for cluster: String) throws(FileError) -> String {
        // The name is random, so that an attacker cannot put a symbolic link there first.
        let command: String = attempt?.replaced == nil ? "undo" : "import"
        let name =
            "etcd-\(command)-\(cluster)-\(String(SystemEntropy.seed() | 1 << 63, radix: 16)).json"
        let files = PosixFileSystem()
        let progress = ProgressLine("saving the keys for --resume")
        defer { progress.finish() }
        let path = "\(Self.folder)/\(name)"
        do throws(FileError) {
            try files.replaceAtomically(
                path, temporary: "\(path).part", with: bytes, permissions: 0o600)
        } catch {
            try? files.remove("\(path).part")
            throw error
        }
        return path
    }
}

extension KeyFile.Attempt {
    /// Returns access to the keys of this attempt.
    ///
    /// - Throws: unless the cluster is that of the attempt, with the same history.
    func keys(savedAt path: String, _ invocation: ToolInvocation) async throws(ToolError)
        -> any UndoKeys
    {
        let keys: any UndoKeys =
            isV2
            ? try await V2UndoKeys(
                try await CommandSettings(invocation), path: range.key, isTransfer: replaced != nil)
            : V3UndoKeys(try await CommandContext(invocation), range)
        let found = try await keys.clusterID()
        guard found == cluster else {
            throw ToolError("\(path) is for cluster \(cluster), but this is \(found)")
        }
        // Revisions of another lineage do not show what has changed since the first attempt.
        if await keys.v3?.lineageID().differs(from: history) == true {
            throw ToolError(
                "the cluster has been restored or bootstrapped again since this file was saved. "
                    + "Nothing was changed; `import` can write the keys of the file.")
        }
        return keys
    }
}

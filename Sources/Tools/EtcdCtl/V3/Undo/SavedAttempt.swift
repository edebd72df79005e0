//  The file from which an undo or an import is resumed, or an import is taken back.

import CommandLineParser
import Crypto
import EtcdMembership
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

extension KeyFile {
    /// Reads the file that `--resume` names.
    static func attempt(at path: String) throws(ToolError) -> (KeyFile, Attempt) {
        let file = try KeyFile(try SavedFile.read(path), name: path, within: .copy)
        guard let attempt = file.attempt else {
            throw .arguments(
                "no undo or import has saved \(path); omit --resume to import an export")
        }
        return (file, attempt)
    }
}

/// The files of undos and imports, by the names that `--resume` takes.
///
/// That of a finished import may have the only copy of the old values, but nobody may ever need it.
/// So it is encrypted, and its name is the path, a colon and the key, which is stored nowhere.
enum SavedFile {
    /// For how long the file of an import is kept.
    static let days = 7
    private static let ending = ".sealed"
    /// The plaintext is encrypted in parts of this size, to which a nonce and a tag are added.
    private static let partBytes = 1 << 20

    /// The directory of the saved files: `TMPDIR`, or else `/var/tmp`, which survives a reboot.
    private static var folder: String {
        if let given = getenv("TMPDIR"), given.pointee != 0 { return String(cString: given) }
        return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp"
    }

    /// Writes keys durably to a new file that only this user can read, and returns its path.
    static func save(_ file: KeyFile, for cluster: String) throws(ToolError) -> String {
        // The name is random, so that an attacker cannot put a symbolic link there first.
        let command: String = file.attempt?.replaced == nil ? "undo" : "import"
        let number = String(SystemEntropy.seed() | 1 << 63, radix: 16)
        let progress = ProgressLine("saving the keys for --resume")
        defer { progress.finish() }
        let path = "\(folder)/etcd-\(command)-\(cluster)-\(number).json"
        let content = file.bytes
        // It must be possible to read the file again, also once it is encrypted.
        guard content.count + content.count / 1_000 <= InputLimit.copy.bytesMax else {
            throw InputLimit.copy.error("the file")
        }
        try write(content, to: path)
        return path
    }

    /// Replaces a file atomically by one that only this user can read.
    static func write(_ content: [UInt8], to path: String) throws(ToolError) {
        do throws(FileError) {
            try PosixFileSystem().replaceAtomically(
                path, temporary: "\(path).part", with: content, permissions: 0o600)
        } catch {
            remove("\(path).part")
            throw ToolError(error)
        }
    }

    /// Writes an encrypted copy of a plain file, and returns its name; `nil` if there is none.
    static func seal(_ name: String) -> String? {
        let secret = RandomText.make()
        guard parts(of: name).key == nil, let content = try? PosixFileSystem().contents(of: name),
            let sealed = try? map(
                content, by: partBytes, { try ChaChaPoly.seal($0, using: key(secret)).combined }),
            (try? write(sealed, to: name + ending)) != nil
        else { return nil }
        return "\(name)\(ending):\(secret)"
    }

    fileprivate static func read(_ name: String) throws(ToolError) -> [UInt8] {
        let (path, key) = parts(of: name)
        guard age(of: path) != nil else {
            throw .arguments(
                "--resume takes the file that an undo or an import printed last, but \"\(path)\" "
                    + "does not exist, or belongs to another user. A successful undo deletes its "
                    + "file.")
        }
        let content = try ToolInput.all(of: path, within: .copy)
        guard path.hasSuffix(ending) else { return content }
        guard let key,
            let opened = try? map(
                content, by: partBytes + 28,
                { try ChaChaPoly.open(ChaChaPoly.SealedBox(combined: $0), using: key) })
        else {
            throw .arguments(
                "\(path) is encrypted. Give the whole name that the import printed, with the key "
                    + "after its colon.")
        }
        return opened
    }

    private static func map(
        _ text: [UInt8], by step: Int, _ change: (ArraySlice<UInt8>) throws -> some Sequence<UInt8>
    ) throws -> [UInt8] {
        var result: [UInt8] = []
        result.reserveCapacity(text.count + text.count / 1_000)
        for start in stride(from: 0, to: text.count, by: step) {
            result += try change(text[start...].prefix(step))
        }
        return result
    }

    static func remove(_ name: String) { try? PosixFileSystem().remove(parts(of: name).path) }

    /// Deletes the old files of imports, also of killed ones.
    static func removeExpired(except kept: String?) {
        for path in own(start: "etcd-import-", end: "")
        where age(of: path) ?? 0 > days * 86_400 && kept?.hasPrefix(path) != true {
            remove(path)
        }
    }

    /// Returns the paths of the files that unfinished undos have left for this cluster.
    static func undos(for cluster: String) -> [String] {
        own(start: "etcd-undo-\(cluster)-", end: ".json")
    }

    private static func own(start: String, end: String) -> [String] {
        ((try? PosixFileSystem().list(folder)) ?? [])
            .filter { $0.hasPrefix(start) && $0.hasSuffix(end) }
            .map { "\(folder)/\($0)" }.filter { age(of: $0) != nil }
    }

    /// Returns the seconds since a file was written; `nil` unless it belongs to this user. Other
    /// users can create files in the same directory.
    private static func age(of path: String) -> Int? {
        var info = stat()
        guard lstat(path, &info) == 0, info.st_uid == geteuid() else { return nil }
        return time(nil) - info.st_mtim.tv_sec
    }

    private static func parts(of name: String) -> (path: String, key: SymmetricKey?) {
        guard let colon = name.lastIndex(of: ":"), name[..<colon].hasSuffix(ending) else {
            return (name, nil)
        }
        return (String(name[..<colon]), key(String(name[colon...].dropFirst())))
    }

    private static func key(_ secret: String) -> SymmetricKey {
        SymmetricKey(data: SHA256.hash(data: Array(secret.utf8)))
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

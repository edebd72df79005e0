//  The rules by which keys become files, and files become keys.

import EtcdToolSupport
import RuntimeCore

/// The path of a file is the rest of its key after a prefix, byte for byte.
enum KeyPath {
    static let slash = UInt8(ascii: "/")
    static let nameBytesMax = 255
    /// The longest path that all common systems accept.
    static let bytesMax = 1_024
    /// A directory has this file while an export changes it.
    static let unfinished = Bytes(".etcd-export-unfinished")

    /// The names that version control, editors and file managers use, in lower case.
    private static let toolNames: Set<Bytes> = Set(
        [
            ".bzr", ".bzrignore", ".ds_store", ".editorconfig", ".hg", ".hgignore", ".hgtags",
            ".idea", ".jj", ".svn", ".vscode", "desktop.ini", "thumbs.db",
        ].map { Bytes($0) } + [unfinished])
    private static let toolPatterns: [(start: Bytes, end: Bytes)] = [
        (".git", ""), ("._", ""), (".#", ""), ("#", "#"), ("", "~"), (".", ".swp"), (".", ".swo"),
    ].map { (Bytes($0), Bytes($1)) }

    /// Whether one of these names can begin with each byte, in either case.
    private static let toolLetters: [Bool] = (0...255).map { (byte: UInt8) in
        (toolNames + toolPatterns.map(\.start)).contains { !$0.isEmpty && $0[0] == byte | 32 }
    }

    /// Returns whether a file or a directory with this name belongs to a tool, and has no keys.
    static func isOfTool(_ name: Bytes) -> Bool {
        guard !name.isEmpty, toolLetters[Int(name[0])] || name[name.count - 1] == UInt8(ascii: "~")
        else { return false }
        let lower = Bytes(name.array.map { 65...90 ~= $0 ? $0 + 32 : $0 })
        return toolNames.contains(lower)
            || toolPatterns.contains { lower.hasPrefix($0.start) && lower.hasSuffix($0.end) }
    }

    /// Returns why a path cannot be that of a file; `nil` if it can.
    static func flaw(of path: Bytes) -> String? {
        if path.isEmpty { return "it is the prefix itself, so its file would have no name" }
        if path.count > bytesMax { return "its path would be longer than \(bytesMax) bytes" }
        if path.firstIndex(of: 0) != nil { return "a path cannot have a zero byte" }
        for name in names(in: path) {
            if name.isEmpty { return "a path cannot have //, or a slash at its start or end" }
            if name.equals(".") || name.equals("..") { return "a file cannot be named . or .." }
            if name.count > nameBytesMax {
                return "a file cannot have a name of more than \(nameBytesMax) bytes"
            }
            if isOfTool(name) { return "it has a name that version control or an editor uses" }
        }
        return nil
    }

    /// Returns the parts between the slashes.
    static func names(in path: Bytes) -> [Bytes] { path.split(at: slash) }

    /// Returns the directories that contain these paths, without final slashes.
    static func parents(of paths: some Sequence<Bytes>) -> Set<Bytes> {
        var parents: Set<Bytes> = []
        for var path in paths {
            while let end = path.withUnsafeBytes({ $0.lastIndex(of: slash) }) {
                path = path.prefix(end)
                guard parents.insert(path).inserted else { break }
            }
        }
        return parents
    }

    /// Returns the longest start that the keys share, up to a slash and without a zero byte.
    static func commonDirectory(of keys: some Collection<Bytes>) -> Bytes {
        guard let first = keys.min(), let last = keys.max() else { return .empty }
        let shared = zip(first.array, last.array).prefix { $0 == $1 && $0 != 0 }.map(\.0)
        return first.prefix(shared.lastIndex(of: slash).map { $0 + 1 } ?? 0)
    }

    /// Returns the prefix of the keys of a directory. That of v2 keys gets both its slashes.
    ///
    /// - Throws: if a v3 prefix ends within a name, which is what a forgotten slash looks like.
    static func prefix(_ given: Bytes, isV2: Bool) throws(ToolError) -> Bytes {
        if isV2 {
            let names = given.array.split(separator: slash)
            let isClean = !names.contains { $0.count <= 2 && $0.allSatisfy { $0 == 46 } }
            // The member would drop an empty name, which is what an unset variable leaves.
            guard isClean, !given.text.utf8.contains([slash, slash]) else {
                throw .arguments("the v2 path \(given.shellText) has //, or a name . or ..")
            }
            return Bytes([slash] + names.flatMap { $0 + [slash] })
        }
        if let last = given.text.last, last.isLetter || last.isNumber {
            throw .arguments(
                "the prefix \(given.shellText) also selects keys such as "
                    + "\((given + Bytes("2/a")).shellText). End it with a separator, as in "
                    + (given + [slash]).shellText)
        }
        return given
    }
}

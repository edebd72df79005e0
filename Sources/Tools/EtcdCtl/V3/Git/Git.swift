//  Runs git, and hashes files as it does.

import Crypto
import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// A directory as git sees it.
struct Git {
    /// A hook of git sets variables that name its own repository, wherever the command runs.
    private static let line =
        "unset CDPATH GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE GIT_COMMON_DIR GIT_OBJECT_DIRECTORY; "
        + "cd -P -- \"$1\" && shift && LC_ALL=C exec git \"$@\""

    let directory: Bytes
    /// The path of the directory within its repository, with a final slash. It is empty at the top.
    var folder = Bytes.empty
    private var options: [Bytes] = []
    private(set) var usesSHA256 = false
    /// The answer of `rev-parse`; `nil` if there is no sign of a repository.
    private(set) var probe: ShellCommand?

    /// Stands for a place outside of git.
    init() { directory = .empty }

    init(_ directory: Bytes) {
        self.directory = directory
        let files = PosixFileSystem()
        let path = Bytes((files.resolved(directory.text) ?? "") + "/")
        var tops = KeyPath.parents(of: [path]).filter { Self.exists($0 + Bytes("/.git")) }
        // The work tree of a bare repository has no `.git`.
        let named = ["GIT_DIR", "GIT_WORK_TREE"].compactMap { (name: String) -> Bytes? in
            getenv(name).flatMap { files.resolved(String(cString: $0)) }.map { Bytes($0) }
        }
        if named.count == 2, path.hasPrefix(named[1] + [KeyPath.slash]),
            tops.allSatisfy({ $0 < named[1] })
        {
            options = [Bytes("--git-dir"), named[0], Bytes("--work-tree"), named[1]]
            tops = [named[1]]
        }
        guard let top = tops.max() else { return }
        folder = path.dropFirst(top.count + 1)
        // An old git prints a flag that it does not know, and has only SHA-1.
        probe = run("rev-parse --is-inside-work-tree --show-object-format --git-dir")
        usesSHA256 = probe?.bytes.hasPrefix(Bytes("true\nsha256\n")) == true
    }

    static func exists(_ path: Bytes) -> Bool { (try? PosixFileSystem().info(path.text)) != nil }

    /// Runs git with `words`, which blanks separate, and then with `arguments`.
    func run(_ words: String, _ arguments: [Bytes] = [], input: Bytes = .empty) -> ShellCommand {
        let all = [directory] + options + words.split(separator: " ").map { Bytes($0) } + arguments
        return ShellCommand(line: Self.line, arguments: all, input: input)
    }

    /// Returns the fields of an output in which a zero byte ends each.
    ///
    /// - Parameter paths: the standard input.
    func fields(_ words: String, paths: [Bytes] = []) throws(ToolError) -> [Bytes] {
        // Without the dot, a name that begins with a colon would be a pattern.
        let result = run(words, input: Bytes(paths.flatMap { "./".utf8 + $0.array + [0] }))
        // The exit code 1 without a message means that nothing has matched.
        guard result.hasSucceeded || result.exitCode == 1 && result.errors.isEmpty else {
            throw failure(result)
        }
        return result.bytes.split(at: 0).dropLast()
    }

    func failure(_ result: ShellCommand) -> ToolError {
        var text = Array("git cannot tell which files of \(directory.shellText) are keys:".utf8)
        for line in result.errors.split(at: UInt8(ascii: "\n")) where !line.isEmpty {
            text += "\n  ".utf8
            GoString.escapeInvisible(line, into: &text)
        }
        return ToolError(Bytes(text).text + "\nNothing was changed.")
    }

    /// Returns a command for the user.
    func command(_ words: String) -> String {
        "git -C \(([directory] + options).map(\.shellText).joined(separator: " ")) \(words)"
    }

    /// Returns the name of the object that has these bytes, in hexadecimal.
    func objectName(of value: Bytes) -> String {
        func name<Function: HashFunction>(_ start: Function) -> String {
            var hash = start
            Bytes("blob \(value.count)\0").withUnsafeBytes { hash.update(bufferPointer: $0) }
            value.withUnsafeBytes { hash.update(bufferPointer: $0) }
            return hash.finalize().map { String($0, radix: 16, width: 2) }.joined()
        }
        return usesSHA256 ? name(SHA256()) : name(Insecure.SHA1())
    }

    /// Returns whether git refuses a path, because Windows would take it for `.git`.
    static func rejects(_ path: Bytes) -> Bool {
        guard path.firstIndex(of: 92) ?? path.firstIndex(of: 126) != nil else { return false }
        return path.array.split { $0 == KeyPath.slash || $0 == 92 }.contains { name in
            let stem = name.prefix { $0 != 58 }.reversed().drop { $0 == 32 || $0 == 46 }.reversed()
            return [".git", "git~1"].contains(String(decoding: stem, as: UTF8.self).lowercased())
        }
    }
}

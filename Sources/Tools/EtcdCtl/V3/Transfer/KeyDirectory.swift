//  A directory with one file for each key.

import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The files below a directory, by their paths. Nothing outside of it is read or written.
final class KeyDirectory {
    /// The content of a directory, apart from what belongs to tools.
    struct Listing {
        /// The paths in the order of their bytes.
        var files: [Bytes] = []
        var directories: [Bytes] = []
        /// The entries that are no part of their work tree.
        var ignored: [Bytes] = []
        /// The marker files of exports that have ended before they had written all files.
        var unfinished: [Bytes] = []
    }

    /// The size of the largest file that is taken for a value.
    private static let valueBytesMax = 64 << 20

    let name: String
    let git: Git
    private let root: PosixDirectory
    /// The work trees of the last listing, by the starts of their paths.
    private var checkouts: [Bytes: Checkout] = [:]
    /// The ignored paths of the last listing, in lower case, because git may ignore the case.
    private var ignored: Set<String> = []
    /// Why git could not be asked for the last listing.
    private var failure: ToolError?

    /// Why the last listing lacks files of a checkout.
    var gap: ToolError? { checkouts.sorted { $0.key < $1.key }.compactMap(\.value.gap).first }
    /// The directories on the way to the last file.
    private var opened: [(name: Bytes, directory: PosixDirectory)] = []

    init(_ name: String) throws(ToolError) {
        self.name = name
        git = Git(Bytes(name))
        do throws(FileError) { root = try PosixDirectory(name) } catch { throw ToolError(error) }
    }

    /// Lists all files and directories. In a work tree, git tells which files are keys.
    ///
    /// - Throws: if there is anything else, such as a symbolic link.
    func list() throws(ToolError) -> Listing {
        let progress = ProgressLine("listing \(name)", unit: "files")
        defer { progress.finish() }
        var listing = Listing()
        var obstacles: [Obstacle] = []
        checkouts = [:]
        failure = nil
        // Each directory, with the start of the paths of its checkout.
        var open: [(start: Bytes, top: Bytes)] = [(.empty, .empty)]
        enter(git, at: .empty)
        while let (start, outer) = open.popLast() {
            var top = outer
            progress.advance(to: listing.files.count, of: 0)
            let entries = try at(start) { parent, _ throws(FileError) in try parent.entries() }
            func belongs(_ path: Bytes) -> Bool {
                checkouts[top]?.paths.contains(path.dropFirst(top.count)) != false
            }
            if !start.isEmpty, entries.contains(where: { $0.name.equals(".git") }),
                case let path = start.prefix(start.count - 1), belongs(path)
            {
                top = start
                enter(Git(Bytes(name + "/") + path), at: start)
            }
            for (name, kind) in entries {
                if name == KeyPath.unfinished { listing.unfinished.append(start + name) }
                if KeyPath.isOfTool(name) { continue }
                let path = start + name
                switch kind {
                case .directory where path.count <= KeyPath.bytesMax:
                    listing.directories.append(path)
                    open.append((path + [KeyPath.slash], top))
                case _ where !belongs(path): listing.ignored.append(path)
                case _ where path.count > KeyPath.bytesMax, .directory:
                    let reason = "the path is longer than \(KeyPath.bytesMax) bytes"
                    obstacles.append(Obstacle(name: path, reason: reason))
                case .file: listing.files.append(path)
                case .link:
                    let reason = "a symbolic link could lead out of the directory"
                    obstacles.append(Obstacle(name: path, reason: reason))
                case .other:
                    obstacles.append(Obstacle(name: path, reason: "it is not a regular file"))
                }
            }
        }
        guard obstacles.isEmpty else {
            throw ToolError("\(name) has entries that cannot be keys", obstacles)
        }
        listing.files = listing.files.radixSorted()
        listing.directories = listing.directories.radixSorted()
        ignored = Set(listing.ignored.map { $0.text.lowercased() })
        return listing
    }

    private func enter(_ git: Git, at start: Bytes) {
        do throws(ToolError) { checkouts[start] = try Checkout(git) } catch { failure = error }
    }

    /// Returns the content of all files, each with `prefix` before its path.
    func keys(below prefix: Bytes) throws(ToolError) -> KeySet {
        let listing = try list()
        if let error = failure ?? gap { throw error }
        let files = PosixFileSystem()
        let above = KeyPath.parents(of: [Bytes(files.resolved(name) ?? "")])
            .map { "\($0.text)/\(KeyPath.unfinished.text)" }.filter { (try? files.info($0)) != nil }
        if let marker = listing.unfinished.first.map({ "\(name)/\($0.text)" }) ?? above.first {
            throw ToolError(
                "an export has not finished, so files may be missing or incomplete. Repeat it, or "
                    + "restore the files and delete \(Bytes(marker).shellText)")
        }
        if let first = listing.ignored.min() {
            guard !listing.files.isEmpty else {
                throw ToolError(
                    "git ignores all files of \(name), such as \(first.shellText). Add those that "
                        + "are keys with `git add --force`, or copy them out of the work tree.")
            }
            let text = "Leftovers and files that git ignores are not keys"
            OutputText.line("\(text): \(listing.ignored.count), such as \(quoted: first)")
                .printAsNote()
        } else if checkouts.isEmpty, let code = git.probe?.exitCode, code != 0 {
            let cause: String =
                code == ShellCommand.notFound ? "is not installed" : "finds no repository"
            ToolOutput.writeError("git \(cause), so .gitignore and submodules are not checked.\n")
        }
        let progress = ProgressLine("reading \(name)", of: listing.files.count, unit: "files")
        defer { progress.finish() }
        var keys = KeySet()
        keys.pairs.reserveCapacity(listing.files.count)
        let limit = InputLimit.source
        var bytes = 0
        for path in listing.files {
            guard let value = try read(path, bytesMax: min(Self.valueBytesMax, limit.bytesMax))
            else {
                let reason = "the limit for a file is 64 MiB, or a sixth of the memory"
                throw ToolError("\(name) is too large", [Obstacle(name: path, reason: reason)])
            }
            bytes += value.count
            guard listing.files.count <= limit.keysMax(in: bytes) else { throw limit.error(name) }
            let key = prefix + path
            keys.pairs[key] = KeyValue(key: key, value: value)
            progress.advance(to: keys.pairs.count, of: listing.files.count)
        }
        return keys
    }

    // MARK: Questions to git, after a listing

    /// Asks each checkout about its own paths. The arguments of `question` are the checkout, the
    /// start of its paths, and the rests of these.
    private func ask<Answer>(
        about paths: [Bytes], _ question: (Checkout, Bytes, [Bytes]) throws(ToolError) -> [Answer]
    ) throws(ToolError) -> [Answer] {
        var rest = paths
        var answers: [Answer] = []
        for (start, checkout) in checkouts.sorted(by: { $0.key > $1.key }) {
            let own = rest.filter { $0.hasPrefix(start) }.map { $0.dropFirst(start.count) }
            rest.removeAll { $0.hasPrefix(start) }
            if !own.isEmpty { answers += try question(checkout, start, own) }
        }
        return answers
    }

    /// Returns the paths whose files would not be keys.
    func ignored(among paths: [Bytes]) throws(ToolError) -> Set<Bytes> {
        // git takes no path that leads through a link.
        let known = Set(
            paths.filter { path in
                !ignored.isEmpty
                    && KeyPath.parents(of: [path]).union([path]).contains {
                        ignored.contains($0.text.lowercased())
                    }
            })
        return known.union(
            try ask(about: paths.filter { !known.contains($0) }) {
                checkout, start, paths throws(ToolError) in
                try checkout.ignored(among: paths).map { start + $0 }
            })
    }

    /// Returns the files that git can restore.
    func unmodified(among paths: [Bytes]) throws(ToolError) -> [Bytes] {
        try ask(about: paths) { checkout, start, paths throws(ToolError) in
            try checkout.unmodified(among: paths).map { start + $0 }
        }
    }

    /// See `Checkout.doubts`.
    func doubts(about changes: [UndoChange], below prefix: Bytes) throws(ToolError) -> [Obstacle] {
        if checkouts.isEmpty { return [] }
        let puts = Dictionary(
            uniqueKeysWithValues: changes.filter { $0.value != nil }.map {
                ($0.key.dropFirst(prefix.count), $0)
            })
        return try ask(about: Array(puts.keys).radixSorted()) {
            checkout, start, paths throws(ToolError) in
            try checkout.doubts(
                about: paths.compactMap { path in puts[start + path].map { (path, $0) } }
            )
            .map { Obstacle(name: prefix + start + $0.name, reason: $0.reason) }
        }
    }

    // MARK: Single files

    /// Returns the content of a file; `nil` if it has more than `bytesMax`.
    func read(_ path: Bytes, bytesMax: Int = valueBytesMax) throws(ToolError) -> Bytes? {
        try at(path) { parent, name throws(FileError) in try parent.read(name, bytesMax: bytesMax) }
    }

    /// Calls `body` with the directory that contains `path`, and with the last name of `path`.
    ///
    /// - Parameter creates: whether to create missing directories, for this user only.
    func at<Result>(
        _ path: Bytes, creates: Bool = false,
        _ body: (PosixDirectory, Bytes) throws(FileError) -> Result
    ) throws(ToolError) -> Result {
        var names = KeyPath.names(in: path)
        let last = names.removeLast()
        let shared = zip(opened, names).prefix { $0.name == $1 }.count
        opened.removeLast(opened.count - shared)
        do throws(FileError) {
            for name in names.dropFirst(shared) {
                let parent = opened.last?.directory ?? root
                opened.append((name, try parent.directory(name, creating: creates ? 0o700 : nil)))
            }
            return try body(opened.last?.directory ?? root, last)
        } catch {
            let text: OutputText = "\(error.operation) \(quoted: error.path)"
            throw ToolError("\(Bytes(text.bytes).text): \(ToolError.lowered(error.reason))")
        }
    }
}

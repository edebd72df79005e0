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
        /// The marker files of exports that have ended before they had written all files.
        var unfinished: [Bytes] = []
    }

    /// The size of the largest file that is taken for a value.
    private static let valueBytesMax = 64 << 20

    let name: String
    private let root: PosixDirectory
    /// The directories on the way to the last file.
    private var opened: [(name: Bytes, directory: PosixDirectory)] = []

    init(_ name: String) throws(ToolError) {
        self.name = name
        do throws(FileError) { root = try PosixDirectory(name) } catch { throw ToolError(error) }
    }

    /// Returns the path of a directory within its git repository, with a final slash. It is empty
    /// at the top of a repository, and outside of one.
    static func pathInRepository(of name: String) -> Bytes {
        let files = PosixFileSystem()
        let path = Bytes((files.resolved(name) ?? "") + "/")
        let tops = KeyPath.parents(of: [path]).filter {
            (try? files.info($0.text + "/.git")) != nil
        }
        return tops.max().map { path.dropFirst($0.count + 1) } ?? .empty
    }

    /// Lists all files and directories.
    ///
    /// - Throws: if there is anything else, such as a symbolic link.
    func list() throws(ToolError) -> Listing {
        let progress = ProgressLine("listing \(name)", unit: "files")
        defer { progress.finish() }
        var listing = Listing()
        var obstacles: [Obstacle] = []
        var open: [Bytes] = [.empty]
        while let start = open.popLast() {
            progress.advance(to: listing.files.count, of: 0)
            for (name, kind) in try at(
                start, { parent, _ throws(FileError) in try parent.entries() })
            {
                if name == KeyPath.unfinished { listing.unfinished.append(start + name) }
                if KeyPath.isOfTool(name) { continue }
                let path = start + name
                switch kind {
                case _ where path.count > KeyPath.bytesMax:
                    let reason = "the path is longer than \(KeyPath.bytesMax) bytes"
                    obstacles.append(Obstacle(name: path, reason: reason))
                case .file: listing.files.append(path)
                case .directory:
                    listing.directories.append(path)
                    open.append(path + [KeyPath.slash])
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
        return listing
    }

    /// Returns the content of all files, each with `prefix` before its path.
    func keys(below prefix: Bytes) throws(ToolError) -> KeySet {
        let listing = try list()
        let files = PosixFileSystem()
        let above = KeyPath.parents(of: [Bytes(files.resolved(name) ?? "")])
            .map { "\($0.text)/\(KeyPath.unfinished.text)" }.filter { (try? files.info($0)) != nil }
        if let marker = listing.unfinished.first.map({ "\(name)/\($0.text)" }) ?? above.first {
            throw ToolError(
                "an export has not finished, so files may be missing or incomplete. Repeat it, or "
                    + "restore the files and delete \(Bytes(marker).shellText)")
        }
        let progress = ProgressLine("reading \(name)", of: listing.files.count, unit: "files")
        defer { progress.finish() }
        var keys = KeySet()
        keys.pairs.reserveCapacity(listing.files.count)
        var bytesLeft = KeyFile.bytesMax
        for path in listing.files {
            guard let value = try read(path, bytesMax: min(bytesLeft, Self.valueBytesMax)) else {
                let reason = "the limit is 64 MiB for a file, and 4 GiB for all"
                throw ToolError("\(name) is too large", [Obstacle(name: path, reason: reason)])
            }
            bytesLeft -= value.count
            let key = prefix + path
            keys.pairs[key] = KeyValue(key: key, value: value)
            progress.advance(to: keys.pairs.count, of: listing.files.count)
        }
        return keys
    }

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

//  The directory or the file that `diff` and `import` read.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// The keys that a command line names, as the chosen API calls them.
struct KeySource {
    static let flags: [ToolFlag] = [
        .text("prefix", "The prefix of a directory's keys, or of the keys to select from a file"),
        .boolean("v2", "Use the keys of the v2 API"),
    ]

    /// The value of `--prefix`; `nil` if only the keys of the source are compared.
    let prefix: Bytes?
    let isV2: Bool
    let directory: KeyDirectory?
    /// The repository that takes the diff. `git apply` takes paths from its top, and silently skips
    /// those outside of the current directory.
    private(set) var git: Git
    private(set) var keys: KeySet
    /// The keys that a file has selected. It tells nothing about others.
    let selection: KeyArguments?
    /// The common start of the keys of a file which does not tell its selection.
    let apparentScope: Bytes?
    /// Whether the source never shows names that begin with `_`.
    let lacksHidden: Bool

    /// - Parameter isWhole: whether the source must have all keys below the prefix.
    init(_ invocation: ToolInvocation, isWhole: Bool) throws(ToolError) {
        let name = invocation.arguments[0]
        let isDirectory = name != "-" && (try? PosixFileSystem().info(name))?.isDirectory == true
        isV2 = invocation.isOn("v2")
        prefix = try Self.prefix(invocation, isV2: isV2)
        directory = isDirectory ? try KeyDirectory(name) : nil
        git = directory?.git ?? Git(Bytes("."))
        if !isDirectory { git.folder = .empty }
        let source = try Self.read(name, directory, below: prefix, isWhole: isWhole)
        selection = source.selection
        lacksHidden = source.lacksHidden
        keys = source.keys
        if isV2 {
            let (nodes, flaws) = V2Transfer.nodes(of: source)
            guard flaws.isEmpty else {
                throw ToolError("the v2 API cannot store these names", flaws)
            }
            keys = nodes
        } else {
            if source.isV2Listing {
                ToolOutput.writeError("The v3 API is used, unless you give --v2.\n")
            }
            for directory in source.directories {
                V2Transfer.skipped(directory, "the v3 API has no directories").printAsNote()
            }
        }
        let names = keys.pairs.keys
        apparentScope =
            if isDirectory || selection != nil {
                nil
            } else if source.isV3Response, names.count == 1 {
                names.first
            } else {
                KeyPath.commonDirectory(of: names)
            }
        if let prefix { keys = try Self.select(keys, below: prefix, of: name) }
    }

    /// A number by which `--resume` notices that the source has changed.
    var checksum: UInt64 {
        keys.pairs.values.reduce(0) { sum, pair in
            let key = CRC32C.checksum(pair.key)
            return sum &+ (UInt64(key) << 32 | UInt64(CRC32C.extend(key, with: pair.value)))
        }
    }

    /// Returns the value of `--prefix`.
    static func prefix(_ invocation: ToolInvocation, isV2: Bool) throws(ToolError) -> Bytes? {
        guard invocation.isGiven("prefix") else { return nil }
        let text = invocation.text("prefix")
        if text.hasPrefix("--") {
            throw .arguments("--prefix needs a value here, as in --prefix /prod/pay/")
        }
        return try KeyPath.prefix(ExactText.bytes(text), isV2: isV2)
    }

    /// Returns the keys of a directory or a file.
    private static func read(
        _ name: String, _ directory: KeyDirectory?, below prefix: Bytes?, isWhole: Bool
    )
        throws(ToolError) -> KeyFile
    {
        if let directory {
            guard let prefix else {
                throw .arguments(
                    "\(name) is a directory. Give --prefix with the start of its keys, such as "
                        + "--prefix /prod/pay/")
            }
            return KeyFile(keys: try directory.keys(below: prefix))
        }
        let file = try KeyFile(path: name)
        if isWhole, prefix != nil, file.isExcerpt || file.attempt != nil {
            throw ToolError(
                "\(name) may have only some of the keys that were selected, so it does not tell "
                    + "which keys to delete. Omit --prefix and --prune to use only its keys.")
        }
        return file
    }

    private static func select(_ all: KeySet, below prefix: Bytes, of name: String)
        throws(ToolError) -> KeySet
    {
        let outside = all.pairs.keys.filter { !$0.hasPrefix(prefix) }
        guard let example = outside.min() else { return all }
        let text = "\(outside.count) keys of \(name), such as \(example.shellText), "
        guard outside.count < all.pairs.count else {
            throw ToolError(
                "all \(text)are not below \(prefix.shellText). The keys of a file keep their "
                    + "names. To copy keys to another prefix, use `export --dir`.")
        }
        ToolOutput.writeError("\(text)are not below \(prefix.shellText), and are not selected.\n")
        return KeySet(revision: all.revision, pairs: all.pairs.filter { $0.key.hasPrefix(prefix) })
    }
}

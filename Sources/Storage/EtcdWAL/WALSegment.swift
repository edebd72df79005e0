//  The names of the log's files.

import Raft
package import RuntimeCore

/// `{sequence}-{first index}.wal`, both as 16 hexadecimal digits.
struct SegmentName: Hashable, Comparable {
    static let suffix = ".wal"

    let sequence: UInt64
    /// The lowest index of an entry in the segment.
    let firstIndex: LogIndex

    init(sequence: UInt64, firstIndex: LogIndex) {
        self.sequence = sequence
        self.firstIndex = firstIndex
    }

    /// Returns `nil` if `text` is not a segment name.
    init?(_ text: String) {
        guard let (sequence, index) = HexPair.parse(text, suffix: SegmentName.suffix) else {
            return nil
        }
        self.init(sequence: sequence, firstIndex: LogIndex(index))
    }

    var text: String {
        HexPair.text(sequence, firstIndex.rawValue, suffix: SegmentName.suffix)
    }

    static func < (left: SegmentName, right: SegmentName) -> Bool {
        (left.sequence, left.firstIndex) < (right.sequence, right.firstIndex)
    }
}

/// A file name of two numbers: 16 digits, a hyphen, 16 digits, a suffix.
enum HexPair {
    static func digits(_ value: UInt64) -> String {
        String(value, radix: 16, width: 16)
    }

    static func text(_ first: UInt64, _ second: UInt64, suffix: String) -> String {
        "\(digits(first))-\(digits(second))\(suffix)"
    }

    static func parse(_ text: String, suffix: String) -> (UInt64, UInt64)? {
        guard text.hasSuffix(suffix) else { return nil }
        let parts = text.dropLast(suffix.count).split(
            separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let first = number(parts[0]), let second = number(parts[1])
        else { return nil }
        return (first, second)
    }

    /// Requires exactly 16 digits, because `UInt64(_:radix:)` also accepts signs and shorter texts.
    static func number(_ digits: Substring) -> UInt64? {
        guard digits.utf8.count == 16, digits.allSatisfy({ $0.isASCII && $0.isHexDigit }) else {
            return nil
        }
        return UInt64(digits, radix: 16)
    }
}

/// A segment that this process has opened and locked.
struct HeldSegment {
    let name: SegmentName
    let path: String
    let file: any File

    /// Makes the file durable. If that fails, drops it from the system's cache: the next start
    /// would otherwise find records there that the disk does not have, and acknowledge them.
    func sync() throws(FileError) {
        do throws(FileError) {
            try file.sync()
        } catch {
            file.discardCache(count: .max)
            throw error
        }
    }
}

/// The directory of a log.
struct WALDirectory {
    /// The permissions of etcd's log files and directories.
    static let filePermissions: UInt32 = 0o600
    static let directoryPermissions: UInt32 = 0o700

    let fileSystem: any FileSystem
    /// Without a trailing slash.
    let path: String

    init(fileSystem: any FileSystem, path: String) {
        self.fileSystem = fileSystem
        var path = path
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        self.path = path
    }

    func path(of name: SegmentName) -> String { "\(path)/\(name.text)" }

    /// Returns all segments in order; ignores other files.
    func segments() throws(FileError) -> [SegmentName] {
        try fileSystem.list(path).compactMap { SegmentName($0) }.sorted()
    }

    /// Opens and locks a segment.
    func hold(_ name: SegmentName) throws(WALError) -> HeldSegment {
        let path = path(of: name)
        let file = try withFileErrors { () throws(FileError) in
            try fileSystem.open(
                path, .readWrite, permissions: WALDirectory.filePermissions)
        }
        do throws(FileError) {
            try file.lock()
        } catch {
            file.close()
            throw WALError(error, path: path)
        }
        return HeldSegment(name: name, path: path, file: file)
    }
}

extension FileSystem {
    /// Makes the directory entries of `path` and its parent directories durable, which may be new,
    /// too.
    ///
    /// Directories further up may be unreadable, so only errors of the device are thrown for them.
    package func syncAncestors(of path: String) throws(FileError) {
        var directory = parentPath(of: path)
        try syncDirectory(directory)
        while directory != "/", directory != "." {
            directory = parentPath(of: directory)
            do throws(FileError) {
                try syncDirectory(directory)
            } catch {
                if error.kind == .inputOutput { throw error }
            }
        }
    }
}

//  The names and the directory of the WAL's files, which are called segments.

import Raft
package import RuntimeCore

/// The file name of a segment: `{sequence}-{first index}.wal`, both as 16 hexadecimal digits.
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

    /// Parses exactly 16 hexadecimal digits. `UInt64(_:radix:)` alone would also accept a sign and
    /// fewer digits.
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

    /// Makes the file durable. If the fsync fails, drops the file from the page cache. Otherwise
    /// the next startup would read records from the cache that are not on disk, and acknowledge
    /// them.
    func sync() throws(FileError) {
        do throws(FileError) {
            try file.sync()
        } catch {
            file.discardCache(count: .max)
            throw error
        }
    }
}

/// The directory that contains the segments of a WAL.
struct WALDirectory {
    /// The permissions that etcd gives to WAL files and directories.
    static let filePermissions: UInt32 = 0o600
    static let directoryPermissions: UInt32 = 0o700

    let fileSystem: any FileSystem
    /// The path of the directory, without a trailing slash.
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
            try file.lock(.fcntl)
        } catch {
            file.close()
            throw WALError(error, path: path)
        }
        return HeldSegment(name: name, path: path, file: file)
    }
}

extension FileSystem {
    /// Fsyncs all directories above `path`, so that `path` survives a crash even if they are new.
    ///
    /// The process may have no permission to open the directories above the direct parent. For
    /// those, only I/O errors are thrown.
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

//  Writes and reads tar archives of a few small files, in memory.

import EtcdToolSupport

/// The format ustar, without links and extensions. Reading extracts nothing to the disk.
enum TarFile {
    private static let blockBytes: Int = 512
    private static let checksumField: Range<Int> = 148..<156

    /// - Parameters:
    ///   - files: their names have at most 100 bytes. All get the mode 0600.
    ///   - time: the time of their modification, in seconds since 1970.
    static func bytes(of files: [String: [UInt8]], time: Int) -> [UInt8] {
        var archive: [UInt8] = []
        for (name, content) in files.sorted(by: { $0.key < $1.key }) {
            var header = [UInt8](repeating: 0, count: blockBytes)
            func put(_ text: String, at start: Int) {
                header.replaceSubrange(start..<start + text.utf8.count, with: text.utf8)
            }
            func put(_ number: Int, at start: Int, digits: Int) {
                let text = String(number, radix: 8)
                put(String(repeating: "0", count: digits - text.count) + text, at: start)
            }
            put(name, at: 0)
            put(0o600, at: 100, digits: 7)
            put(0, at: 108, digits: 7)
            put(0, at: 116, digits: 7)
            put(content.count, at: 124, digits: 11)
            put(max(time, 0), at: 136, digits: 11)
            put("0", at: 156)
            put("ustar\u{0}00", at: 257)
            put(checksum(header), at: checksumField.lowerBound, digits: 7)
            archive += header + content + repeatElement(0, count: padding(content.count))
        }
        return archive + repeatElement(0, count: 2 * blockBytes)
    }

    /// Returns the regular files by their names, without a leading `./`.
    static func files(in archive: [UInt8]) throws(ToolError) -> [String: [UInt8]] {
        var files: [String: [UInt8]] = [:]
        var rest = archive[...]
        while true {
            let header = Array(rest.prefix(blockBytes))
            let damage = ToolError(
                rest.count == archive.count
                    ? "it is not a tar archive" : "it is incomplete or corrupted; copy it again")
            guard header.count == blockBytes else { throw damage }
            if header.allSatisfy({ $0 == 0 }) { return files }
            rest = rest.dropFirst(blockBytes)
            guard number(header[checksumField]) == checksum(header) else { throw damage }
            guard let size = number(header[124..<136]), (0...rest.count).contains(size) else {
                throw ToolError("it is incomplete or corrupted; copy it again")
            }
            let name = String(text(header[..<100]).trimmingPrefix("./"))
            let content = Array(rest.prefix(size))
            rest = rest.dropFirst(size + padding(size))
            if header[156] == UInt8(ascii: "5") { continue }
            guard [0, UInt8(ascii: "0")].contains(header[156]) else {
                throw ToolError("its entry \"\(name)\" is not a regular file")
            }
            guard files.updateValue(content, forKey: name) == nil else {
                throw ToolError("it has the entry \"\(name)\" twice")
            }
        }
    }

    private static func padding(_ size: Int) -> Int {
        (blockBytes - size % blockBytes) % blockBytes
    }

    /// The sum of the bytes, with blanks in place of the checksum itself.
    private static func checksum(_ header: [UInt8]) -> Int {
        header.indices.reduce(0) { $0 + (checksumField.contains($1) ? 32 : Int(header[$1])) }
    }

    private static func text(_ field: ArraySlice<UInt8>) -> String {
        String(decoding: field.prefix { $0 != 0 }, as: UTF8.self)
    }

    private static func number(_ field: ArraySlice<UInt8>) -> Int? {
        Int(text(field).filter { $0 != " " }, radix: 8)
    }
}

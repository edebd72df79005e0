//  The format of the audit log: one JSON object per line, of less than 32 KiB whatever the request.

import EtcdLogging
import EtcdRequestDispatch
import JSON
import RuntimeCore

/// One line of the audit log, encoded as JSON.
struct AuditLine {
    /// The most bytes for all keys of one line. Enough to list every key of a transaction with the
    /// default limit of operations.
    private static let keysBytesMax = 24 << 10
    /// The most bytes for all keys of a denied request. It is lower, because any client can send
    /// one.
    private static let deniedKeysBytesMax = 2 << 10
    /// The least and the most bytes that one key or range may use, including its punctuation.
    private static let shares = 96...1_024
    private static let punctuationBytes = 26
    /// The maximum length of every other field.
    private static let textBytesMax = 256

    private(set) var bytes: [UInt8] = []

    init(_ record: AuditRecord, at time: WallTime) {
        add("ts", Bytes(TimestampText.microseconds(time)))
        add("user", Bytes(record.user))
        if let name = record.commonName, !name.isEmpty { add("certificate", Bytes(name)) }
        add("remote", Bytes(record.remoteAddress))
        add("api", Bytes(record.api.rawValue))
        add("method", Bytes(record.method))
        addKeys(of: record)
        for (name, value) in record.details { add(name, value) }
        add("verdict", Bytes(record.decision))
        bytes += "}\n".utf8
    }

    /// Creates the line that says how many records were lost.
    init(lost: Int, at time: WallTime) {
        add("ts", Bytes(TimestampText.microseconds(time)))
        bytes += ",\"lost\":\(lost)}\n".utf8
    }

    /// Creates the line that counts the anonymous requests which got no records of their own.
    init(summarized: Int, byHost hosts: [String: Int], at time: WallTime) {
        add("ts", Bytes(TimestampText.microseconds(time)))
        bytes += ",\"summarized\":\(summarized),\"remotes\":{".utf8
        for (position, host) in hosts.sorted(by: { $0.value > $1.value }).enumerated() {
            if position > 0 { bytes.append(UInt8(ascii: ",")) }
            append(Bytes(host.key), bytesMax: AuditLine.textBytesMax)
            bytes += ":\(host.value)".utf8
        }
        bytes += "}}\n".utf8
    }

    private mutating func add(_ name: String, _ value: Bytes) {
        bytes += "\(bytes.isEmpty ? "{" : ",")\"\(name)\":".utf8
        append(value, bytesMax: AuditLine.textBytesMax)
    }

    /// Appends the keys of a record. Each key may use an equal share of the remaining bytes, so
    /// that long keys cannot displace other keys.
    private mutating func addKeys(of record: AuditRecord) {
        let budget = record.isDenied ? AuditLine.deniedKeysBytesMax : AuditLine.keysBytesMax
        let end = bytes.count + budget
        let total = record.keys.count + record.readKeys.count
        let listed = min(total, budget / AuditLine.shares.lowerBound)
        var left = listed
        let written = record.keys.prefix(listed - min(record.deniedReadKeys, listed / 2))
        for (name, all) in [("keys", written), ("read_keys", record.readKeys[...])]
        where left > 0 && !all.isEmpty {
            bytes += ",\"\(name)\":[".utf8
            for keys in all.prefix(left) {
                let share = min((end - bytes.count) / left, AuditLine.shares.upperBound)
                append(keys, bytesMax: share - AuditLine.punctuationBytes)
                bytes.append(UInt8(ascii: ","))
                left -= 1
            }
            bytes[bytes.count - 1] = UInt8(ascii: "]")
        }
        if total > listed { bytes += ",\"omitted_keys\":\(total - listed)".utf8 }
    }

    private mutating func append(_ keys: NamedKeys, bytesMax: Int) {
        bytes += "{\"key\":".utf8
        append(keys.key, bytesMax: keys.rangeEnd.isEmpty ? bytesMax : bytesMax / 2)
        if !keys.rangeEnd.isEmpty {
            bytes += ",\"range_end\":".utf8
            append(keys.rangeEnd, bytesMax: bytesMax / 2)
        }
        bytes.append(UInt8(ascii: "}"))
    }

    /// Appends a JSON string with up to `bytesMax` bytes between its quotes. The middle of a longer
    /// text is replaced by a mark such as `\[749000 bytes]`.
    private mutating func append(_ text: Bytes, bytesMax: Int) {
        bytes.append(UInt8(ascii: "\""))
        let start = bytes.count
        if appendEscaped(text, bytesMax: bytesMax) < text.count {
            bytes.removeLast(bytes.count - start)
            let room = bytesMax - 20
            let head = appendEscaped(text, bytesMax: room / 2)
            // An escaped byte takes up to six bytes, and the tail has half of the room.
            let tail = min(room / 12, text.count - head)
            bytes += "\\\\[\(text.count - head - tail) bytes]".utf8
            _ = appendEscaped(text.dropFirst(text.count - tail), bytesMax: room / 2)
        }
        bytes.append(UInt8(ascii: "\""))
    }

    /// Appends as much of `text` as fits into `bytesMax`, and returns how many of its bytes that
    /// were. A byte that is not valid UTF-8 is written like `\xff`, and a backslash is doubled, so
    /// that different keys never look alike.
    private mutating func appendEscaped(_ text: Bytes, bytesMax: Int) -> Int {
        let end = bytes.count + bytesMax
        var position = 0
        while position < text.count {
            let before = bytes.count
            let byte = text[position]
            var length = 1
            if byte == UInt8(ascii: "\\") {
                bytes += "\\\\\\\\".utf8
            } else if byte >= 0x20, byte < 0x7F, byte != UInt8(ascii: "\"") {
                bytes.append(byte)
            } else if let character = AuditLine.firstCharacter(of: text.dropFirst(position)) {
                length = character.count
                var quoted: [UInt8] = []
                JSONValue.writeString(character, into: &quoted)
                bytes += quoted.dropFirst().dropLast()
            } else {
                bytes += "\\\\x\(String(byte, radix: 16))".utf8
            }
            if bytes.count > end {
                bytes.removeLast(bytes.count - before)
                break
            }
            position += length
        }
        return position
    }

    /// Returns the bytes of the first character, or `nil` if `text` does not begin with valid
    /// UTF-8.
    private static func firstCharacter(of text: Bytes) -> Bytes? {
        let character = text.prefix(max(1, (~text[0]).leadingZeroBitCount))
        return String(validating: character.array, as: UTF8.self) == nil ? nil : character
    }
}

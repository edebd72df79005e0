//  Changes assignments in a KEY=VALUE file, and keeps all its other bytes.

package import CommandLineParser
import RuntimeCore

package struct KeyValueDocument: Sendable {
    package private(set) var bytes: [UInt8]
    /// The value of each key.
    package private(set) var values: [String: String]

    /// - Throws: if the file is in YAML, or has an invalid line.
    package init(_ bytes: [UInt8] = []) throws(ValueError) {
        let file = KeyValueFile(bytes)
        if KeyValueFile.beginning(of: String(file: bytes)).isKeyValue == false {
            throw ValueError("it is not a KEY=VALUE file")
        }
        if let error = file.errors.first { throw ValueError("line \(error.line): \(error.reason)") }
        self.bytes = bytes
        values = file.values
    }

    /// Replaces the assignment of a key, or else its comment `#KEY=`, or else appends one.
    ///
    /// - Throws: if that would change another value, as with an assignment of several lines.
    package mutating func set(_ key: String, to value: String) throws(ValueError) {
        if values[key] == value { return }
        try change(key, to: value)
    }

    /// Deletes all assignments of a key.
    package mutating func remove(_ key: String) throws(ValueError) {
        while values[key] != nil { try change(key, to: nil) }
    }

    private mutating func change(_ key: String, to value: String?) throws(ValueError) {
        var lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        if lines.last?.isEmpty == true { lines.removeLast() }
        let assigned = KeyValueFile(bytes).entries.first { $0.key == key }.map { $0.line - 1 }
        let place =
            assigned ?? lines.firstIndex { $0.starts(with: "#\(key)=".utf8) } ?? lines.count
        lines.replaceSubrange(
            min(place, lines.count)..<min(place + 1, lines.count),
            with: value.map { [ArraySlice("\(key)=\(KeyValueFile.quoted($0))".utf8)] } ?? [])
        guard let changed = try? KeyValueDocument(lines.flatMap { $0 + "\n".utf8 }),
            value == nil || changed.values[key] == value,
            changed.values.filter({ $0.key != key }) == values.filter({ $0.key != key })
        else { throw ValueError("cannot change \(key); write each assignment on one line") }
        self = changed
    }
}

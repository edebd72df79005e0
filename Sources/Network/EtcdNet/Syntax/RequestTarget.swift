//  Parses request targets as Go's net/url does: path, query, percent escapes and form fields.

package import RuntimeCore

/// Why a target or form cannot be decoded, with Go's error text.
package struct TargetError: Error, Sendable, Equatable, CustomStringConvertible {
    package let description: String

    static func escape(_ bytes: some Sequence<UInt8>) -> TargetError {
        TargetError(description: "invalid URL escape \(GoQuoting.quoted(bytes))")
    }

    static let semicolon = TargetError(description: "invalid semicolon separator in query")
    static let tooManyFields = TargetError(
        description: "number of URL query parameters exceeded limit")
}

/// Path and query of a request target, both still percent-encoded.
package struct RequestTarget: Sendable, Equatable {
    package var rawPath: Substring
    /// The text after `?`; `nil` without one.
    package var rawQuery: Substring?

    package init(_ target: String) {
        if let mark = target.utf8.firstIndex(of: UInt8(ascii: "?")) {
            rawPath = target[..<mark]
            rawQuery = target[target.utf8.index(after: mark)...]
        } else {
            rawPath = target[...]
            rawQuery = nil
        }
    }

    /// The path with its percent escapes decoded; `+` is unchanged.
    package func decodedPath() throws(TargetError) -> Bytes {
        try PercentCoding.decode(Bytes(rawPath), plusIsSpace: false)
    }
}

/// Fields of a query or of an `application/x-www-form-urlencoded` body, decoded, in order of
/// appearance.
package struct FormFields: Sendable {
    /// The maximum number of fields (Go's value). Without a limit, a body of tiny fields would fill
    /// the memory: a field of two bytes takes about fifty bytes once it is parsed.
    private static let fieldsMax = 10_000

    package private(set) var fields: [(name: Bytes, value: Bytes)] = []
    /// The error of the first malformed field. As in Go, valid fields after it are still parsed.
    package private(set) var error: TargetError?

    package init(_ encoded: Bytes) {
        var start = 0
        var count = 0
        while start < encoded.count {
            count += 1
            guard count <= Self.fieldsMax else {
                error = error ?? .tooManyFields
                return
            }
            let end = encoded.firstIndex(of: UInt8(ascii: "&"), from: start) ?? encoded.count
            if end > start { add(encoded[start..<end]) }
            start = end + 1
        }
    }

    private mutating func add(_ pair: Bytes) {
        guard pair.firstIndex(of: UInt8(ascii: ";")) == nil else {
            error = error ?? .semicolon
            return
        }
        let equals = pair.firstIndex(of: UInt8(ascii: "="))
        do throws(TargetError) {
            let name = try PercentCoding.decode(
                pair.prefix(equals ?? pair.count), plusIsSpace: true)
            let value = try equals.map { at throws(TargetError) in
                try PercentCoding.decode(pair.dropFirst(at + 1), plusIsSpace: true)
            }
            fields.append((name, value ?? .empty))
        } catch let failure {
            error = error ?? failure
        }
    }
}

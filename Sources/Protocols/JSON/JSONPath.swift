//  Finds a value in the text of a JSON document, for errors that name its position.

package import RuntimeCore

/// The path from the root of a valid JSON document to a value or a name.
package struct JSONPath: Sendable, Hashable {
    /// For each object or array, the number of names and values to skip in it; the innermost one
    /// first.
    private var steps: [Int] = []

    package init() {}

    /// Extends the path at its start by an enclosing object or array.
    ///
    /// - Parameter step: the index of an array's element; for the member of an object, twice its
    ///   index, plus 1 for its value.
    package mutating func prepend(_ step: Int) { steps.append(step) }

    /// Returns the position in Go's notation, `line L:C`, and the text of the value or name there.
    /// Of an object or array, this is the opening bracket.
    package func locate(in document: Bytes) -> (position: String, token: String) {
        var reader = JSONReader(document)
        // The document is valid, so the reader does not fail.
        _ = try? reader.next()
        let root = reader.tokenStart
        for step in steps.reversed() {
            for _ in 0..<step { try? reader.skipValue() }
            _ = try? reader.next()
        }
        var line = 1
        var column = 1
        for byte in document[root..<reader.tokenStart].array {
            if byte == UInt8(ascii: "\n") {
                line = line + 1
                column = 1
            } else if byte & 0xC0 != 0x80 {
                column += 1
            }
        }
        return ("line \(line):\(column)", document[reader.tokenStart..<reader.position].text)
    }
}

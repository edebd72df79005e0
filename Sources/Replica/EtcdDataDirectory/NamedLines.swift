//  The text format of the admission record and of the reports of peers.

/// Lines that consist of a name, a space and a value. A name may occur several times.
package struct NamedLines: Sendable {
    private var lines: [(name: String, value: String)] = []

    package init() {}

    package init(text: some StringProtocol) {
        lines = text.split(separator: "\n").map { line in
            let name = line.prefix { $0 != " " }
            return (String(name), String(line.dropFirst(name.count + 1)))
        }
    }

    package var text: String { lines.map { "\($0.name) \($0.value)\n" }.joined() }

    /// Adds a line, unless the value is `nil`. Line breaks in the value become spaces.
    package mutating func add(_ name: String, _ value: (some CustomStringConvertible)?) {
        guard let value else { return }
        lines.append((name, String(value.description.map { $0.isNewline ? " " : $0 })))
    }

    package func all(_ name: String) -> [String] { lines.filter { $0.name == name }.map(\.value) }

    /// Returns the first value with this name; `nil` if there is none, or it is of another type.
    package subscript<Value: LosslessStringConvertible>(name: String) -> Value? {
        all(name).first.flatMap { Value($0) }
    }
}

//  The syntax of conditions and operations in the input of `txn`, and of lines in that of `watch
//  -i`.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import Glibc
import RuntimeCore

enum TxnSyntax {
    // MARK: Conditions

    /// Parses a condition such as `mod("key") > "0"`.
    static func compare(_ line: [UInt8]) throws(ToolError) -> Compare {
        let shown = String(decoding: line, as: UTF8.self)
        func malformed(_ reason: String = "") -> ToolError {
            ToolError(
                "malformed comparison: \(shown)\(reason)", exitCode: ToolExit.badInput)
        }
        guard let open = line.firstIndex(of: UInt8(ascii: "(")) else { throw malformed() }
        let target = String(decoding: line[..<open], as: UTF8.self)
        var rest = line[(open + 1)...]
        var key = Bytes.empty
        var operation = ""
        var value = Bytes.empty
        func incomplete() -> ToolError {
            let parts: OutputText = "(\(quoted: key)) \(operation) \(quoted: value)"
            return malformed("; got \(target)\(String(decoding: parts.bytes, as: UTF8.self))")
        }
        guard let found = GoString.unquote(&rest), rest.popFirst() == UInt8(ascii: ")") else {
            throw incomplete()
        }
        key = found
        rest = rest.drop { $0 == UInt8(ascii: " ") }
        let word = rest.prefix { $0 != UInt8(ascii: " ") }
        operation = String(decoding: word, as: UTF8.self)
        rest = rest.dropFirst(word.count).drop { $0 == UInt8(ascii: " ") }
        guard let found = GoString.unquote(&rest) else { throw incomplete() }
        value = found
        func number(radix: Int = 10) throws(ToolError) -> Int64 {
            guard let number = Int64(value.text, radix: radix) else {
                throw ToolError(
                    "invalid txn compare request: \(shown)", exitCode: ToolExit.badInput)
            }
            return number
        }
        var compare = Compare(key: key)
        switch target {
        case "ver", "version":
            compare.target = .version
            compare.targetUnion = .version(try number())
        case "c", "create":
            compare.target = .create
            compare.targetUnion = .createRevision(try number())
        case "m", "mod":
            compare.target = .mod
            compare.targetUnion = .modRevision(try number())
        case "val", "value":
            compare.target = .value
            compare.targetUnion = .value(value)
        case "lease":
            compare.target = .lease
            compare.targetUnion = .lease(try number(radix: 16))
        default: throw malformed(" (unknown target \(target))")
        }
        switch operation {
        case "=": compare.result = .equal
        case "!=": compare.result = .notEqual
        case ">": compare.result = .greater
        case "<": compare.result = .less
        default: throw malformed(" (unknown operator \(operation))")
        }
        return compare
    }

    // MARK: Operations

    private static let operations = ToolCommand(
        use: "", short: "",
        subcommands: [PutCommand.command, GetCommand.command, DeleteCommand.command])

    /// Parses an operation such as `put key "a value"`, with the flags of the command.
    static func operation(_ line: [UInt8]) async throws(ToolError) -> RequestOp {
        let shown = String(decoding: line, as: UTF8.self)
        let words = try words(line)
        guard words.count > 1 else {
            throw ToolError(
                "invalid txn compare request: \(shown)", exitCode: ToolExit.badInput)
        }
        var path = ToolPath(root: operations)
        let parsed: ToolInvocation?
        do throws(ValueError) {
            let rest = try path.resolve(words)
            parsed = try path.parse(rest)
        } catch {
            throw ToolError("invalid txn request: \(shown)", exitCode: ToolExit.badInput)
        }
        guard let invocation = parsed else {
            throw ToolError("invalid txn request: \(shown)", exitCode: ToolExit.badInput)
        }
        switch invocation.words {
        case ["put"]:
            // Piped input holds the next operations, not the value.
            let request = try PutCommand.request(
                invocation, readsValue: isatty(STDIN_FILENO) == 1)
            return RequestOp(request: .put(request))
        case ["get"]: return RequestOp(request: .range(try GetCommand.request(invocation)))
        default:
            return RequestOp(request: .deleteRange(try await DeleteCommand.request(invocation)))
        }
    }

    /// Splits a line at blanks. Double quotes enclose a string with Go's escape sequences, single
    /// quotes one without.
    static func words(_ line: [UInt8]) throws(ToolError) -> [String] {
        var words: [String] = []
        var rest = line[...]
        let isBlank: (UInt8) -> Bool = { $0 == 0x20 || (9...13).contains($0) }
        while let first = rest.first {
            let word: ArraySlice<UInt8>
            switch first {
            case _ where isBlank(first):
                rest = rest.dropFirst()
                continue
            case UInt8(ascii: "'"), UInt8(ascii: "\""):
                guard let end = closingQuote(rest) else {
                    rest = rest.dropFirst()
                    continue
                }
                word = rest[...end]
            default: word = rest.prefix { !isBlank($0) }
            }
            rest = rest.dropFirst(word.count)
            if first == UInt8(ascii: "'") {
                words.append(ExactText.text(Array(word.dropFirst().dropLast())))
            } else if first == UInt8(ascii: "\"") {
                var quoted = word
                guard let content = GoString.unquote(&quoted) else {
                    throw ToolError("invalid syntax", exitCode: ToolExit.badInput)
                }
                words.append(ExactText.text(content.array))
            } else {
                words.append(ExactText.text(Array(word)))
            }
        }
        return words
    }

    /// Returns the position of the quote that ends the string at the start of `text`.
    private static func closingQuote(_ text: ArraySlice<UInt8>) -> Int? {
        var position = text.startIndex + 1
        while position < text.endIndex {
            if text[position] == text.first { return position }
            let isEscape = text.first == UInt8(ascii: "\"") && text[position] == UInt8(ascii: "\\")
            position += isEscape ? 2 : 1
        }
        return nil
    }
}

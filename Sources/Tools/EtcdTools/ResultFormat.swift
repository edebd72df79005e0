//  Formats results for `--write-out`.

import CommandLineParser
import EtcdToolSupport

/// The result of a command: a list of values, each with its name in every output format.
struct ToolResult: Sendable {
    enum Value: Sendable, Equatable {
        case number(Int64)
        /// A text that contains no characters that JSON must escape.
        case text(String)
    }

    struct Field: Sendable {
        let json: String
        let fields: String
        let table: String
        /// The value in the formats `simple` and `table`, such as `20 kB`.
        let shown: String
        /// The value in the formats `json` and `fields`, such as `20480`.
        let value: Value
    }

    let values: [Field]
}

enum ResultFormat {
    static let names = ["fields", "json", "protobuf", "simple", "table"]

    /// Rejects unknown values of `--write-out`. Call before any work is done.
    static func check(_ invocation: ToolInvocation) throws(ToolError) {
        guard names.contains(invocation.text("write-out")) else {
            throw ToolError("unsupported output format", exitCode: ToolExit.badFeature)
        }
    }

    static func text(_ result: ToolResult, _ format: String) throws(ToolError) -> String {
        switch format {
        case "simple": result.values.map(\.shown).joined(separator: ", ") + "\n"
        case "json": json(result) + "\n"
        case "table": ResultTable.text(result.values.map(\.table), [result.values.map(\.shown)])
        case "fields": result.values.map { "\"\($0.fields)\" : \($0.value.plain)\n" }.joined()
        default: throw unsupported(format)
        }
    }

    static func unsupported(_ format: String) -> ToolError {
        ToolError("\(format) not supported as output format", exitCode: ToolExit.badFeature)
    }

    private static func json(_ result: ToolResult) -> String {
        let members = result.values.map { field in
            let quote = if case .text = field.value { "\"" } else { "" }
            return "\"\(field.json)\":\(quote)\(field.value.plain)\(quote)"
        }
        return "{" + members.joined(separator: ",") + "}"
    }
}

extension ToolResult.Value {
    fileprivate var plain: String {
        switch self {
        case .number(let number): "\(number)"
        case .text(let text): text
        }
    }
}

//  Help texts in the program's own format, and the layout that all help texts share.

package enum HelpText {
    private static let lineWidth = 92

    /// Returns the help text of an entry, with its examples and options.
    ///
    /// - Parameter parents: the words before the command, such as `etcd-swift discovery`.
    package static func of(_ entry: ToolCommand, below parents: String = "etcd-swift") -> String {
        var text = "Usage:\n\n" + summary("\(parents) \(entry.use)", entry.short)
        text += "\nExamples:\n\(entry.example)\n"
        if !entry.flags.isEmpty { text += "\nOptions:\n" }
        for flag in entry.flags {
            text += "\n      --\(flag.name)\(flag.kind == .boolean ? "" : " \(flag.placeholder)")\n"
            text += wrapped(flag.help, indent: 10)
        }
        return text
    }

    /// Returns an item of a list of commands or settings, with its description below it.
    package static func summary(_ item: String, _ description: String) -> String {
        "  \(item)\n" + wrapped(description, indent: 4)
    }

    /// Returns one line for each row, with the second column aligned.
    ///
    /// - Parameters:
    ///   - gap: the number of spaces between the columns.
    ///   - width: the minimum width of the first column.
    package static func columns(_ rows: [(String, String)], gap: Int, width: Int = 0) -> String {
        let start = max(width, rows.map(\.0.count).max() ?? 0) + gap
        return rows.map { "\($0)\(String(repeating: " ", count: start - $0.count))\($1)\n" }
            .joined()
    }

    /// Breaks a text into indented lines, each of which ends with a line break.
    package static func wrapped(_ text: String, indent: Int) -> String {
        var lines: [String] = []
        for word in text.split(separator: " ") {
            if let last = lines.last, last.count + 1 + word.count <= lineWidth {
                lines[lines.count - 1] += " \(word)"
            } else {
                lines.append(String(repeating: " ", count: indent) + word)
            }
        }
        return lines.map { "\($0)\n" }.joined()
    }
}

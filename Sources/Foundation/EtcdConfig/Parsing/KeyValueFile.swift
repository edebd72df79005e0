//  The INI-style file: KEY=VALUE, parsed like systemd's EnvironmentFile; section headings in
//  brackets are ignored.

import CommandLineParser
import RuntimeCore

/// The assignments of a KEY=VALUE file.
struct KeyValueFile {
    struct Entry: Hashable {
        /// The key as written, such as `ETCD_NAME`.
        let key: String
        let value: String
        /// The first line of the assignment, starting at 1.
        let line: Int
        /// Why the value may differ from what its author has meant, which matters for a password.
        var doubt: String?

        /// The variable that the key stands for, such as `ETCD_DATA_DIR` for `data-dir`.
        var variable: String {
            "ETCD_" + key.uppercased().replacing("-", with: "_").trimmingPrefix("ETCD_")
        }
        var setting: (name: String, setting: Setting)? { Setting.with(variable: variable) }
        var isConfigFile: Bool { key == "ETCD_CONFIG_FILE" }
        /// Whether this is a line of a unit or a drop-in of systemd.
        var isOfUnit: Bool { ["Environment", "EnvironmentFile", "ExecStart"].contains(key) }
        var isRootPassword: Bool {
            [RootPasswordSource.variable, RootPasswordSource.fileVariable].contains(variable)
        }
    }

    /// The last assignment of each key.
    private(set) var entries: [Entry] = []
    private(set) var errors: [(line: Int, reason: String, text: String)] = []

    var values: [String: String] { Dictionary(entries.map { ($0.key, $0.value) }) { $1 } }

    private var rest: ArraySlice<UInt8>
    private var line = 1
    private var doubt: String?
    private var positions: [String: Int] = [:]
    /// The release of systemd whose parser to imitate; `Int.max` for none.
    private let release: Int

    /// - Parameter systemd: a release of systemd, to read the file as that one does. Without it,
    ///   the rules are those of the latest, but byte order marks and CRLF do not matter.
    init(_ bytes: [UInt8], systemd: Int? = nil) {
        release = systemd ?? .max
        rest =
            (systemd == nil
            ? Array(String(file: bytes).utf8).replacing([13, 10], with: [10]) : bytes)[...]
        while let first = next() {
            if KeyValueFile.isBlank(first) { continue }
            let start = line
            if first == UInt8(ascii: "#") || first == UInt8(ascii: ";") {
                // Before 254, a backslash continues a comment.
                while let byte = next(), !KeyValueFile.isLineEnd(byte) {
                    if byte == UInt8(ascii: "\\"), release < 254 { _ = next() }
                }
                continue
            }
            let head = taken { $0 == UInt8(ascii: "=") || KeyValueFile.isLineEnd($0) }
            // A no-break space or the like stays a part of the key, as for systemd.
            let length = head.count - head.reversed().prefix(while: Self.isBlank).count
            let key = String(decoding: [first] + head.prefix(length), as: UTF8.self)
            // systemd ignores lines without `=`. It reads the value of any key, and drops it later.
            guard rest.first == UInt8(ascii: "="),
                systemd != nil || !key.contains(where: \.isWhitespace)
            else {
                let tail = taken { KeyValueFile.isLineEnd($0) }
                let shown = key + String(decoding: tail, as: UTF8.self)
                let bare = shown.trimmingBlanks
                let isHeading = bare.hasPrefix("[") && bare.hasSuffix("]")
                if !isHeading, !"#;".contains(bare.first ?? "#") {
                    let reason = "expected KEY=VALUE, found: \(Self.hidden(line: shown))"
                    errors.append((start, reason, shown))
                }
                continue
            }
            _ = next()
            let after = (rest, line)
            doubt = nil
            let value = value().map { String(decoding: $0, as: UTF8.self) }
            // Before 247, systemd drops a value with a control character.
            if release < 247,
                value?.utf8.contains(where: { $0 < 9 || (11..<32).contains($0) }) == true
            {
                continue
            }
            if let value, !value.contains("\nETCD_") {
                let position = positions[key] ?? entries.count
                positions[key] = position
                entries.replaceSubrange(
                    position..<min(position + 1, entries.count),
                    with: [Entry(key: key, value: value, line: start, doubt: doubt)]
                )
            } else if systemd == nil {
                // Parse the following lines anyway, to report their errors.
                (rest, line) = after
                let shown = String(decoding: taken { KeyValueFile.isLineEnd($0) }, as: UTF8.self)
                let reason = "the quotes of \(key) are not closed: "
                let value = Self.hidden(line: "\(key)=\(shown)").trimmingPrefix("\(key)=")
                errors.append((start, reason + value, "\(key)=\(shown)"))
            }
        }
    }

    private static func isSecret(_ name: some StringProtocol) -> Bool {
        ["PASSWORD", "USER", "SECRET"].contains { name.uppercased().contains($0) }
    }

    /// Returns an invalid line for an error message. If it names a password, a user, a secret
    /// or a variable of another program, the rest of the line is masked.
    private static func hidden(line: String) -> String {
        let words = line.split { " \t=:".contains($0) }
        let assigned = words.first { line[$0.endIndex...].hasPrefix("=") && !$0.contains("ETCD_") }
        let name = words.first { isSecret($0) || $0.startIndex == assigned?.startIndex }
        guard let name, name.endIndex < line.endIndex, !line[..<name.endIndex].contains("://")
        else { return Secrets.hidden(inAddress: line) }
        return line[...name.endIndex] + Secrets.mask
    }

    /// Reads a value. Quotes are special only before the first unquoted character. Returns `nil` if
    /// a quote is not closed.
    private mutating func value() -> [UInt8]? {
        var value: [UInt8] = []
        while let byte = rest.first, !KeyValueFile.isLineEnd(byte) {
            switch byte {
            case UInt8(ascii: "'"), UInt8(ascii: "\""):
                guard let part = quoted(by: byte) else { return nil }
                value += part
                if !rest.prefix(while: { !Self.isLineEnd($0) }).allSatisfy(Self.isBlank) {
                    doubt =
                        "has text after its closing quote; put only the value in one pair of quotes"
                }
            case _ where KeyValueFile.isBlank(byte): _ = next()
            default: return value + unquoted()
            }
        }
        return value
    }

    /// Reads an unquoted value. A backslash escapes the next character. At the end of a line, a
    /// backslash continues the value on the next line. Trailing spaces are removed.
    private mutating func unquoted() -> [UInt8] {
        var text: [UInt8] = []
        var length = 0
        while let byte = rest.first, !KeyValueFile.isLineEnd(byte) {
            _ = next()
            if byte == UInt8(ascii: "\\") {
                if let escaped = next(), !KeyValueFile.isLineEnd(escaped) {
                    text.append(escaped)
                    if !"\"'\\`$ #".utf8.contains(escaped) {
                        doubt = "would lose a backslash; put the value in single quotes"
                    }
                }
                length = text.count
            } else {
                text.append(byte)
                if !KeyValueFile.isBlank(byte) { length = text.count }
            }
        }
        return Array(text.prefix(length))
    }

    /// Reads a quoted value; returns `nil` if the quote is not closed. In double quotes, a
    /// backslash escapes only a line break and the characters in `special`. Before 241, it escapes
    /// any character in both kinds of quotes.
    private mutating func quoted(by quote: UInt8) -> [UInt8]? {
        _ = next()
        var text: [UInt8] = []
        while let byte = next() {
            if byte == quote { return text }
            guard byte == UInt8(ascii: "\\"), quote == UInt8(ascii: "\"") || release < 241 else {
                text.append(byte)
                continue
            }
            guard let escaped = next() else { break }
            if release < 241 ? !Self.isLineEnd(escaped) : Self.special.contains(escaped) {
                text.append(escaped)
            } else if escaped != UInt8(ascii: "\n"), release >= 241 {
                text += [byte, escaped]
            }
        }
        return nil
    }

    private mutating func next() -> UInt8? {
        let byte = rest.popFirst()
        if byte == UInt8(ascii: "\n") { line += 1 }
        return byte
    }

    private mutating func taken(until isEnd: (UInt8) -> Bool) -> ArraySlice<UInt8> {
        let bytes = rest.prefix { !isEnd($0) }
        rest = rest.dropFirst(bytes.count)
        return bytes
    }

    private static let special = Array("\"\\`$".utf8)

    private static func isLineEnd(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "\n") || byte == UInt8(ascii: "\r")
    }

    private static func isBlank(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") || isLineEnd(byte)
    }

    /// Returns the value in quotes, so that it parses to the same value with every systemd.
    static func quoted(_ value: String) -> String {
        let isPlain = !value.utf8.contains { special.contains($0) }
        if isPlain { return "\"\(value)\"" }
        if !value.utf8.contains(where: "'\\".utf8.contains) { return "'\(value)'" }
        let escaped = value.utf8.flatMap { special.contains($0) ? [UInt8(ascii: "\\"), $0] : [$0] }
        return "\"\(String(decoding: escaped, as: UTF8.self))\""
    }

    /// Tells a KEY=VALUE file from YAML. The first setting decides: in a KEY=VALUE file, that line
    /// is a heading or has `=` before any `:`.
    ///
    /// - Returns: `nil` for the kind if the file has no setting, and the number of the first
    ///   line before that setting that is none, such as a command of a shell.
    static func beginning(of text: String) -> (isKeyValue: Bool?, strayLine: Int?) {
        var stray: Int?
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (number, line) in zip(1..., lines.lazy.map(\.trimmingBlanks)) {
            guard let first = line.unicodeScalars.first, !"#;".unicodeScalars.contains(first),
                line != "---"
            else { continue }
            if line.hasPrefix("["), line.hasSuffix("]"), !line.contains(",") {
                return (true, stray)
            }
            if "{[%-?".unicodeScalars.contains(first) { return (false, stray) }
            let key = line.prefix { $0 != "=" && $0 != ":" }
            let name = key.trimmingPrefix("export ").trimmingBlanks
            if key.endIndex < line.endIndex, !name.contains(where: " /".contains) {
                return (line[key.endIndex] == "=", stray)
            }
            stray = stray ?? number
        }
        return (nil, stray)
    }
}

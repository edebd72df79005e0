//  The one parser of flags, with the dialects of the Go libraries that etcd's programs use.
//
//  Not swift-argument-parser, because users and scripts rely on the errors, help texts and exit
//  codes of these libraries, and that package has its own.

/// The syntax and the error texts of a command line.
package enum FlagDialect: Sendable {
    /// Go's flag package, which the server uses. A name follows one dash or two, and the flags end
    /// at the first argument.
    case go
    /// urfave/cli, which etcdctl uses for the v2 API. Like `go`, but flags may follow arguments.
    case urfave
    /// cobra and its pflag, which all other tools use. A name follows two dashes, and shorthands
    /// follow one. Flags may follow arguments.
    case cobra
}

/// Splits a command line into flags and arguments. It does not check values, and can continue after
/// an error.
///
/// In all dialects, a value follows `=` or is the next word. A boolean flag has a value only after
/// `=`.
package struct FlagParser {
    package enum Token {
        /// `value` is `nil` for a boolean flag without `=`.
        case flag(ToolFlag, value: String?)
        case argument(String)
        /// `--`, which is followed only by arguments.
        case separator
        case invalid(Problem, word: String, message: String)
    }

    package enum Problem {
        case syntax
        case unknownFlag(name: String)
        case missingValue(name: String)
    }

    /// The words that have not been read.
    package var rest: ArraySlice<String>
    private let flags: [ToolFlag]
    private let dialect: FlagDialect
    /// The word that was read last.
    private var word = ""
    /// The unread letters of `word`, if it combines several one-letter flags, as `-ih` does.
    private var letters: Substring = ""

    package init(_ words: [String], flags: [ToolFlag], dialect: FlagDialect) {
        rest = (dialect == .urfave ? Self.flagsFirst(words, flags) : words)[...]
        self.flags = flags
        self.dialect = dialect
    }

    /// Returns the next token, or `nil` at the end of the command line.
    package mutating func next() -> Token? {
        if let letter = letters.popFirst() { return readShorthand(String(letter)) }
        guard let first = rest.popFirst() else { return nil }
        word = first
        if word == "--" { return .separator }
        guard word.hasPrefix("-"), word != "-" else { return .argument(word) }
        if word.hasPrefix("--") { return readName(word.dropFirst(2)) }
        guard dialect == .cobra else { return readName(word.dropFirst()) }
        letters = word.dropFirst()
        return next()
    }

    /// Reads a flag that is given by its name.
    ///
    /// - Parameter text: `NAME` or `NAME=VALUE`, without dashes.
    private mutating func readName(_ text: Substring) -> Token {
        // Searches the bytes, because `=` and a combining mark would form one `Character`.
        let parts = text.utf8.split(
            separator: UInt8(ascii: "="), maxSplits: 1, omittingEmptySubsequences: false
        ).map { String(decoding: $0, as: UTF8.self) }
        let name = parts[0]
        guard !name.isEmpty, !name.hasPrefix("-") else {
            return .invalid(.syntax, word: word, message: "bad flag syntax: \(word)")
        }
        let isCobra = dialect == .cobra
        let shown = (isCobra ? "--" : "-") + name
        guard let flag = flags.first(where: { isCobra ? $0.name == name : $0.hasName(name) }) else {
            let reason = isCobra ? "unknown flag" : "flag provided but not defined"
            return .invalid(.unknownFlag(name: name), word: word, message: "\(reason): \(shown)")
        }
        if parts.count == 2 { return .flag(flag, value: parts[1]) }
        return flag.kind == .boolean ? .flag(flag, value: nil) : readValue(of: flag, shown: shown)
    }

    /// Reads a shorthand with its value, as in `-w json`, `-wjson` or `-w=json`.
    private mutating func readShorthand(_ letter: String) -> Token {
        let shown = "'\(letter)' in \(word)"
        guard let flag = flags.first(where: { $0.shorthand == letter }) else {
            return .invalid(
                .unknownFlag(name: letter), word: word, message: "unknown shorthand flag: \(shown)")
        }
        let hasEqualsSign = letters.hasPrefix("=") && letters.count > 1
        if flag.kind == .boolean, !hasEqualsSign { return .flag(flag, value: nil) }
        if letters.isEmpty { return readValue(of: flag, shown: shown) }
        defer { letters = "" }
        return .flag(flag, value: String(letters.dropFirst(hasEqualsSign ? 1 : 0)))
    }

    private mutating func readValue(of flag: ToolFlag, shown: String) -> Token {
        if let value = rest.popFirst() { return .flag(flag, value: value) }
        return .invalid(
            .missingValue(name: flag.name), word: word, message: "flag needs an argument: \(shown)")
    }

    /// Moves the known flags in front of the arguments. As in urfave/cli, the word after a flag
    /// moves with it, even if the flag is boolean.
    static func flagsFirst(_ words: [String], _ flags: [ToolFlag]) -> [String] {
        func isFlag(_ word: String) -> Bool {
            let name = String(word.drop { $0 == "-" }.prefix { $0 != "=" })
            return word.hasPrefix("-") && flags.contains { $0.hasName(name) }
        }
        var front: [String] = []
        var back: [String] = []
        var mayBeValue = false
        for (position, word) in words.enumerated() {
            if isFlag(word) || mayBeValue {
                front.append(word)
                mayBeValue = isFlag(word) && !word.contains("=")
            } else if word == "--" {
                return front + ["--"] + back + words[(position + 1)...]
            } else {
                back.append(word)
            }
        }
        return front + back
    }
}

//  The values of a command's flags, and its arguments.

/// The parsed command line of a command.
///
/// A flag that is not given has its default value. Asking for one that the command does not have is
/// a bug, except in the dialect `urfave`, where its value is empty, false or 0.
package struct ToolInvocation: Sendable {
    /// The program's name in help texts and messages.
    package let program: String
    /// How the user called the program, such as `etcd-swift ctl`; `nil` if the user called it by
    /// the name in `program`.
    package var calledAs: String?
    /// The names of the command and its parents, such as `["snapshot", "save"]`.
    package let words: [String]
    /// The command line as it was given, without the name of the program.
    package let line: [String]
    package private(set) var arguments: [String] = []
    /// Each boolean flag that was given without `=`, with the word that follows it.
    private(set) var wordsAfterSwitches: [(flag: String, word: String)] = []
    private var flags: [ToolFlag] = []
    private var dialect = FlagDialect.cobra
    /// The valid values that each flag was given, in their order.
    private var given: [String: [String]] = [:]

    package init(program: String, words: [String] = [], line: [String] = []) {
        self.program = program
        self.words = words
        self.line = line
    }

    /// Parses `words`. If it is called again, the new positional arguments replace the earlier
    /// ones, but the flags that were set earlier keep their values.
    ///
    /// - Parameter takesValue: whether the second argument is the value of a key, which may be any
    ///   text.
    /// - Throws: the first error, with the text of the dialect.
    package mutating func parse(
        _ words: [String], flags: [ToolFlag], dialect: FlagDialect, takesValue: Bool = false
    ) throws(ValueError) {
        self.flags += flags
        self.dialect = dialect
        arguments = []
        var parser = FlagParser(words, flags: flags, dialect: dialect)
        reading: while let token = parser.next() {
            switch token {
            case .flag(let flag, let value):
                try set(flag, value ?? "true")
                if value == nil, let word = parser.rest.first {
                    wordsAfterSwitches.append((flag.name, word))
                }
            case .invalid(_, _, let message): throw ValueError(message)
            case .separator: break reading
            case .argument(let word):
                arguments.append(word)
                guard dialect == .cobra else { break reading }
                if takesValue, arguments.count == 2 { continue }
                try CopiedText.rejectDisguisedFlag(word, among: flags)
            }
        }
        arguments += parser.rest
    }

    /// Sets a flag. A repeated list flag adds to the list.
    ///
    /// - Throws: the dialect's message for an invalid value.
    package mutating func set(_ flag: ToolFlag, _ text: String) throws(ValueError) {
        try flag.check(text, dialect: dialect)
        given[flag.name, default: []].append(text)
    }

    /// Sets a flag to its default value.
    package mutating func reset(_ flag: ToolFlag) { given[flag.name] = nil }

    package func isGiven(_ flag: String) -> Bool { given[flag] != nil }

    /// Returns the value of each occurrence of a flag; empty if the flag was not given.
    package func values(_ flag: String) -> [String] { given[flag] ?? [] }

    /// Returns the last value as it was written; for a list, all values with commas between them.
    package func text(_ flag: String) -> String {
        guard let known = definition(flag) else { return "" }
        guard let values = given[flag] else { return known.initial }
        return known.kind == .list ? values.joined(separator: ",") : values[values.count - 1]
    }

    package func isOn(_ flag: String) -> Bool { (try? GoSyntax.bool(text(flag))) ?? false }

    package func unsigned(_ flag: String) -> UInt64 { (try? GoSyntax.unsigned(text(flag))) ?? 0 }

    package func signed(_ flag: String) -> Int64 { (try? GoSyntax.signed(text(flag))) ?? 0 }

    package func nanoseconds(_ flag: String) -> Int64 { (try? GoSyntax.duration(text(flag))) ?? 0 }

    /// Returns the value of a flag split at its commas, including empty elements.
    package func list(_ flag: String) -> [String] {
        text(flag).split(separator: ",", omittingEmptySubsequences: false).map { String($0) }
    }

    private func definition(_ name: String) -> ToolFlag? {
        let flag = flags.first { $0.name == name }
        precondition(flag != nil || dialect == .urfave, "no flag --\(name)")
        return flag
    }
}

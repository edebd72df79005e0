//  A command of this program, with its flags and subcommands.

/// The definition of a command or of a group of subcommands, for the parser, the help texts, the
/// manual page and completions.
///
/// An *entry* describes a command in the program's own help, manual page and completions. A tool
/// whose `--help` has cobra's format has a second definition for that, beside its entry.
package struct ToolCommand: Sendable {
    package typealias Body = @Sendable (ToolInvocation) async throws -> Int32

    /// The command's name followed by its arguments, as in the usage line: `save <filename>`.
    package let use: String
    package let short: String
    /// The description in the command's own help text; `short` if empty.
    package var long: String
    /// The text of the section "Examples" in the help, with its indentation.
    package var example: String
    /// The heading under which the parent's help lists this command; empty for "Available
    /// Commands".
    package var group: String
    package var flags: [ToolFlag]
    /// Flags of this command and of all commands below it.
    package var inheritedFlags: [ToolFlag]
    /// The exact number of arguments; `nil` if `body` checks them.
    package var argumentCount: Int?
    /// The maximum number of arguments; set only for commands that etcd does not have. Such a
    /// command also rejects `--yes true`, where cobra would take `true` for an argument.
    package var argumentsMax: Int?
    /// The valid arguments, or none if any text is valid.
    package var choices: [String]
    /// Whether the usage line ends with `[flags]`.
    package var showsFlagsInUse: Bool
    /// Whether the command's help text omits `--help`.
    package var hidesHelpFlag = false
    /// Whether the name must be typed in full. This keeps our commands from making abbreviations of
    /// etcd's commands ambiguous.
    package var needsWholeName = false
    /// The exit code of an error is at least this, because lower codes are results.
    package var leastErrorCode: Int32 = 1
    /// Whether the parent's help omits this command.
    package var isHidden: Bool
    package var subcommands: [ToolCommand]
    /// The function that runs the command; `nil` for a group, and for an entry.
    package var body: Body?

    /// - Parameter body: returns the exit code.
    package init(
        use: String, short: String, long: String = "", example: String = "", group: String = "",
        flags: [ToolFlag] = [], inheritedFlags: [ToolFlag] = [], argumentCount: Int? = nil,
        argumentsMax: Int? = nil, choices: [String] = [], showsFlagsInUse: Bool = true,
        isHidden: Bool = false, subcommands: [ToolCommand] = [], body: Body? = nil
    ) {
        self.use = use
        self.short = short
        self.long = long
        self.example = example
        self.group = group
        self.flags = flags
        self.inheritedFlags = inheritedFlags
        self.argumentCount = argumentCount
        self.argumentsMax = argumentsMax
        self.choices = choices
        self.showsFlagsInUse = showsFlagsInUse
        self.isHidden = isHidden
        self.subcommands = subcommands
        self.body = body
    }

    package var name: String { String(use.prefix { $0 != " " }) }

    /// The part of `use` after the name.
    package var arguments: String { String(use.dropFirst(name.count + 1)) }

    /// Whether the second argument is the value of a key, which may be any text.
    package var takesValue: Bool { use.contains("<key> <value>") }

    /// Returns this command with the examples and the description of `entry`. Its subcommands get
    /// those of the entries with their names.
    package func documented(by entry: ToolCommand) -> ToolCommand {
        var command = self
        command.example = entry.example
        if entry.subcommands.isEmpty { command.long = HelpText.wrapped(entry.short, indent: 0) }
        command.subcommands = subcommands.map { $0.documented(among: entry.subcommands) }
        return command
    }

    /// Returns this command as the entry with its name documents it, if there is one.
    package func documented(among entries: [ToolCommand]) -> ToolCommand {
        entries.first { $0.name == name }.map(documented(by:)) ?? self
    }

    /// Extracts the flags of this command from `arguments`, in the syntax of Go's flag package.
    ///
    /// - Parameter set: called with the name and the value of each flag, in their order. Only
    ///   boolean values have been checked.
    /// - Returns: all other words, including unknown flags.
    package func takeFlags(
        from arguments: [String],
        set: (String, String) throws(ValueError) -> Void
    ) throws(ValueError) -> [String] {
        var others: [String] = []
        var parser = FlagParser(arguments, flags: flags, dialect: .go)
        while let token = parser.next() {
            switch token {
            case .flag(let flag, let value):
                if flag.kind == .boolean, let value { try flag.check(value, dialect: .go) }
                try set(flag.name, value ?? "true")
            case .invalid(.missingValue(let name), _, _):
                throw ValueError("--\(name) needs a value")
            case .argument(let word), .invalid(_, let word, _): others.append(word)
            case .separator: others.append("--")
            }
        }
        return others
    }
}

//  A command of this program, with its flags and subcommands.

/// The definition of a command or of a group of subcommands, for the parser, the help texts, the
/// manual page and completions.
package struct ToolCommand: Sendable {
    package typealias Body = @Sendable (ToolInvocation) async throws -> Int32

    /// The name, followed by the arguments in the usage line.
    package let use: String
    package let short: String
    /// The description in the command's own help text; `short` if empty.
    package var long: String
    /// Examples for the help text, indented.
    package var example: String
    /// The heading in the parent's list; that of all commands if empty.
    package var group: String
    package var flags: [ToolFlag]
    /// Flags of this command and of all commands below it.
    package var inheritedFlags: [ToolFlag]
    /// The number of arguments; `nil` if the body checks them.
    package var argumentCount: Int?
    /// The most arguments of a command that etcd does not have. Such a command also rejects `true`
    /// and `false` after a switch, which cobra takes for arguments.
    package var argumentsMax: Int?
    /// The valid arguments, or none if any text is valid.
    package var choices: [String]
    /// Whether the usage line ends with `[flags]`.
    package var showsFlagsInUse: Bool
    /// Whether the command's help text omits `--help`.
    package var hidesHelpFlag = false
    /// Whether no abbreviation selects the command, so that it makes none ambiguous.
    package var needsWholeName = false
    /// Hidden in the parent's list.
    package var isHidden: Bool
    package var subcommands: [ToolCommand]
    /// `nil` for a group, and for the commands of `ProgramCommand`.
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
}

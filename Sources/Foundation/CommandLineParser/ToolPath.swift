//  Finds the command in a command line, and parses its flags.

/// A command with the chain of its parents, such as `etcdctl`, `lease`, `grant`.
package struct ToolPath: Sendable {
    /// The commands from the root downwards. It contains at least the root.
    private(set) var commands: [ToolCommand]
    let dialect: FlagDialect

    package init(root: ToolCommand, dialect: FlagDialect = .cobra) {
        commands = [root]
        self.dialect = dialect
    }

    var root: ToolCommand { commands[0] }
    package var command: ToolCommand { commands[commands.count - 1] }
    var isRoot: Bool { commands.count == 1 }
    /// Whether the command does nothing without one of its subcommands.
    private var isGroup: Bool { command.body == nil && !command.subcommands.isEmpty }
    /// The names of the commands below the root.
    package var words: [String] { commands.dropFirst().map(\.name) }
    /// The names of all commands, as the user types them.
    package var text: String { commands.map(\.name).joined(separator: " ") }

    /// The flags that this command defines, and `--help`.
    var ownFlags: [ToolFlag] { command.flags + command.inheritedFlags + [helpFlag] }

    /// The flags that this command inherits from its parents.
    var inheritedFlags: [ToolFlag] { commands.dropLast().flatMap(\.inheritedFlags) }

    private var helpFlag: ToolFlag {
        ToolFlag.boolean("help", "help for \(command.name)", shorthand: "h")
            .hidden(command.hidesHelpFlag)
    }

    /// All flags that the command accepts.
    var flags: [ToolFlag] { ownFlags + inheritedFlags }

    package mutating func enter(_ command: ToolCommand) { commands.append(command) }

    /// Returns the subcommand with the name `word`, or the only one whose name begins with it. A
    /// hidden command does not make the abbreviation of a listed command ambiguous.
    package func subcommand(_ word: String) -> ToolCommand? {
        if let exact = command.subcommands.first(where: { $0.name == word }) { return exact }
        var candidates = command.subcommands.filter {
            !$0.needsWholeName && $0.name.hasPrefix(word)
        }
        if candidates.count > 1 { candidates.removeAll(where: \.isHidden) }
        return candidates.count == 1 ? candidates[0] : nil
    }

    /// Descends to the command in `arguments`, and returns the remaining flags and arguments.
    ///
    /// - Throws: if a subcommand is unknown. Below the root, cobra prints the help and succeeds
    ///   instead, so a script would not notice that nothing was done.
    package mutating func resolve(_ arguments: [String]) throws(ValueError) -> [String] {
        var rest = arguments
        while let position = firstArgument(of: rest), let next = subcommand(rest[position]) {
            rest.remove(at: position)
            enter(next)
        }
        if isRoot || isGroup, let position = firstArgument(of: rest) {
            throw unknownCommand(rest[position])
        }
        return rest
    }

    package func unknownCommand(_ word: String) -> ValueError {
        ValueError("unknown command \"\(word)\" for \"\(text)\"" + suggestions(for: word))
    }

    /// Returns the position of the first argument that is neither a flag nor the value of one.
    package func firstArgument(of arguments: [String]) -> Int? {
        var position = 0
        while position < arguments.count {
            let argument = arguments[position]
            if argument == "--" { return nil }
            guard argument.hasPrefix("-"), argument.count > 1 else {
                return argument.isEmpty ? nil : position
            }
            if !argument.contains("="), takesNext(argument) { position += 1 }
            position += 1
        }
        return nil
    }

    private func takesNext(_ argument: String) -> Bool {
        if let flag = flag(argument) { return flag.kind != .boolean }
        // Like cobra, assumes that an unknown flag has a value.
        return argument.hasPrefix("--") || argument.count == 2
    }

    /// Returns the flag in an argument such as `--name` or `-n`.
    func flag(_ argument: String) -> ToolFlag? {
        if argument.hasPrefix("--") { return flags.first { $0.name == argument.dropFirst(2) } }
        guard argument.hasPrefix("-") else { return nil }
        let name = String(argument.dropFirst())
        return flags.first { dialect == .cobra ? $0.shorthand == name : $0.hasName(name) }
    }

    private func suggestions(for word: String) -> String {
        let near = command.subcommands.filter {
            !$0.isHidden
                && (editDistance($0.name.lowercased(), word.lowercased()) <= 2
                    || $0.name.lowercased().hasPrefix(word.lowercased()))
        }
        if near.isEmpty { return "" }
        return "\n\nDid you mean this?\n" + near.map { "\t\($0.name)\n" }.joined()
    }

    /// Parses the flags and arguments of the command.
    ///
    /// - Parameters:
    ///   - arguments: the result of `resolve`.
    ///   - line: the whole command line.
    /// - Returns: `nil` if help was requested.
    package func parse(
        _ arguments: [String], line: [String] = []
    ) throws(ValueError) -> ToolInvocation? {
        var invocation = ToolInvocation(program: root.name, words: words, line: line)
        try invocation.parse(
            arguments, flags: flags, dialect: dialect, takesValue: command.takesValue)
        // `resolve` does not look at an empty argument, or at those after `--`.
        if isGroup, let word = invocation.arguments.first { throw unknownCommand(word) }
        return invocation.isOn("help") ? nil : invocation
    }

    /// Checks the number of arguments and the required flags.
    package func check(_ invocation: ToolInvocation) throws(ValueError) {
        if let most = command.argumentsMax { try checkArguments(of: invocation, most: most) }
        if let count = command.argumentCount, invocation.arguments.count != count {
            throw ValueError("accepts \(count) arg(s), received \(invocation.arguments.count)")
        }
        if !command.choices.isEmpty,
            let wrong = invocation.arguments.first(where: { !command.choices.contains($0) })
        {
            throw ValueError("invalid argument \"\(wrong)\" for \"\(text)\"")
        }
        let missing = flags.filter { $0.isRequired && !invocation.isGiven($0.name) }
            .map(\.name).sorted()
        if !missing.isEmpty {
            let names = missing.map { "\"\($0)\"" }.joined(separator: ", ")
            throw ValueError("required flag(s) \(names) not set")
        }
    }

    private func checkArguments(of invocation: ToolInvocation, most: Int) throws(ValueError) {
        let surplus = invocation.arguments.dropFirst(most).first
        // A word such as `1` may be a key, so it is taken for a flag's value only if there are too
        // many arguments.
        let values =
            ["true", "false"]
            + (surplus == nil ? [] : ["yes", "no", "y", "n", "on", "off", "1", "0", "t", "f"])
        for (flag, word) in invocation.wordsAfterSwitches where values.contains(word.lowercased()) {
            throw ValueError(
                "--\(flag) is a boolean flag, so \"\(word)\" is not its value; write "
                    + "--\(flag), --\(flag)=true or --\(flag)=false"
                    + (surplus == nil ? ". An argument \"\(word)\" belongs after --" : ""))
        }
        guard let surplus else { return }
        let takesRanges = flags.contains { $0.name == "range-end" }
        throw ValueError(
            "unexpected argument \"\(surplus)\": \(command.name) takes "
                + (most == 0
                    ? "only flags" : "\(most) argument\(most == 1 ? "" : "s") besides its flags")
                + (takesRanges ? ". For several keys, give --prefix or --range-end" : ""))
    }
}

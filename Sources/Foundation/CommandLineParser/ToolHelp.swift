//  Help texts in the format of cobra.

extension ToolPath {
    /// The description of the command, followed by its usage.
    package var describedUsage: String {
        var description = command.long.isEmpty ? command.short : command.long
        while description.last?.isWhitespace == true { description.removeLast() }
        return (description.isEmpty ? "" : "\(description)\n\n") + usage()
    }

    /// The names of the commands, followed by the arguments of the last one.
    package var synopsis: String {
        (commands.dropLast().map(\.name) + [command.use]).joined(separator: " ")
    }

    /// Returns the usage of the command in cobra's format.
    ///
    /// - Parameter isRequested: whether the user has asked for help. If not, `--help` is not
    ///   listed.
    package func usage(isRequested: Bool = true) -> String {
        let own = ownFlags.filter { !$0.isHidden && (isRequested || $0.name != "help") }
        let inherited = inheritedFlags.filter { !$0.isHidden }
        var text = "Usage:\n"
        if command.body != nil || command.subcommands.isEmpty {
            text += "  \(synopsis)\(command.showsFlagsInUse && !own.isEmpty ? " [flags]" : "")\n"
        }
        if !command.subcommands.isEmpty { text += "  \(self.text) [command]\n" }
        if !command.example.isEmpty { text += "\nExamples:\n\(command.example)\n" }
        text += subcommandLists
        if !own.isEmpty { text += "\nFlags:\n" + Self.lines(own) }
        if !inherited.isEmpty { text += "\nGlobal Flags:\n" + Self.lines(inherited) }
        if !command.subcommands.isEmpty {
            text +=
                "\nUse \"\(self.text) [command] --help\" for more information about a command.\n"
        }
        return text
    }

    /// The list of subcommands, grouped under headings. The groups appear in the order of their
    /// first commands.
    private var subcommandLists: String {
        var text = ""
        var groups: [String] = []
        for command in command.subcommands where !groups.contains(command.group) {
            groups.append(command.group)
        }
        let width = max(11, command.subcommands.map(\.name.count).max() ?? 0)
        for group in groups {
            text += "\n\(group.isEmpty ? "Available Commands:" : group)\n"
            let listed = command.subcommands.filter { $0.group == group && !$0.isHidden }
            let rows = listed.sorted { $0.name < $1.name }.map { ("  \($0.name)", $0.short) }
            text += HelpText.columns(rows, gap: 1, width: 2 + width)
        }
        return text
    }

    /// The lines of a list of flags: names, types, texts and default values.
    package static func lines(_ flags: [ToolFlag]) -> String {
        let rows = flags.sorted { $0.name < $1.name }.map { flag in
            let start = flag.shorthand.map { "  -\($0), " } ?? "      "
            return (start + "--\(flag.name)" + flag.kindName, flag.helpWithDefault)
        }
        return HelpText.columns(rows, gap: 3)
    }
}

extension ToolFlag {
    fileprivate var kindName: String {
        switch kind {
        case .text: " string"
        case .list: " strings"
        case .boolean: ""
        case .unsigned(let bits): bits == 64 ? " uint" : " uint\(bits)"
        case .signed: " int"
        case .duration: " duration"
        }
    }

    /// `help`, followed by the default value unless that is empty, false, 0 or already part of
    /// `help`.
    package var helpWithDefault: String { help.contains(initialNote) ? help : help + initialNote }

    private var initialNote: String {
        switch kind {
        case .text: initial.isEmpty ? "" : " (default \"\(initial)\")"
        case .list: initial.isEmpty ? "" : " (default [\(initial)])"
        case .boolean: initial == "false" ? "" : " (default \(initial))"
        case .unsigned, .signed, .duration: initial == "0" ? "" : " (default \(initial))"
        }
    }
}

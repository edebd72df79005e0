//  The help texts of etcdctl for the v2 API.

import CommandLineParser
import EtcdConfig

enum V2Help {
    static let flag = ToolFlag.boolean("help", "show help", shorthand: "h")

    /// Returns the help text of the program, which `help` also shows for a group of commands.
    ///
    /// - Parameter path: the names of program and group.
    static func program(_ command: ToolCommand, path: String, flags: [ToolFlag]) -> String {
        """
        NAME:
           \(path) - \(command.short)

        USAGE:
           \(path) [global options] command [command options] [arguments...]

        VERSION:
           \(ProgramVersion.etcd)

        COMMANDS:
        \(aligned(command.subcommands.map(row)))
        GLOBAL OPTIONS:
        \(aligned(flags.map(row)).dropLast())

        """
    }

    /// Returns the help text of a group of commands.
    ///
    /// - Parameter path: the names of the program and the group.
    static func group(_ command: ToolCommand, path: String) -> String {
        """
        NAME:
           \(path) - \(command.short)

        USAGE:
           \(path) command [command options] [arguments...]

        COMMANDS:
        \(aligned(command.subcommands.map(row)))
        OPTIONS:
        \(aligned([row(flag)]).dropLast())
          \u{20}

        """
    }

    /// Returns the help text of one command.
    ///
    /// - Parameter path: the names of the program and the command.
    static func command(_ command: ToolCommand, path: String) -> String {
        // A command without arguments has a blank in their place, as in etcd.
        let arguments = command.arguments.isEmpty ? "[arguments...]" : command.arguments
        var text = """
            NAME:
               \(path) - \(command.short)

            USAGE:
               \(path)\(command.flags.isEmpty ? "" : " [command options]") \(arguments)

            """
        if !command.long.isEmpty { text += "\nDESCRIPTION:\n   \(command.long)\n" }
        if !command.flags.isEmpty {
            text += "\nOPTIONS:\n\(aligned(command.flags.map(row)).dropLast())\n   \n"
        }
        return text
    }

    private static func row(_ command: ToolCommand) -> (String, String) {
        (command.name == "help" ? "help, h" : command.name, command.short)
    }

    private static func row(_ flag: ToolFlag) -> (String, String) {
        // A part of the help in backquotes stands for the value.
        var placeholder = flag.kind == .boolean ? "" : " value"
        var help = flag.help
        let parts = help.split(separator: "`", maxSplits: 2, omittingEmptySubsequences: false)
        if parts.count == 3 {
            placeholder = " \(parts[1])"
            help = parts.joined()
        }
        let names = [flag.name, flag.shorthand].compactMap(\.self).map {
            ($0.count > 1 ? "--" : "-") + $0 + placeholder
        }
        let initial =
            switch flag.kind {
            case .boolean, .list: ""
            case .text: flag.initial.isEmpty ? "" : " (default: \"\(flag.initial)\")"
            case .duration, .signed, .unsigned: " (default: \(flag.initial))"
            }
        return (names.joined(separator: ", "), help + initial)
    }

    /// Lines with two columns, each with a line break.
    private static func aligned(_ rows: [(String, String)]) -> String {
        HelpText.columns(rows.map { ("   \($0)", $1) }, gap: 2)
    }
}

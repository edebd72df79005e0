//  The program's own help texts, generated from the tables of commands and settings.

package enum HelpText {
    private static let lineWidth = 92

    /// The text of `--help`.
    static let full: String =
        overview + "\nUsage:\n" + ProgramCommand.all.map { "\n" + summary($0) }.joined()
        + examples(of: "") + settings

    /// What most people need. It fits on one screen of 80 columns and 24 lines.
    private static let overview = """
        etcd-swift is a replicated key-value store that replaces etcd.

        Common commands:
          etcd-swift [flags]               Start a member, by default on localhost:2379.
          etcd-swift --config-file PATH    Start a member with a KEY=VALUE or YAML file.
          etcd-swift config check [flags]  Check a configuration.
          etcd-swift ctl put KEY VALUE     Write a key. ctl has the commands of etcdctl.
          etcd-swift diagnose              Find out what is wrong, and what to do next.
          etcd-swift snapshot save FILE    Make a backup.
          etcd-swift help COMMAND          Show the options and examples of a command.

        Common flags, which are also variables such as ETCD_NAME:
          --name                           The name of this member.
          --data-dir                       The directory for its data.
          --listen-client-urls             Where it listens for clients.
          --advertise-client-urls          Where clients connect to it.
          --listen-peer-urls               Where it listens for other members.
          --initial-advertise-peer-urls    Where other members connect to it.
          --initial-cluster                All members of a new cluster, as NAME=URL,...

        All commands and settings follow. To read them by page, add '| less'.

        """

    /// The part of help texts that lists all settings of a member.
    static let settings: String = {
        var text = """

            Each setting below is a flag, an environment variable and a key in a YAML file, such as
            --max-wals 7, ETCD_MAX_WALS=7 and "max-wals: 7". Its default follows in quotes.
            A flag takes one dash or two. A boolean takes a value only after '=': --pre-vote=false.

            """
        for section in SettingSection.allCases {
            text += "\n\(section.rawValue):\n"
            for setting in Setting.all where setting.section == section {
                text += entry(setting)
            }
            if section == .unsafe {
                text += "\nUnsafe features can break the cluster's guarantees, and lose data.\n"
            }
        }
        return text
    }()

    /// Returns the help text of a command such as `discovery new`.
    package static func of(command words: String) -> String {
        let path = ProgramCommand.named(words)
        var text = "Usage:\n\n" + summary(path) + examples(of: words)
        if !path.command.flags.isEmpty { text += "\nOptions:\n" }
        for flag in path.command.flags {
            text += "\n      --\(flag.name)\(flag.kind == .boolean ? "" : " \(flag.placeholder)")\n"
            text += wrapped(flag.help, indent: 10)
        }
        return text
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

    private static func summary(_ path: ToolPath) -> String {
        "  \(path.synopsis)\n" + wrapped(path.command.short, indent: 4)
    }

    private static func examples(of words: String) -> String {
        "\nExamples:\n\(ProgramCommand.example(of: words))\n"
    }

    /// Breaks a text into indented lines, each of which ends with a line break.
    static func wrapped(_ text: String, indent: Int) -> String {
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

    private static func entry(_ setting: Setting) -> String {
        var text = "  --\(setting.name) '\(setting.standard)'\n" + wrapped(setting.help, indent: 4)
        switch setting.support {
        case .supported: break
        case .unsupported(let reason): text += "    [not yet] \(reason).\n"
        case .accepted(let reason): text += "    [no effect] \(reason).\n"
        }
        return text
    }
}

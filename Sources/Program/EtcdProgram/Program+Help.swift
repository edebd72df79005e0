//  The tree of all entries, and the text of `--help`.

import CommandLineParser
import EtcdConfig

extension Program {
    /// Without a subcommand, the program starts a member.
    static let root = ToolCommand(
        use: "etcd-swift [flags]", short: "Start a member.",
        example: """
              # Start a single member for a first test, with its data in ./default.etcd
              etcd-swift

              # Check a configuration file, and start a member with it
              etcd-swift config check --config-file /etc/etcd-swift/etcd-swift.conf
              etcd-swift --config-file /etc/etcd-swift/etcd-swift.conf

              # Write a key, and read it
              etcd-swift ctl put greeting hello
              etcd-swift ctl get greeting

              # Show the options and examples of one command
              etcd-swift help snapshot restore
            """,
        flags: ToolFlag.ofMember, subcommands: commands.map(\.entry))

    /// All commands that can be run. A group such as `snapshot` is replaced by its subcommands.
    static let subcommands = leaves(of: ToolPath(root: root))

    /// Every way to call the program, in the order of `--help`.
    static let forms: [ToolPath] = {
        func form(_ flags: String, _ help: String) -> ToolPath {
            ToolPath(root: ToolCommand(use: "etcd-swift \(flags)", short: help))
        }
        let withFile = form(
            "--config-file PATH",
            "Start a member with a configuration file. Flags and variables override a KEY=VALUE "
                + "file, but are ignored with a YAML file.")
        return [ToolPath(root: root), withFile] + subcommands + [
            form("--version", "The same as version."), form("-h | --help", "Show this help."),
        ]
    }()

    /// The text of `--help`.
    static let help: String =
        overview + "\nUsage:\n"
        + forms.map { "\n" + HelpText.summary($0.synopsis, $0.command.short) }.joined()
        + "\nExamples:\n\(root.example)\n" + Setting.helpText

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

    private static func leaves(of path: ToolPath) -> [ToolPath] {
        guard !path.command.subcommands.isEmpty else { return [path] }
        return path.command.subcommands.flatMap { command in
            var below = path
            below.enter(command)
            return leaves(of: below)
        }
    }
}

//  etcdctl for the v3 API: the tree of its commands.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport
import Glibc
import RuntimeCore

enum V3Program {
    // The groups of commands in the help text.
    static let keys = "Key-value commands"
    static let maintenance = "Cluster maintenance commands"
    static let concurrency = "Concurrency commands"
    static let authentication = "Authentication commands"
    static let utilities = "Utility commands"

    /// Returns the client with all its commands.
    ///
    /// - Parameter calledAs: how the user called the client, such as `etcd-swift ctl`; `nil` if by
    ///   the name `etcdctl`.
    static func program(calledAs: String?, offline: OfflineCommands, backups: BackupReader)
        -> ToolProgram
    {
        var root = commands(calledAs: calledAs, backups: backups)
        FormerCommands.add(offline, to: &root, isHidden: calledAs == nil)
        var program = ToolProgram(root: root, helpGroup: utilities)
        program.calledAs = calledAs
        // Scripts that call this program as etcdctl get exactly etcdctl's output.
        if calledAs == nil, isatty(STDERR_FILENO) == 0 { program.errorStyle = .usage }
        program.describesCommands = true
        program.helpEnding =
            "Use \"etcdctl options\" for a list of global command-line options (applies to all "
            + "commands).\n"
        return program
    }

    /// Returns the tree of etcdctl's commands and ours.
    static func commands(calledAs: String?, backups: BackupReader) -> ToolCommand {
        var root = Self.root
        for var command in additions(backups) {
            command.needsWholeName = true
            root.subcommands.append(command)
        }
        if calledAs != nil { root.example = EtcdCtl.entry.example }
        return root
    }

    /// The commands that etcdctl does not have.
    static func additions(_ backups: BackupReader) -> [ToolCommand] {
        [
            HistoryCommand.command, UndoCommand.command(backups), ExportCommand.command,
            DiffCommand.command, ImportCommand.command, UsageCommands.clients, UsageCommands.top,
        ]
    }

    static let root: ToolCommand = {
        var root = ToolCommand(
            use: "etcdctl", short: "A simple command line client for etcd3.",
            inheritedFlags: GlobalFlags.all,
            subcommands: [
                GetCommand.command, PutCommand.command, DeleteCommand.command, TxnCommand.command,
                CompactionCommand.command, V3WatchCommand.command, LeaseCommands.command,
                EndpointCommands.command, MemberCommands.command,
            ] + MaintenanceCommands.all + [
                LockCommand.command, ElectCommand.command, AuthCommands.command,
                UserCommands.command, RoleCommands.command, CheckCommands.command, completion,
                MirrorCommand.command, options, version,
            ])
        root.hidesHelpFlag = true
        return root
    }()

    private static let options = ToolCommand(
        use: "options", short: "Show the global command-line flags", group: utilities,
        body: { _ in
            ToolOutput.write(GlobalFlags.help)
            return 0
        })

    private static let version = ToolCommand(
        use: "version", short: "Prints the version of etcdctl", group: utilities,
        body: { _ in
            ToolOutput.write(
                "etcdctl version: \(ProgramVersion.etcd)\n"
                    + "API version: \(ProgramVersion.etcd.majorMinor)\n")
            return 0
        })

    private static let completion: ToolCommand = {
        var command = ToolProgram.completion
        command.group = utilities
        command.long = """
            To load completions:

            Bash:

              $ source <(etcdctl completion bash)

              # To load completions for each session, execute once:
              # Linux:
              $ etcdctl completion bash > /etc/bash_completion.d/etcdctl
              # macOS:
              $ etcdctl completion bash > /usr/local/etc/bash_completion.d/etcdctl

            Zsh:

              # If shell completion is not already enabled in your environment,
              # you will need to enable it.  You can execute the following once:

              $ echo "autoload -U compinit; compinit" >> ~/.zshrc

              # To load completions for each session, execute once:
              $ etcdctl completion zsh > "${fpath[1]}/_etcdctl"

              # You will need to start a new shell for this setup to take effect.

            fish:

              $ etcdctl completion fish | source

              # To load completions for each session, execute once:
              $ etcdctl completion fish > ~/.config/fish/completions/etcdctl.fish

            PowerShell:

              PS> etcdctl completion powershell | Out-String | Invoke-Expression

              # To load completions for every new session, run:
              PS> etcdctl completion powershell > etcdctl.ps1
              # and source this file from your PowerShell profile.
            """
        return command
    }()
}

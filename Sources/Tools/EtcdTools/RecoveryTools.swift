//  The offline tools, as subcommands of the program and under the name `etcdutl`.

package import EtcdCommandLine
import EtcdConfig
import RuntimeCore

/// etcd's offline tools.
///
/// Names, flags, output and exit codes are those of etcdutl 3.7; `check` and `recover` are our own.
package enum RecoveryTools {
    /// Runs one command.
    ///
    /// - Parameters:
    ///   - program: the name by which the user called the program, for messages.
    ///   - arguments: the command, its flags and arguments.
    /// - Returns: the exit code.
    package static func run(program: String, arguments: [String]) async -> Int32 {
        var tools = ToolProgram(root: root(program))
        if program == "etcdutl" {
            tools.errorStyle = .usageAndError
        } else {
            tools.describesCommands = true
        }
        return await tools.run(arguments)
    }

    /// The tools that `etcdctl` has, too. They use its global flag `--write-out`.
    package static var ofClient: OfflineCommands {
        var restore = RestoreCommand.command
        restore.flags += RestoreCommand.ownFlags.map { $0.hidden() }
        var status = SnapshotStatus.command
        status.flags.append(timeout)
        var defragment = Defragmentation.command
        defragment.flags = [
            .text("data-dir", "defragment this data directory of a stopped member instead"),
            timeout,
        ]
        return OfflineCommands(snapshot: [restore, status], defragment: defragment)
    }

    private static let timeout = ToolFlag.duration(
        "timeout", "time to wait to obtain a file lock on db file, 0 to block indefinitely",
        initial: "10s")

    /// The flags of all commands.
    static let flags: [ToolFlag] = [
        timeout,
        .text(
            "write-out", "set the output format (fields, json, protobuf, simple, table)",
            shorthand: "w", initial: "simple", choices: ResultFormat.names),
    ]

    /// Returns the tree of all tools.
    static func root(_ program: String) -> ToolCommand {
        // Under the name `etcdutl`, the help hides the `snapshot` commands and flags that etcd
        // lacks.
        let isUtility = program == "etcdutl"
        var save = SnapshotSave.command
        save.flags = ClientFlags.all
        save.isHidden = isUtility
        var ofStores = [SnapshotDismiss.command, SnapshotList.command, SnapshotRemove.command]
        for index in ofStores.indices { ofStores[index].isHidden = isUtility }
        var restore = RestoreCommand.command
        restore.flags += RestoreCommand.ownFlags.map { $0.hidden(isUtility) }
        let commands = [
            ToolProgram.completion,
            Defragmentation.command,
            CheckCommand.command,
            HashKV.command,
            QuorumRecovery.command,
            StorageMigration.command,
            ToolCommand(
                use: "snapshot <subcommand>", short: "Manages etcd node snapshots",
                subcommands: ofStores + [restore, save, SnapshotStatus.command]),
            ToolCommand(
                use: "version", short: "Prints the version of \(program)", body: printVersion),
        ]
        // Under the name `etcdutl`, the help of etcd's commands is the same as in etcd.
        let own = [CheckCommand.command, QuorumRecovery.command].map(\.name)
        return ToolCommand(
            use: program, short: "", inheritedFlags: flags,
            subcommands: commands.map { isUtility && !own.contains($0.name) ? $0 : $0.documented() }
        )
    }

    @Sendable
    private static func printVersion(_ invocation: ToolInvocation) -> Int32 {
        ToolOutput.write(
            "\(invocation.program) version: \(ProgramVersion.etcd)\n"
                + "API version: \(ProgramVersion.etcd.majorMinor)\n")
        return 0
    }
}

extension ToolInvocation {
    /// Whether the command runs as a part of one of etcd's tools, which read no configuration.
    /// Our own commands of the client, such as `undo`, do not count.
    var isEtcdTool: Bool {
        program == "etcdutl" || program == "etcdctl" && words.first == "snapshot"
    }
}

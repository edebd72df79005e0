//  The offline tools, as subcommands of the program and under the name `etcdutl`.

package import CommandLineParser
import EtcdConfig
package import EtcdToolSupport
import RuntimeCore

/// etcd's offline tools.
///
/// Names, flags, output and exit codes are those of etcdutl 3.7; `check` and `recover` are our own.
package enum RecoveryTools {
    /// The entries of the commands that `run` has, in the order of the program's help.
    package static let entries = [
        ToolCommand(
            use: "snapshot", short: "Save, list, inspect and restore backups.",
            example: """
                  # Save a backup, and show what it contains
                  etcd-swift snapshot save backup.db
                  etcd-swift snapshot status backup.db
                """,
            subcommands: [
                SnapshotSave.entry, SnapshotStatus.entry, SnapshotList.entry, SnapshotRemove.entry,
                SnapshotDismiss.entry, RestoreCommand.entry,
            ]),
        CheckCommand.entry, QuorumRecovery.entry, Defragmentation.entry, HashKV.entry,
        StorageMigration.entry,
    ]

    /// Runs one command.
    ///
    /// - Parameters:
    ///   - program: the name by which the user called the program, for messages.
    ///   - arguments: the command, its flags and arguments.
    ///   - v2Keys: for `snapshot save` from an etcd.
    /// - Returns: the exit code.
    package static func run(
        program: String, arguments: [String], v2Keys: SnapshotSave.V2KeysSaver? = nil
    ) async -> Int32 {
        var tools = ToolProgram(root: root(program, v2Keys: v2Keys))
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
    static func root(_ program: String, v2Keys: SnapshotSave.V2KeysSaver? = nil) -> ToolCommand {
        // Under the name `etcdutl`, the help hides the `snapshot` commands and flags that etcd
        // lacks.
        let isUtility = program == "etcdutl"
        var save = SnapshotSave.command(v2Keys: v2Keys)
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
        let entries = isUtility ? [CheckCommand.entry, QuorumRecovery.entry] : entries
        return ToolCommand(
            use: program, short: "", inheritedFlags: flags,
            subcommands: commands.map { $0.documented(among: entries) })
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

//  The client program: the commands, flags, output and exit codes of etcdctl.

package import CommandLineParser
package import EtcdToolSupport
import Glibc
import RuntimeCore

/// Runs the commands of the v3 API or, with `ETCDCTL_API=2`, those of the v2 API.
package struct EtcdCtl: Sendable {
    package static let entry = ToolCommand(
        use: "ctl COMMAND [options]",
        short: "Run an etcdctl command, such as put or get. ctl --help lists the commands. Set "
            + "ETCDCTL_API=2 for the v2 API.",
        example: """
              # Write a key, and read all keys with its prefix
              etcd-swift ctl put /shop/color blue
              etcd-swift ctl get --prefix /shop/

              # List the members of the cluster at 10.0.0.1
              etcd-swift ctl --endpoints http://10.0.0.1:2379 member list
            """)

    private let v2Backup: ToolCommand
    private let offline: OfflineCommands
    private let backups: BackupReader

    /// Creates the client. The parameters are the parts that read a member's files, which
    /// `EtcdTools` implements.
    ///
    /// - Parameters:
    ///   - v2Backup: the command `backup` of the v2 API.
    ///   - offline: the commands of the v3 API that need no running member.
    ///   - backups: reads backups for `undo --from-backup`.
    package init(v2Backup: ToolCommand, offline: OfflineCommands, backups: BackupReader) {
        self.v2Backup = v2Backup
        self.offline = offline
        self.backups = backups
    }

    /// Runs one command.
    ///
    /// - Parameters:
    ///   - arguments: the last arguments of this process.
    ///   - calledAs: the words before them, such as `etcd-swift ctl`; `nil` if the program has the
    ///     name of etcd's client.
    /// - Returns: the exit code.
    package func run(arguments: [String], calledAs: String? = nil) async -> Int32 {
        ChildProcess.prepareSignals()
        let arguments = ExactText.ofProcess(last: arguments.count)
        let version = getenv("ETCDCTL_API").map { String(cString: $0) } ?? ""
        unsetenv("ETCDCTL_API")
        switch version {
        case "", "3":
            var v3 = V3Program.program(calledAs: calledAs, offline: offline, backups: backups)
            v3.errorEnding = { [v2Backup] in
                guard V2Program(backup: v2Backup).accepts(arguments) else { return "" }
                return
                    "This command line is for the v2 API, which was the default until etcdctl 3.3. "
                    + "Set ETCDCTL_API=2 for the whole script.\n"
            }
            return await v3.run(arguments)
        case "2": return await V2Program(backup: v2Backup).run(arguments, calledAs: calledAs)
        default:
            ToolOutput.writeError("unsupported API version \(version)\n")
            return ToolExit.failure
        }
    }
}

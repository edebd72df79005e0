//  The client program: the commands, flags, output and exit codes of etcdctl.

package import EtcdCommandLine
package import EtcdConfig
import Glibc

/// Runs the commands of the v3 API or, with `ETCDCTL_API=2`, those of the v2 API.
package struct EtcdCtl: Sendable {
    private let v2Backup: ToolCommand
    private let backups: BackupReader

    /// Creates the client. The parameters are the parts that read a member's files, which
    /// `EtcdTools` implements.
    ///
    /// - Parameters:
    ///   - v2Backup: the command `backup` of the v2 API.
    ///   - backups: reads backups for `undo --from-backup`.
    package init(v2Backup: ToolCommand, backups: BackupReader) {
        self.v2Backup = v2Backup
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
        ChildProcess.prepare()
        let arguments = ArgumentText.ofProcess(last: arguments.count)
        let version = getenv("ETCDCTL_API").map { String(cString: $0) } ?? ""
        unsetenv("ETCDCTL_API")
        switch version {
        case "", "3": return await V3Program.run(arguments, calledAs: calledAs, backups: backups)
        case "2": return await V2Program(backup: v2Backup).run(arguments)
        default:
            ToolOutput.writeError("unsupported API version \(version)\n")
            return ToolExit.failure
        }
    }
}

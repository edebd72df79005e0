//  `backup` of etcdctl for the v2 API: copies a member's data directory.

package import CommandLineParser
import EtcdDataDirectory
import EtcdToolSupport
import Raft
import RuntimePosix

/// The command `backup` of the v2 client. It is not part of `EtcdCtl`, so that the client does not
/// depend on the storage modules.
package enum V2BackupCommand {
    package static let command = ToolCommand(
        use: "backup  ", short: "backup an etcd directory",
        flags: [
            .text("data-dir", "Path to the etcd data dir"),
            .text("wal-dir", "Path to the etcd wal dir"),
            .text("backup-dir", "Path to the backup dir"),
            .text("backup-wal-dir", "Path to the backup wal dir"),
            .boolean("with-v3", "Backup v3 backend data"),
        ],
        body: { invocation in
            let source = DataDirectory(
                root: invocation.text("data-dir"), walDirectory: invocation.text("wal-dir"))
            let copy = DataDirectory(
                root: invocation.text("backup-dir"),
                walDirectory: invocation.text("backup-wal-dir"))
            do throws(BootstrapError) {
                try ProgressLine.during("copying \(source.root)") { () throws(BootstrapError) in
                    try Bootstrap.copy(
                        source, to: copy, localID: MemberID(.random(in: 1 ... .max)),
                        clusterID: .random(in: 1 ... .max), includesV3: invocation.isOn("with-v3"),
                        in: PosixFileSystem())
                }
            } catch {
                throw ToolError(error.description)
            }
            return 0
        })
}

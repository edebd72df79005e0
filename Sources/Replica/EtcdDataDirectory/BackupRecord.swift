//  The file `member/backup-line`, which tells the tools where a member's backups are.

package import EtcdBackupPolicy
package import RuntimeCore

/// The backup line that a member last used. Tools cannot read it from the database while the member
/// runs, and do not see the member's command line. Only a member that serves clients writes it.
package struct BackupRecord: Sendable, Hashable {
    /// The URL of the store.
    package let url: String
    /// The IDs of the cluster and of its backup line, in hexadecimal.
    package let cluster: String
    package let line: String

    /// Returns `nil` if the cluster has not chosen its line yet.
    package init?(_ lineage: BackupLineage, url: String) {
        if lineage.branch == 0 { return nil }
        self.url = url
        cluster = lineage.clusterText
        line = lineage.line
    }

    /// Returns `nil` if the file is missing or unreadable.
    package init?(in directory: DataDirectory, _ files: any FileSystem) {
        let bytes = (try? files.contents(of: directory.backupRecord)) ?? []
        let lines = NamedLines(text: String(decoding: bytes, as: UTF8.self))
        guard let url: String = lines["url"], let cluster: String = lines["cluster"],
            let line: String = lines["line"]
        else { return nil }
        self.url = url
        self.cluster = cluster
        self.line = line
    }

    package func write(to directory: DataDirectory, _ files: any FileSystem) throws(FileError) {
        var lines = NamedLines()
        lines.add("url", url)
        lines.add("cluster", cluster)
        lines.add("line", line)
        try files.replaceAtomically(
            directory.backupRecord, temporary: "\(directory.backupRecord).tmp",
            with: Array(lines.text.utf8), permissions: 0o600)
    }
}

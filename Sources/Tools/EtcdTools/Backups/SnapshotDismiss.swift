//  `snapshot dismiss`: ends the reports that a cluster lacks the data of earlier backups.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdDataDirectory
import EtcdToolSupport

enum SnapshotDismiss {
    static let entry = ToolCommand(
        use: "dismiss [URL] [options]",
        short: "End the report that a cluster lacks the data of earlier backups. No "
            + "backup is deleted.",
        example: """
              # Confirm that the new cluster that uses this bucket was meant to start empty
              etcd-swift snapshot dismiss s3://backups/etcd
            """,
        flags: flags)

    private static let flags: [ToolFlag] =
        [
            .text(
                "line", "ID of the cluster's own backup line, as its log shows it.",
                placeholder: "ID")
        ]
        + StoreAccess.memberFlags

    static let command = ToolCommand(
        use: "dismiss [url]", short: "Confirms that a cluster lacks the data of earlier backups",
        flags: flags, argumentsMax: 1,
        body: { try await dismiss($0) })

    private static func dismiss(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let access = try StoreAccess(invocation)
        let store = try access.store()
        var line = invocation.isGiven("line") ? invocation.text("line") : nil
        if line == nil, let record = access.record, OwnCluster.isSame(record.url, store.url) {
            line = record.line
        }
        do {
            let files = try await store.files()
            let open = DataLossReport.open(in: files)
            // A dismissal lets a waiting cluster serve empty, so it covers only one cluster.
            let chosen = open.filter { $0.line == line ?? $0.line }
            let isDismissed = files.contains {
                $0.name == line.map { DataLossReport(line: $0).dismissalName }
            }
            if open.isEmpty || isDismissed {
                ToolOutput.write("\(store.url) has no report to dismiss\n")
                return 0
            }
            guard chosen.count == 1, let report = chosen.first else {
                throw ToolError(
                    "\(store.url) has "
                        + (line.map { "no report about line \($0)" } ?? "several reports")
                        + "; give the --line that the cluster's log names: "
                        + open.map(\.line).joined(separator: " or "))
            }
            try await report.dismiss(in: store)
            ToolOutput.write(
                "dismissed the report about the cluster of line \(report.line); all backups are "
                    + "kept\n")
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        return 0
    }
}

//  `snapshot dismiss`: ends the reports that a cluster lacks the data of earlier backups.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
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
        flags: StoreAccess.memberFlags)

    static let command = ToolCommand(
        use: "dismiss [url]", short: "Confirms that a cluster lacks the data of earlier backups",
        flags: StoreAccess.memberFlags, argumentsMax: 1,
        body: { try await dismiss($0) })

    private static func dismiss(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let store = try StoreAccess(invocation).store()
        do {
            let reports = DataLossReport.open(in: try await store.files())
            if reports.isEmpty { ToolOutput.write("\(store.url) has no report to dismiss\n") }
            for report in reports {
                try await report.dismiss(in: store)
                ToolOutput.write(
                    "dismissed the report about the cluster of line \(report.line); all backups "
                        + "are kept\n")
            }
        } catch {
            throw ToolError("\(error)")
        }
        return 0
    }
}

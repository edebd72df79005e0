//  Returns the free pages of a database file to the file system: `defrag`.

import CommandLineParser
import EtcdBackend
import EtcdDataDirectory
import EtcdToolSupport
import RuntimeCore

enum Defragmentation {
    static let entry = ToolCommand(
        use: "defrag --data-dir DIR",
        short: "Defragment the database of a stopped member, to free disk space.",
        example: """
              # Defragment a stopped member. For running members, use "etcd-swift ctl defrag".
              etcd-swift defrag --data-dir /var/lib/etcd-swift
            """,
        flags: [InstalledMember.requiredDirectoryFlag])

    static let command = ToolCommand(
        use: "defrag", short: "Defragments the storage of the etcd",
        flags: [
            .text(
                "data-dir", "Required. Defragments a data directory not in use by etcd.",
                isRequired: true)
        ],
        body: { invocation in
            let root = invocation.text("data-dir")
            let directory = DataDirectory(root: root, walDirectory: "")
            do throws(ToolError) {
                try run(directory.database, timeout: invocation.lockTimeout)
                try Ownership.restore(directory)
            } catch {
                throw ToolError(
                    "Failed to defragment etcd data[\(root)] (\(error.message))",
                    exitCode: error.exitCode)
            }
            return 0
        })

    static func run(_ path: String, timeout: LockTimeout) throws(ToolError) {
        let backend = try DatabaseFile.openForWriting(path, timeout: timeout)
        defer { backend.close() }
        do throws(BackendError) {
            ToolOutput.note("defragmenting", fields(path, backend))
            try backend.showingProgress("defragmenting") { () throws(BackendError) in
                try backend.finishDefragment(try backend.beginDefragment())
            }
            ToolOutput.note("finished defragmenting directory", fields(path, backend))
        } catch {
            throw ToolError(error)
        }
    }

    private static func fields(_ path: String, _ backend: Backend) -> KeyValuePairs<String, String>
    {
        [
            "path": path, "current-db-size": SizeText.text(backend.views.sizeBytes),
            "current-db-size-in-use": SizeText.text(backend.views.inUseBytes),
        ]
    }
}

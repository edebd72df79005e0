//  The offline tools that the client offers without depending on the storage modules.

package import CommandLineParser

/// The commands of etcdutl that etcdctl had until 3.5.
package struct OfflineCommands: Sendable {
    /// The subcommands `restore` and `status` of `snapshot`.
    package let snapshot: [ToolCommand]
    /// The command `defrag --data-dir`.
    package let defragment: ToolCommand

    package init(snapshot: [ToolCommand], defragment: ToolCommand) {
        self.snapshot = snapshot
        self.defragment = defragment
    }
}

//  The commands and flags that etcdctl 3.3 to 3.5 have, and that later releases have dropped.

import CommandLineParser
import EtcdToolSupport

enum FormerCommands {
    /// Adds the former commands and flags to those of etcdctl 3.7.
    ///
    /// - Parameter isHidden: whether the help omits them, so that it stays the help of 3.7.
    static func add(_ offline: OfflineCommands, to root: inout ToolCommand, isHidden: Bool) {
        for (index, command) in root.subcommands.enumerated() {
            if command.name == "snapshot" {
                for var former in offline.snapshot {
                    former.isHidden = isHidden
                    root.subcommands[index].subcommands.append(former)
                }
            } else if command.name == "completion" {
                root.subcommands[index].flags.append(
                    .boolean("no-descriptions", "a flag of Debian's 3.4; has no effect").hidden())
            } else if command.name == "defrag", let ofMembers = command.body,
                let ofFiles = offline.defragment.body
            {
                root.subcommands[index].flags += offline.defragment.flags.map {
                    $0.hidden(isHidden)
                }
                root.subcommands[index].body = { invocation in
                    let body = invocation.text("data-dir").isEmpty ? ofMembers : ofFiles
                    return try await body(invocation)
                }
            }
        }
        root.subcommands.append(migrate)
    }

    /// Has the flags of etcdctl 3.4, so that a script gets the advice instead of "unknown flag".
    private static let migrate = ToolCommand(
        use: "migrate", short: "Converted v2 keys to v3 keys until etcdctl 3.4; not supported",
        group: V3Program.utilities,
        flags: ["data-dir", "wal-dir", "transformer"].map { ToolFlag.text($0, "").hidden() }
            + [ToolFlag.boolean("no-ttl", "").hidden()],
        isHidden: true,
        body: { _ in
            throw ToolError(
                "etcd-swift serves both APIs, and does not convert a data directory. To copy the "
                    + "v2 keys of a running cluster to the v3 API, run `etcd-swift ctl export --v2 "
                    + "/ | etcd-swift ctl import - --yes`; see transfer.md#copy-v2-keys")
        })
}

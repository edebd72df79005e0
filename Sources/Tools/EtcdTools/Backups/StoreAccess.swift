//  Opens backup stores with the flags of a command, and with the member's own configuration.

import CommandLineParser
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdToolSupport
import RuntimeCore
import RuntimePosix

/// What a command knows about backup stores. Its flags override the member's configuration.
struct StoreAccess {
    /// The flags of all commands that use a backup store.
    static let flags: [ToolFlag] =
        [InstalledMember.configFlag]
        + Setting.all.filter { $0.name.hasPrefix("backup-s3-") }.map {
            $0.kind == .bool
                ? .boolean($0.name, $0.help) : .text($0.name, $0.help, initial: $0.standard)
        }
    /// The flags of the commands that work on the store of this machine's member.
    static let memberFlags = [InstalledMember.directoryFlag] + flags

    let invocation: ToolInvocation
    let local: InstalledMember

    init(_ invocation: ToolInvocation) throws(ToolError) {
        self.invocation = invocation
        local = try InstalledMember(invocation)
    }

    /// The backup line of the member; `nil` if its data directory does not say.
    var record: BackupRecord? {
        (try? local.directory()).flatMap { BackupRecord(in: $0, PosixFileSystem()) }
    }

    /// The URL of the member's own store.
    var ownURL: String? { local.settings?["backup-url"] ?? record?.url }

    /// Throws if a flag names no directory that exists. After a typing error or with an unset
    /// variable, a drill or a check would ignore the member's backup line, and could pass for
    /// another cluster.
    func checkDirectories() throws(ToolError) {
        if invocation.values("data-dir").last == "" {
            throw ToolError("--data-dir is empty; give the directory of this machine's member")
        }
        for flag in ["data-dir", "wal-dir"] {
            guard let path = invocation.given(flag), (try? PosixFileSystem().list(path)) == nil
            else { continue }
            throw ToolError(
                "--\(flag) \(path) does not exist or is no readable directory. Give that of "
                    + "this machine's member, or create it if the member is new",
                exitCode: ToolExit.badArguments)
        }
    }

    /// Returns the argument of the command, or else the backup URL of the member or the machine.
    func source() throws(ToolError) -> String {
        if let source = invocation.arguments.first ?? ownURL ?? local.machineSettings?["backup-url"]
        {
            return source
        }
        let argument =
            invocation.words.last == "restore" ? "a backup file with --move-aside, a URL" : "a URL"
        throw local.problem
            ?? ToolError(
                "found no readable configuration with ETCD_BACKUP_URL; give \(argument), "
                    + "or the member's --config-file"
                    + (invocation.isGiven("data-dir") ? "" : " or --data-dir"),
                exitCode: ToolExit.badArguments
            )
    }

    /// Returns the store at `url`, or by default at `source()`. Without `--config-file`, the
    /// member's endpoint and credentials are used only for the member's own bucket.
    func store(at url: String? = nil, stallSeconds: [Int64]? = nil) throws(ToolError)
        -> any BackupStore
    {
        func bucket(_ url: String?) -> [Substring] {
            Array((url ?? "").split(separator: "/").prefix(2))
        }
        do {
            let url = try url ?? source()
            if url.hasPrefix("s3:"), let problem = local.problem { throw problem }
            if url.hasPrefix("s3:"), let denial = local.denial {
                ToolOutput.note(
                    "cannot read the member's configuration, so its settings for S3 are not used",
                    ["error": denial], level: "warn")
            }
            let applies =
                invocation.isGiven("config-file")
                || bucket(url) == bucket(local.machineSettings?["backup-url"])
            let member = applies ? local.machineSettings : nil
            var limits = StoreLimits()
            limits.stallSeconds = stallSeconds ?? limits.stallSeconds
            limits.reportStall = {
                ToolOutput.note(
                    "the backup store does not respond", ["error": "\($0)"], level: "warn")
            }
            return try BackupStores.open(
                BackupLocation(url),
                S3Settings { invocation.values($0).last ?? member?[$0] ?? invocation.text($0) },
                environment: member?.environment ?? ProcessEnvironment.variables, limits: limits)
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }
}

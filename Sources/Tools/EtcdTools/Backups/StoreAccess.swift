//  Opens backup stores with the flags of a command, and with the member's own configuration.

import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import EtcdProcessSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// What a command knows about backup stores. Its flags override the member's configuration.
struct StoreAccess {
    static let flags = ProgramCommand.storeOptions

    let invocation: ToolInvocation
    /// The configuration of `--config-file`. Without that flag, that of this machine's member if it
    /// has a backup URL.
    private(set) var member: MemberSettings?
    /// Why this machine's configuration cannot be read. It stops only commands that need it.
    private(set) var problem: ToolError?

    init(_ invocation: ToolInvocation) throws(ToolError) {
        self.invocation = invocation
        let given = invocation.values("config-file").last
        if given == nil, invocation.isEtcdTool { return }
        let environment = ProcessEnvironment.variables.filter { !$0.value.isEmpty }
        let isHost = Platform.current == .host
        let packaged =
            isHost && access(MemberSettings.packagedFile, R_OK) == 0
            ? MemberSettings.packagedFile : nil
        do {
            let found = try MemberSettings(
                file: given ?? environment["ETCD_CONFIG_FILE"] ?? packaged,
                environment: environment,
                readFile: PosixFileSystem().readToEnd,
                host: ConfigHost(
                    defaultAddress: HostAddresses.ofDefaultRoute, isInitialized: { _, _ in true },
                    container: isHost ? nil : MountedFiles()))
            if given != nil || found["backup-url"] != nil { member = found }
        } catch {
            problem = ToolError("cannot use the member's configuration: \(error)")
            if given != nil, let problem { throw problem }
        }
    }

    /// The backup line of this machine's member; `nil` if its data directory does not say.
    var record: BackupRecord? {
        member?.dataDirectory.flatMap {
            BackupRecord(in: DataDirectory(root: $0, walDirectory: ""), PosixFileSystem())
        }
    }

    /// Returns the argument of the command, or else the member's backup URL.
    func source() throws(ToolError) -> String {
        if let source = invocation.arguments.first ?? member?["backup-url"] { return source }
        throw problem
            ?? ToolError(
                "found no readable configuration with ETCD_BACKUP_URL; give a URL "
                    + "or --config-file", exitCode: ToolExit.badArguments)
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
            if url.hasPrefix("s3:"), let problem { throw problem }
            let applies =
                invocation.isGiven("config-file") || bucket(url) == bucket(member?["backup-url"])
            let member = applies ? member : nil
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

//  Finds the settings and the directories of this machine's member, in one way for all tools.

package import CommandLineParser
package import EtcdConfig
package import EtcdDataDirectory
import EtcdProcessSupport
package import EtcdToolSupport
import Glibc
import RuntimeCore
import RuntimePosix

/// The member that a command is about. The flags of the command override its settings.
package struct InstalledMember {
    static let configFlag = ToolFlag.text(
        "config-file",
        "Configuration of the member; by default, the ETCD_* variables and the settings of its "
            + "systemd service.", placeholder: "PATH")
    static let directoryFlag = ToolFlag.text(
        "data-dir", "Data directory of the member; by default, that of its configuration.",
        placeholder: "DIR")
    static let walFlag = ToolFlag.text(
        "wal-dir", "WAL directory, if it is not in the data directory.", placeholder: "DIR")
    /// The directory of a member, for the entries of commands that read no configuration.
    static let requiredDirectoryFlag = ToolFlag.text(
        "data-dir", "The data directory; required.", placeholder: "DIR")

    /// The `ETCD_*` variables, completed by `--config-file`, or else by the member's service. `nil`
    /// for etcd's tools, and after a `problem`.
    private(set) var machineSettings: MemberSettings?
    /// Why the settings cannot be read. It stops only commands that need them.
    private(set) var problem: ToolError?
    /// Why this user may not read the member's settings, and has only the variables.
    private(set) var denial: String?
    private let invocation: ToolInvocation

    /// Tells that the settings could not be read, for a command that has worked without them.
    package var warning: String? {
        problem?.message
            ?? denial.map {
                "cannot read the member's settings, so run this command as root: \($0)"
            }
    }

    package init(_ invocation: ToolInvocation) throws(ToolError) {
        self.invocation = invocation
        let given = invocation.given("config-file")
        if given == nil, invocation.isEtcdTool { return }
        let environment = ProcessEnvironment.variables.filter { !$0.value.isEmpty }
        let isHost = Platform.current == .host
        func read(_ file: String?, _ service: ServiceUnit?) throws -> MemberSettings {
            try MemberSettings(
                file: file, service: service, environment: environment,
                readFile: { try PosixFileSystem().readToEnd($0) },
                host: ConfigHost(
                    defaultAddress: HostAddresses.ofDefaultRoute,
                    container: isHost ? nil : MountedFiles()
                ).forTool)
        }
        do {
            var file = given ?? environment["ETCD_CONFIG_FILE"]
            let service = isHost ? try InstalledService.find(reading: file) : nil
            if file == nil, isHost, access(MemberSettings.packagedFile, F_OK) == 0 {
                file = MemberSettings.packagedFile
            }
            do {
                machineSettings = try read(service == nil ? file : nil, service)
            } catch let error as FileError where given == nil && error.kind == .permissionDenied {
                // A user who may not read the member's settings works with their own.
                denial = ToolError(error).message
                machineSettings = try read(nil, nil)
            }
        } catch {
            let reason = ToolError(any: error).message
            problem = ToolError("cannot use the member's configuration: \(reason)")
            if given != nil, let problem { throw problem }
        }
    }

    /// Whether `--data-dir`, if it is given, is the directory that the settings name.
    var hasOwnDirectory: Bool {
        func components(_ path: String) -> [Substring] {
            (PosixFileSystem().resolved(path) ?? path).split(separator: "/")
        }
        guard let given = invocation.given("data-dir") else { return true }
        return components(given) == machineSettings?.dataDirectory.map(components)
    }

    /// Whether `--data-dir` contradicts the settings.
    private var isElsewhere: Bool { !hasOwnDirectory && machineSettings?["data-dir"] != nil }

    /// The machine's settings, unless `--data-dir` shows that they are another member's.
    package var settings: MemberSettings? {
        isElsewhere && !invocation.isGiven("config-file") ? nil : machineSettings
    }

    /// Returns the member's directories. Throws unless the flags or the settings name them.
    package func directory() throws(ToolError) -> DataDirectory {
        // The command that a restore prints for other members has empty paths to fill in.
        let paths = invocation.words.last == "restore" ? ["data-dir", "wal-dir"] : ["data-dir"]
        for flag in paths where invocation.values(flag).last == "" {
            throw ToolError("--\(flag) is empty; give the directory of this machine's member")
        }
        let isChosen = invocation.isGiven("config-file")
        // With another name, the settings may be the unused ones of the package.
        let isOther =
            invocation.given("name").map { $0 != machineSettings?.config.name && !isChosen } == true
        let configured =
            isOther ? nil : machineSettings?.dataDirectory
        guard let root = invocation.given("data-dir") ?? configured else {
            throw problem
                ?? ToolError(
                    "found no readable configuration that names this member's data directory; add "
                        + "--config-file or --data-dir", exitCode: ToolExit.badArguments)
        }
        let wal =
            invocation.given("wal-dir") ?? (isElsewhere ? nil : machineSettings?.walDirectory) ?? ""
        guard wal.isEmpty || hasOwnDirectory || isChosen || invocation.isGiven("wal-dir") else {
            throw ToolError("cannot tell whether \(wal) is the WAL of \(root); add --wal-dir")
        }
        for (flag, path) in [("data-dir", root), ("wal-dir", wal)]
        where invocation.given(flag) == nil && !path.isEmpty && !path.hasPrefix("/") {
            // The member may have another working directory than this command.
            if PosixFileSystem().resolved(path) != nil { continue }
            throw ToolError(
                "the configured \(flag) \(path) is relative, and not found here; add --\(flag)")
        }
        return DataDirectory(root: root, walDirectory: wal)
    }
}

extension ToolInvocation {
    /// Returns the value of a flag; `nil` if it is empty, or was not given.
    func given(_ flag: String) -> String? { values(flag).last.flatMap { $0.isEmpty ? nil : $0 } }
}

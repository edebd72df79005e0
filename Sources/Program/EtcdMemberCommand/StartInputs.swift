//  The steps of a startup before its first port and its first write. `config check` runs them, too.

import EtcdAdmissionIO
import EtcdAuth
import EtcdBackup
package import EtcdConfig
import EtcdDataDirectory
import EtcdProcessSupport
import EtcdProxyCommands
import Glibc
import Logging
import RuntimeCore
import RuntimePosix

/// What a member or a v2 proxy loads from the files that its settings name.
package struct StartInputs: Sendable {
    let choice: ServiceChoice
    let hasWAL: Bool
    let tls: MemberTLS
    let tokens: TokenKind

    /// Loads the files, and checks the places to which the process will write. Changes nothing.
    ///
    /// - Parameter provided: directories that will exist and be writable at the startup.
    init(_ config: ServerConfig, provided: [String] = [], logger: Logger) throws {
        guard FileDescriptors.limit > Limits.reservedDescriptors else {
            throw BootstrapError(
                description: "file descriptor limit[\(FileDescriptors.limit)] of etcd process is "
                    + "too low; please set higher than \(Limits.reservedDescriptors)")
        }
        let files = PosixFileSystem()
        choice = ServiceChoice.of(config, in: files, logger: logger)
        let isMember = choice == .member
        for (path, kind) in Self.outputs(config, isMember: isMember)
        where !provided.contains(where: { (path + "/").hasPrefix($0 + "/") }) {
            do {
                try files.checkWriting(path, isDirectory: kind.hasSuffix("directory"))
            } catch {
                // The startup creates the data directory before it opens the audit log.
                let isCreated = (config.dataDirectory + "/").hasPrefix(parentPath(of: path) + "/")
                if path == config.audit?.path, error.kind == .notFound, isCreated { continue }
                throw BootstrapError("cannot access \(kind) \(path)", cause: error)
            }
        }
        let directory = DataDirectory(config)
        try DirectoryAccess.check(directory, in: files)
        hasWAL = try isMember && Bootstrap.hasWAL(directory, in: files)
        tls =
            isMember
            ? try MemberTLS(config, directory: directory.root, logger: logger)
            : try ProxyService.loadTLS(config, logger: logger)
        tokens = isMember ? try config.tokens() : .none
        // A member with data starts in any case, because its cluster may still accept it.
        guard isMember, !hasWAL else { return }
        try ClusterDiscovery.checkFiles(of: config)
        if !config.joining.endpoints.isEmpty, !config.joining.user.isEmpty {
            _ = try config.joining.readPassword()
        }
        guard let rejection = MemberTLS.peerProblem(of: config) else { return }
        if rejection.severity == .error { throw BootstrapError(description: rejection.message) }
        logger.warning("\(rejection.message)")
    }

    /// Raises the limit of open files. Returns why the process cannot start its threads, if so.
    static func raiseLimits() -> String? {
        FileDescriptors.raiseLimit()
        return ThreadCheck.problem(starting: Processors.current.count + Processors.fixedThreads)
    }

    private static func inputs(_ config: ServerConfig) -> [String] {
        var read = MemberTLS.files(of: config)
        if case .file(let path) = config.rootPassword { read.append(path) }
        if case .signed(_, let open, let secret, _) = config.authTokens { read += [open, secret] }
        return read
    }

    private static func outputs(_ config: ServerConfig, isMember: Bool)
        -> [(path: String, kind: String)]
    {
        var outputs = [(path: config.dataDirectory, kind: "data directory")]
        for case .file(let path) in config.logOutputs { outputs.append((path, "log file")) }
        guard isMember else { return outputs }
        outputs += [
            (config.walDirectory, "WAL directory"), (config.audit?.path ?? "", "audit log"),
        ]
        return outputs.filter { !$0.path.isEmpty }
    }
}

extension StartInputs {
    /// Takes the steps of a startup for `config check`. What would stop the startup is an error.
    /// Files that the member reads only later, and again each time, cause warnings.
    ///
    /// - Parameter service: the systemd service that runs with this configuration, if any.
    package static func problems(
        of config: ServerConfig, service: ServiceUnit?, environment: [String: String]
    ) -> [ConfigProblem] {
        var problems = service.map { obstacles(to: config, in: $0) } ?? []
        func attempt(_ severity: ConfigProblem.Severity, _ step: () throws -> Void) {
            do {
                try step()
            } catch {
                let advice = Platform.current.advice(for: AdviceTopic(of: error))
                let message = ["\(error)", advice].compactMap(\.self).joined(separator: "; ")
                problems.append(ConfigProblem(severity, setting: "", message))
            }
        }
        // systemd provides the files of LoadCredential= only while the service runs.
        if service != nil,
            let path = inputs(config).first(where: { $0.hasPrefix("/run/credentials/") })
        {
            let message = "no file was loaded, because only the service has \(path)"
            return problems + [ConfigProblem(.warning, setting: "", message)]
        }
        attempt(.error) { _ = try config.rootPassword?.read() }
        var memberUser: String?
        attempt(.error) {
            if let problem = raiseLimits() { throw BootstrapError(description: problem) }
            let silent = Logger(label: "check") { _ in SwiftLogNoOpLogHandler() }
            memberUser = try StartInputs(
                config, provided: service.map { provided(by: $0, for: config) } ?? [],
                logger: silent
            ).tls.memberUser
        }
        guard problems.isEmpty else { return problems }
        if config.requiresAuth == nil, memberUser != nil {
            problems.append(ConfigProblem(.warning, setting: "", MemberTLS.impliedAuthWarning))
        }
        problems += [MemberTLS.peerProblem(of: config), MemberTLS.clientProblem(of: config)]
            .compactMap(\.self)
        attempt(.warning) {
            if !config.joining.user.isEmpty { _ = try config.joining.readPassword() }
        }
        attempt(.warning) {
            try config.backup.map { try BackupStores.checkFiles(of: $0, environment: environment) }
        }
        return problems
    }

    /// Returns the directories that the service gets at its start. Its script `provide-directory`
    /// takes that of etcd's packages, or one in it, if it has only empty directories of root.
    private static func provided(by service: ServiceUnit, for config: ServerConfig) -> [String] {
        func isFree(_ path: String, isWhole: Bool = true) -> Bool {
            var status = stat()
            if lstat(path, &status) != 0 { return errno == ENOENT }
            guard isWhole else { return status.st_uid == 0 }
            let names = (try? PosixFileSystem().list(path)) ?? []
            return status.st_uid == 0 && status.st_mode & S_IFMT == S_IFDIR
                && names.allSatisfy { isFree("\(path)/\($0)") }
        }
        let top = ServiceUnit.etcdDirectory
        guard service.providesEtcdDirectory, isFree(top, isWhole: false) else {
            return service.ownDirectories
        }
        let children = [config.dataDirectory, config.walDirectory].filter {
            $0.hasPrefix(top + "/")
        }
        .compactMap { $0.dropFirst(top.count).split(separator: "/").first }.map { "\(top)/\($0)" }
        return service.ownDirectories + ([top] + children).filter { isFree($0) }
    }

    /// Returns the paths that the sandbox of the service would deny, although this process may use
    /// them.
    private static func obstacles(to config: ServerConfig, in service: ServiceUnit)
        -> [ConfigProblem]
    {
        let written = outputs(config, isMember: config.proxy.mode == .off).map(\.path)
        return (inputs(config) + written).filter { !$0.isEmpty }.compactMap { path in
            let forms = [service.resolve(path), PosixFileSystem().resolved(path)].compactMap(\.self)
            return service.obstacle(to: forms, writes: written.contains(path)).map {
                let manual = "see service.md#store-the-data-or-backups-elsewhere"
                return ConfigProblem(.error, setting: "", "\(path): \($0); \(manual)")
            }
        }
    }
}

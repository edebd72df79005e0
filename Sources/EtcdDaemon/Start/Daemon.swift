//  The program as a library: from command-line arguments to the exit code.

import EtcdConfig
import EtcdNet
import EtcdServer
import Glibc
import Logging
import RuntimeCore
import RuntimePosix

package enum Daemon {
    /// The threads of a member besides its event loops: roles, pools for blocking work, and the
    /// Swift runtime's.
    private static let fixedThreads = 14
    /// The exit code of a member that its cluster has removed. The systemd unit does not restart
    /// after it.
    static let removedExitCode: Int32 = 3

    /// Runs until a signal, a removal or a failure ends it.
    ///
    /// - Parameter arguments: the arguments without the program name.
    /// - Returns: the exit code: 0 for a requested stop, 1 for a failure, 2 for an invalid command
    ///   line, 3 for a removed member.
    package static func run(arguments: [String]) async -> Int32 {
        // A disconnected client is an error of its connection, not of the process.
        signal(SIGPIPE, SIG_IGN)
        // Until the member handles it. systemd takes an end by SIGHUP for a requested stop.
        signal(SIGHUP, SIG_IGN)
        StartSignals.trap()
        let outcome = ConfigLoader.load(
            arguments: arguments, environment: environment(),
            readFile: { try PosixFileSystem().readToEnd($0) }, host: host)
        switch outcome {
        case .help(let text), .version(let text), .print(let text):
            write(text, to: STDOUT_FILENO)
            return 0
        case .check(let text, let exitCode):
            write(text, to: STDOUT_FILENO)
            return exitCode
        case .failure(let message, let exitCode):
            write(message, to: STDERR_FILENO)
            return exitCode
        case .run(let config, let notices):
            return await run(config, notices: notices)
        }
    }

    private static func run(_ config: ServerConfig, notices: [ConfigNotice]) async -> Int32 {
        let clock = SystemClock()
        let sink: LogSink
        do {
            sink = try LogSink(config, clock: clock)
        } catch {
            write("etcd-swift: \(error)\n", to: STDERR_FILENO)
            return 1
        }
        let isJSON = config.logFormat == .json
        let logger = Logger(label: "") { _ in
            EtcdLogHandler(name: "", sink: sink, isJSON: isJSON, clock: clock)
        }
        StartSignals.report(logger)
        for notice in notices { log(notice, logger) }
        prepareForCrash(config, logger)
        let systemd = ServiceManager()
        if let problem = ThreadCheck.problem(starting: EventLoops.suitableCount + fixedThreads) {
            logger.critical("cannot start", metadata: ["error": "\(problem)"])
            return 1
        }
        do {
            if ServiceChoice.of(config, in: PosixFileSystem(), logger: logger) == .proxy {
                let proxy = try await ProxyService.start(config, systemd: systemd, logger: logger)
                return await proxy.runUntilStopped()
            }
            let member = try await MemberService.start(
                config, systemd: systemd, clock: clock, log: sink, logger: logger)
            return await member.runUntilStopped()
        } catch let surplus as DiscoveryClusterFull {
            return await fallBack(config, surplus, systemd: systemd, logger: logger)
        } catch {
            logger.critical("cannot start", metadata: ["error": "\(error)"])
            systemd.status("cannot start: \(error)")
            return (error as? BootstrapError)?.exitCode ?? 1
        }
    }

    /// Decides what a crash leaves behind: a record in every log, and a core dump only on request.
    private static func prepareForCrash(_ config: ServerConfig, _ logger: Logger) {
        for output in config.logOutputs {
            switch output {
            case .file(let path): CrashReport.addFile(path)
            case .standardOutput: CrashReport.addStandardOutput()
            // Standard error always receives the record; systemd passes it to the journal.
            case .standardError, .journal: break
            }
        }
        if config.allowsCoreDumps {
            let isPossible = CoreDump.enable()
            logger.warning(
                isPossible
                    ? "core dumps are enabled; they contain values, passwords and private keys"
                    : "core dumps are impossible: their hard limit is 0; raise LimitCORE or ulimit")
        } else if !CoreDump.disable() {
            logger.warning("core dumps may contain passwords")
        }
    }

    /// Serves a full discovered cluster as a proxy.
    private static func fallBack(
        _ config: ServerConfig, _ surplus: DiscoveryClusterFull, systemd: ServiceManager,
        logger: Logger
    ) async -> Int32 {
        logger.warning(
            "discovery cluster is full, falling back to proxy",
            metadata: ["fallback-proxy": "proxy", "error": "\(surplus)"])
        do {
            let proxy = try await ProxyService.start(
                config, peerURLs: surplus.members.map(\.url.text), systemd: systemd, logger: logger)
            return await proxy.runUntilStopped()
        } catch {
            logger.critical("cannot start", metadata: ["error": "\(error)"])
            systemd.status("cannot start: \(error)")
            return 1
        }
    }

    static func log(_ notice: ConfigNotice, _ logger: Logger) {
        var metadata: Logger.Metadata = ["setting": "\(notice.setting)"]
        for field in notice.fields { metadata[field.key] = "\(field.value)" }
        switch notice.level {
        case .info: logger.info("\(notice.message)", metadata: metadata)
        case .warning: logger.warning("\(notice.message)", metadata: metadata)
        }
    }

    static var host: ConfigHost {
        ConfigHost(
            defaultAddress: HostAddresses.ofDefaultRoute,
            // If a log may exist, the settings of a first start are not required. The start itself
            // reports why the directory cannot be read.
            isInitialized: { data, wal in
                (try? Bootstrap.hasLog(
                    DataDirectory(root: data, walDirectory: wal), in: PosixFileSystem())) ?? true
            }, invalidVariables: environmentEntries().filter { !$0.contains("=") },
            resolve: HostNames.resolve, sharesAuthority: SharedAuthority.exists)
    }

    static func environment() -> [String: String] {
        var variables: [String: String] = [:]
        for entry in environmentEntries() {
            guard let equals = entry.firstIndex(of: "=") else { continue }
            variables[String(entry[..<equals])] = String(entry[entry.index(after: equals)...])
        }
        return variables
    }

    private static func environmentEntries() -> [String] {
        var entries: [String] = []
        var next = environ
        while let entry = next.pointee {
            entries.append(String(cString: entry))
            next += 1
        }
        return entries
    }

    package static func write(_ text: String, to descriptor: Int32) {
        LogSink(descriptors: [descriptor], level: .trace).write(Array(text.utf8))
    }
}

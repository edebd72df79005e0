//  The server: from a configuration to the exit code.

import EtcdAdmission
import EtcdAdmissionIO
package import EtcdConfig
import EtcdDataDirectory
import EtcdLogging
import EtcdNet
import EtcdProcessSupport
import EtcdProxyCommands
import EtcdTLS
import Glibc
import Logging
import RuntimeCore
import RuntimePosix

/// Runs a member or a v2 proxy.
package enum Daemon {
    /// Sets up the signals. Call it before the configuration is read, which may block.
    package static func trapSignals() {
        // A write to a disconnected client must fail only its connection, and not end the process.
        signal(SIGPIPE, SIG_IGN)
        // Ignored until the member handles it: systemd would treat an end by SIGHUP as a requested
        // stop, and not restart the member.
        signal(SIGHUP, SIG_IGN)
        StartSignals.trap()
    }

    /// Runs the server until a signal, the removal of the member or a failure ends it.
    ///
    /// - Returns: the exit code: 0 for a requested stop, 1 for a failure, 3 for a removed member.
    package static func run(_ config: ServerConfig, notices: [ConfigNotice]) async -> Int32 {
        defer { AdmissionDriver.releaseDirectory() }
        // This changes the environment, so it comes before the logger starts its threads.
        let rootPassword = Result { try RootPassword.take(config.rootPassword) }
        // Check the thread limit before the logger is created, because the logger starts threads.
        if let problem = StartInputs.raiseLimits() {
            FileDescriptors.write("etcd-swift: \(problem)\n", to: STDERR_FILENO)
            return 1
        }
        let clock = SystemClock()
        let sink: LogSink
        do {
            sink = try LogSink(config, clock: clock)
        } catch {
            let advice = Platform.current.advice(for: error.adviceTopic).map { "; \($0)" } ?? ""
            QueuedLog.reportFailure("etcd-swift: \(error)\(advice)\n")
            return 1
        }
        let logger = Logger(sink, isJSON: config.logFormat == .json, clock: clock)
        StartSignals.report(logger)
        for notice in notices { logger.log(notice) }
        prepareForCrash(config, logger)
        let systemd = ServiceManager()
        do {
            let rootPassword = try rootPassword.get()
            let inputs = try StartInputs(config, logger: logger)
            if inputs.choice == .proxy {
                warnAboutRootPassword(ofProxy: config, logger)
                let proxy = try await ProxyService(
                    starting: config, tls: inputs.tls, systemd: systemd, logger: logger)
                return await proxy.runUntilStopped()
            }
            let member = try await MemberService(
                starting: config, inputs, rootPassword: rootPassword, systemd: systemd,
                clock: clock,
                log: sink, logger: logger)
            return await member.runUntilStopped()
        } catch let restart as ProcessRestart {
            return restart.run(systemd: systemd, logger: logger)
        } catch let full as DiscoveryClusterFull {
            return await fallBack(config, full, systemd: systemd, logger: logger)
        } catch {
            return fail(error, systemd: systemd, logger: logger)
        }
    }

    /// Sets up crash handling: a crash record goes to every log output, and core dumps are written
    /// only if the configuration allows them.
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

    /// Runs as a proxy, because discovery has found a cluster that already has all its members.
    private static func fallBack(
        _ config: ServerConfig, _ full: DiscoveryClusterFull, systemd: ServiceManager,
        logger: Logger
    ) async -> Int32 {
        logger.warning(
            "discovery cluster is full, falling back to proxy",
            metadata: ["fallback-proxy": "proxy", "error": "\(full)"])
        warnAboutRootPassword(ofProxy: config, logger)
        do {
            let proxy = try await ProxyService(
                starting: config, peerURLs: full.members.map(\.url.text),
                tls: try ProxyService.loadTLS(config, logger: logger), systemd: systemd,
                logger: logger)
            return await proxy.runUntilStopped()
        } catch {
            return fail(error, systemd: systemd, logger: logger)
        }
    }

    private static func warnAboutRootPassword(ofProxy config: ServerConfig, _ logger: Logger) {
        guard config.rootPassword != nil else { return }
        logger.warning("ETCD_ROOT_PASSWORD has no effect on a proxy; set it on the members")
    }

    /// Reports why the startup has failed, and returns the exit code.
    private static func fail(_ error: any Error, systemd: ServiceManager, logger: Logger) -> Int32 {
        var metadata = Platform.current.logFields(
            for: error)
        metadata["error"] = "\(error)"
        metadata["see"] = metadata["see"] ?? "troubleshooting.md#a-member-does-not-start"
        logger.critical("cannot start", metadata: metadata)
        systemd.status("cannot start: \(error)")
        return (error as? BootstrapError)?.exitCode ?? 1
    }

    /// What the validation of settings may ask about this machine.
    package static var host: ConfigHost {
        var host = ConfigHost(
            defaultAddress: HostAddresses.ofDefaultRoute,
            // If the directory cannot be read, assume that it has a WAL. Validation then does not
            // demand bootstrap settings, and the startup reports the real error.
            isInitialized: { data, wal in
                (try? Bootstrap.hasWAL(
                    DataDirectory(root: data, walDirectory: wal), in: PosixFileSystem())) ?? true
            },
            invalidVariables: ProcessEnvironment.entries.filter {
                !$0.utf8.contains(UInt8(ascii: "="))
            },
            resolve: HostAddresses.resolve, sharesAuthority: SharedAuthority.exists,
            container: Platform.current == .host ? nil : MountedFiles())
        host.exists = { access($0, F_OK) == 0 || errno != ENOENT }
        return host
    }
}

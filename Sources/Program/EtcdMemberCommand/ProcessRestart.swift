//  Starts the program again in the same process, so that a repair needs no supervisor.

import EtcdLogging
import EtcdProcessSupport
import Glibc
import Logging
import RuntimePosix

/// Thrown by a start that must begin again, because its files have changed.
struct ProcessRestart: Error {
    /// In the environment of a process that must ignore `--force-new-cluster`.
    private static let forcedEntry = "_ETCD_SWIFT_FORCED=1"

    /// Whether this process has come from a restart with `ignoresForce`.
    static var hasIgnoredForce: Bool { ProcessEnvironment.entries.contains(forcedEntry) }

    /// Whether all further starts in this process ignore `--force-new-cluster`, from any source.
    let ignoresForce: Bool

    /// Replaces the program, with the same arguments, environment and activated sockets.
    ///
    /// - Returns: the exit code, if that fails.
    func run(systemd: ServiceManager, logger: Logger) -> Int32 {
        logger.info("restarting the process")
        QueuedLog.flush()
        // Ports and file locks must be free, whichever library has opened them.
        for name in (try? PosixFileSystem().list("/proc/self/fd")) ?? [] {
            guard let descriptor = Int32(name), descriptor > STDERR_FILENO else { continue }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        var variables = ProcessEnvironment.entries + systemd.passSocketsOn()
        if ignoresForce, !Self.hasIgnoredForce { variables.append(Self.forcedEntry) }
        let environment = variables.map { strdup($0) } + [nil]
        let arguments = CommandLine.arguments.map { strdup($0) } + [nil]
        // The program inherits ignored signals, and the mask of this thread, which blocks all.
        for number in [SIGTERM, SIGINT] { signal(number, SIG_DFL) }
        var none = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        // The path keeps the name of the process. The link also works after an upgrade.
        if let path = realpath("/proc/self/exe", nil) { execve(path, arguments, environment) }
        execve("/proc/self/exe", arguments, environment)
        // Without /proc.
        execve(CommandLine.arguments[0], arguments, environment)
        let reason = String(cString: strerror(errno))
        logger.critical(
            "cannot restart; start the member again to continue its repair",
            metadata: ["error": "\(reason)"])
        return 1
    }
}

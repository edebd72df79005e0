//  Starts the program again in the same process, so that a repair needs no supervisor.

import EtcdLogging
import EtcdProcessSupport
import Glibc
import Logging
import RuntimePosix

/// An error that makes the process restart itself, because its data directory has changed.
struct ProcessRestart: Error {
    /// The environment entry that tells the restarted program to ignore `--force-new-cluster`.
    private static let forcedEntry = "_ETCD_SWIFT_FORCED=1"

    /// Whether this process has restarted itself with `ignoresForce` before.
    static var hasIgnoredForce: Bool { ProcessEnvironment.entries.contains(forcedEntry) }

    /// Whether all later startups in this process ignore `--force-new-cluster`, wherever it is set.
    let ignoresForce: Bool

    /// Executes the program again in this process, with the same arguments, environment and
    /// activated sockets.
    ///
    /// - Returns: the exit code. The method returns only if `execve` fails.
    func run(systemd: ServiceManager, logger: Logger) -> Int32 {
        logger.info("restarting the process")
        QueuedLog.flush()
        // Close all descriptors on exec, whichever library opened them, to free ports and file
        // locks.
        for name in (try? PosixFileSystem().list("/proc/self/fd")) ?? [] {
            guard let descriptor = Int32(name), descriptor > STDERR_FILENO else { continue }
            _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
        }
        var variables =
            ProcessEnvironment.entries + RootPassword.entriesForRestart + systemd.passSocketsOn()
        if ignoresForce, !Self.hasIgnoredForce { variables.append(Self.forcedEntry) }
        let environment = variables.map { strdup($0) } + [nil]
        let arguments = CommandLine.arguments.map { strdup($0) } + [nil]
        // The new program inherits ignored signals, and this thread's mask, which blocks all
        // signals.
        for number in [SIGTERM, SIGINT] { signal(number, SIG_DFL) }
        var none = sigset_t()
        sigemptyset(&none)
        pthread_sigmask(SIG_SETMASK, &none, nil)
        // Try the real path first, which keeps the process name. The link also works if an upgrade
        // has replaced the file.
        if let path = realpath("/proc/self/exe", nil) { execve(path, arguments, environment) }
        execve("/proc/self/exe", arguments, environment)
        // The last attempt is for systems without /proc.
        execve(CommandLine.arguments[0], arguments, environment)
        let reason = String(cString: strerror(errno))
        logger.critical(
            "cannot restart; start the member again to continue its repair",
            metadata: ["error": "\(reason)"])
        return 1
    }
}

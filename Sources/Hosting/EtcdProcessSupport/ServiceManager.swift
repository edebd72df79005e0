//  What a member or a proxy tells systemd, and when.

import EtcdConfig
import Glibc
package import Logging
package import Systemd
import UnixSignals

/// Reports the state of the service to systemd. Without systemd, calls have no effect.
package struct ServiceManager: Sendable {
    /// The sockets of socket activation. Only the first instance of a process has them.
    package let inheritedSockets: [InheritedSocket]
    /// Whether a service manager expects notifications.
    package let isPresent = getenv("NOTIFY_SOCKET") != nil
    private let systemd: any SystemdInterface

    package init(_ systemd: any SystemdInterface = systemdInterface) {
        self.systemd = systemd
        inheritedSockets = systemd.takeSockets()
    }

    package func ready(status: String) { systemd.notify("READY=1\nSTATUS=\(status)") }
    package func status(_ text: String) { systemd.notify("STATUS=\(Secrets.hidden(in: text))") }
    /// Extends the startup timeout by this many seconds, while the startup depends on other
    /// members.
    package func starting(status: String, moreSeconds: Int) {
        systemd.notify("EXTEND_TIMEOUT_USEC=\(moreSeconds)000000\nSTATUS=\(status)")
    }
    /// Keeps the start from timing out in the next two minutes, without changing the status.
    package func extendStart() { systemd.notify("EXTEND_TIMEOUT_USEC=120000000") }
    /// Keeps the start from timing out while `isBusy` returns true, until the task is cancelled.
    package func extendStart(while isBusy: () -> Bool) async {
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            if isBusy() { extendStart() }
        }
    }

    package func stopping() { systemd.notify("STOPPING=1\nSTATUS=Stopping") }

    /// Keeps the inherited sockets open for the program that replaces this one in the process.
    ///
    /// - Returns: the variables by which that program finds them.
    package func passSocketsOn() -> [String] {
        if inheritedSockets.isEmpty { return [] }
        for socket in inheritedSockets { _ = fcntl(socket.descriptor, F_SETFD, 0) }
        return [
            "LISTEN_PID=\(getpid())", "LISTEN_FDS=\(inheritedSockets.count)",
            "LISTEN_FDNAMES=\(inheritedSockets.map(\.name).joined(separator: ":"))",
        ]
    }

    /// Notifies systemd's watchdog regularly until the task is cancelled. If the notifications
    /// stop, systemd restarts the program.
    ///
    /// - Parameter isAlive: returns whether to notify; called twice per watchdog timeout.
    package func sendKeepAlives(while isAlive: () -> Bool = { true }) async {
        guard let timeout = systemd.watchdogMicroseconds else { return }
        while !Task.isCancelled {
            if isAlive() { systemd.notify("WATCHDOG=1") }
            try? await Task.sleep(for: .microseconds(timeout / 2))
        }
    }

    /// Waits for SIGTERM or SIGINT, and then tells systemd that the service stops. Notifies the
    /// watchdog meanwhile. For programs without a replica, such as proxies; call `ready` first.
    ///
    /// - Parameter reload: reloads the TLS files at SIGHUP; without it, SIGHUP ends the program.
    package func serveUntilSignal(logger: Logger, reload: (() -> Void)? = nil) async {
        let hangUp: [UnixSignal] = reload == nil ? [] : [.sighup]
        let keepAlives = Task { await sendKeepAlives() }
        defer { keepAlives.cancel() }
        for await signal in await UnixSignalsSequence(trapping: [.sigterm, .sigint] + hangUp) {
            guard signal == .sighup, let reload else {
                logger.info("received signal; shutting down", metadata: ["signal": "\(signal)"])
                break
            }
            logger.info("received signal; reloading TLS files", metadata: ["signal": "\(signal)"])
            reload()
        }
        stopping()
    }
}

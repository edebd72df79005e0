//  systemd's protocols for services: sd_notify(3), sd_watchdog_enabled(3) and sd_listen_fds(3).

/// The calls that a service makes to systemd. They take their addresses from the environment of
/// the process, and have no effect if systemd did not start it.
package protocol SystemdInterface: Sendable {
    /// Sends lines such as `READY=1`. Failures are ignored, because the service cannot repair them.
    func notify(_ state: String)

    /// The timeout of systemd's watchdog; `nil` if it does not watch this process.
    var watchdogMicroseconds: UInt64? { get }

    /// Returns the sockets that systemd has opened for this process, and keeps child processes from
    /// inheriting them. Removes their variables from the environment, so later calls return none.
    func takeSockets() -> [InheritedSocket]
}

/// A listening socket from a socket unit.
package struct InheritedSocket: Sendable, Hashable {
    /// The number of the first descriptor; the others follow it.
    static let firstDescriptor: Int32 = 3

    /// The `FileDescriptorName` of the unit, or "unknown".
    package let name: String
    package let descriptor: Int32
}

/// The implementation that this build uses.
#if PORTABLE
    package let systemdInterface: any SystemdInterface = BuiltInSystemd()
#else
    package let systemdInterface: any SystemdInterface = LibSystemd()
#endif

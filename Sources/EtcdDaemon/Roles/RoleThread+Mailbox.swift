//  Runs a role on a thread with the messages of its mailbox.

import EtcdServer
import RuntimeCore
import RuntimePosix

extension RoleThread {
    /// Adds a role. Call before `start`.
    ///
    /// - Parameters:
    ///   - build: creates the role on the thread, so that it need not be Sendable.
    ///   - route: called on the same thread after each run with outputs.
    func host<R: Role & ~Copyable>(
        _ mailbox: Mailbox<R.Input>, build: @escaping @Sendable () -> R,
        route: @escaping @Sendable ([R.Output]) -> Void
    ) {
        add {
            let hosted = HostedRole(build())
            return RoleDriver { now, onTime in
                if mailbox.isEmpty, !onTime || hosted.wakeAt > now.monotonic.nanoseconds {
                    return false
                }
                mailbox.drain(into: &hosted.inputs)
                hosted.role.run(hosted.inputs, now: now, outputs: &hosted.outputs)
                hosted.inputs.removeAll(keepingCapacity: true)
                if !hosted.outputs.isEmpty { route(hosted.outputs) }
                hosted.outputs.removeAll(keepingCapacity: true)
                return true
            } nextRun: {
                mailbox.isEmpty ? hosted.wakeAt : 0
            }
        }
        mailbox.onFirstMessage { [self] in mailArrived() }
    }
}

/// A role with its reusable arrays.
private final class HostedRole<R: Role & ~Copyable> {
    var role: R
    var inputs: [R.Input] = []
    var outputs: [R.Output] = []
    var wakeAt: UInt64 { role.wakeAt?.nanoseconds ?? .max }

    init(_ role: consuming R) { self.role = role }
}

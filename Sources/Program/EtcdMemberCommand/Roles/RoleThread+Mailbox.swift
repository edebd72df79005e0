//  Runs a role on a thread with the messages of its mailbox.

import EtcdReplica
import RuntimeCore
import RuntimePosix

extension RoleThread {
    /// Gives the thread its role. Call it before `start`.
    ///
    /// - Parameters:
    ///   - build: creates the role on the thread, so that it need not be Sendable.
    ///   - route: called after each run that has produced outputs, on the thread that ran the role.
    func host<R: Role & ~Copyable>(
        _ mailbox: Mailbox<R.Input>, clock: any Clock,
        build: @escaping @Sendable () -> R, route: @escaping @Sendable ([R.Output]) -> Void
    ) {
        host {
            let hosted = HostedRole(build())
            return Step {
                mailbox.noteReader(isBusy: true)
                defer { mailbox.noteReader(isBusy: false) }
                mailbox.drain(into: &hosted.inputs)
                // Read the clock after the messages, so that no message is newer than the time of
                // the run.
                let now = clock.now()
                if hosted.inputs.isEmpty, hosted.wakeAt > now.monotonic.nanoseconds {
                    return hosted.wakeAt
                }
                hosted.role.run(hosted.inputs, now: now, outputs: &hosted.outputs)
                if !hosted.outputs.isEmpty { route(hosted.outputs) }
                hosted.inputs.removeAll(keepingCapacity: true)
                hosted.outputs.removeAll(keepingCapacity: true)
                return hosted.wakeAt
            }
        }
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

//  The message queue of a role.

import RuntimeCore
import RuntimePosix
import Synchronization

/// A queue with many writers and one reader, which takes all messages at once.
///
/// Defined here and not beside `RoleThread`, so that the compiler specialises it for its message
/// types: across modules every `post` would use unspecialised generic code.
final class Mailbox<Message: Sendable>: Port {
    private struct Content {
        var messages: [Message] = []
        var reader: RoleThread?
    }

    private let capacity: Int
    private let content = Mutex(Content())
    /// Whether `content` has messages; written under its lock, read without.
    private let hasMail = Atomic(false)

    /// - Parameter capacity: the limit for `post`; `postReserved` may exceed it.
    init(capacity: Int) { self.capacity = capacity }

    func post(_ message: Message) -> Bool { add(message, limit: capacity) }

    /// Posts a message of another role of the same member. Such messages are limited by that role's
    /// work in flight, so there is always room for them, regardless of client requests.
    func postReserved(_ message: Message) {
        precondition(add(message, limit: capacity + Limits.roleQueueMax), "a role's queue is full")
    }

    private func add(_ message: Message, limit: Int) -> Bool {
        let (isTaken, reader): (Bool, RoleThread?) = content.withLock { content in
            guard content.messages.count < limit else { return (false, nil) }
            content.messages.append(message)
            // The reader takes all messages, so only the first one must wake it.
            guard content.messages.count == 1 else { return (true, nil) }
            hasMail.store(true, ordering: .sequentiallyConsistent)
            return (true, content.reader)
        }
        reader?.mailArrived()
        return isTaken
    }

    var count: Int { content.withLock { $0.messages.count } }

    var isEmpty: Bool { !hasMail.load(ordering: .sequentiallyConsistent) }

    fileprivate func attach(_ reader: RoleThread) { content.withLock { $0.reader = reader } }

    /// Swaps the messages with `empty`, whose capacity is reused.
    func drain(into empty: inout [Message]) {
        content.withLock { content in
            swap(&content.messages, &empty)
            hasMail.store(false, ordering: .sequentiallyConsistent)
        }
    }
}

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
        mailbox.attach(self)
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

//  The message queues of the roles.

import EtcdProto
package import Raft
package import RuntimeCore
import Synchronization

/// A queue with many writers and one reader. Thread-safe.
package final class Mailbox<Message: Sendable>: Port {
    private struct Content {
        var messages: [Message] = []
        var wakeReader: (@Sendable () -> Void)?
    }

    private let capacity: Int
    private let content = Locked(Content())
    /// Whether `content` has messages; written under its lock, read without.
    private let hasMail = Atomic(false)
    private let isReaderBusy = Atomic(true)

    /// Creates an empty queue.
    ///
    /// - Parameter capacity: the limit for `post`; `postReserved` may exceed it.
    package init(capacity: Int) { self.capacity = capacity }

    /// Appends a message. Returns false, and drops the message, if the queue is at its capacity.
    package func post(_ message: Message) -> Bool { add(message, limit: capacity, wakes: true) }

    /// Appends a message from another role of the same member. The sender's work in flight bounds
    /// the number of such messages, so there is always space for them, however many client requests
    /// are queued.
    ///
    /// - Parameter wakesReader: false if the caller will run the reading role itself.
    package func postReserved(_ message: Message, wakesReader: Bool = true) {
        let isTaken = add(message, limit: capacity + Limits.roleQueueMax, wakes: wakesReader)
        precondition(isTaken, "a role's queue is full")
    }

    private func add(_ message: Message, limit: Int, wakes: Bool) -> Bool {
        let (isTaken, wake): (Bool, (@Sendable () -> Void)?) = content.withLock { content in
            guard content.messages.count < limit else { return (false, nil) }
            content.messages.append(message)
            if content.messages.count == 1 {
                hasMail.store(true, ordering: .sequentiallyConsistent)
            }
            return (true, wakes ? content.wakeReader : nil)
        }
        wake?()
        return isTaken
    }

    package var count: Int { content.withLock { $0.messages.count } }

    package var isEmpty: Bool { !hasMail.load(ordering: .sequentiallyConsistent) }

    package var isIdle: Bool { isEmpty && !isReaderBusy.load(ordering: .sequentiallyConsistent) }

    /// Call it with true before `drain`, and with false when those messages are processed.
    package func noteReader(isBusy: Bool) {
        isReaderBusy.store(isBusy, ordering: .sequentiallyConsistent)
    }

    /// Sets the function that is called after each post, on the thread of the writer.
    package func onMessage(_ wake: @escaping @Sendable () -> Void) {
        content.withLock { $0.wakeReader = wake }
    }

    /// Moves the oldest messages, up to `limit`, into an empty array. The queue takes over the
    /// storage of that array in exchange, to avoid an allocation.
    package func drain(into empty: inout [Message], limit: Int = .max) {
        content.withLock { content in
            swap(&content.messages, &empty)
            if empty.count > limit {
                content.messages += empty[limit...]
                empty.removeSubrange(limit...)
            }
            hasMail.store(!content.messages.isEmpty, ordering: .sequentiallyConsistent)
        }
    }
}

/// The mailboxes of the three roles. They are created first, because all senders need them.
package struct RoleMailboxes: Sendable {
    /// A port with a concrete message type: generic code would cost time at each `post`.
    private struct ConsensusPort: Port {
        let mailbox: Mailbox<ConsensusInput>
        func post(_ message: ConsensusInput) -> Bool { mailbox.post(message) }
    }

    private struct ApplyPort: Port {
        let mailbox: Mailbox<ApplyInput>
        var isIdle: Bool { mailbox.isIdle }
        func post(_ message: ApplyInput) -> Bool { mailbox.post(message) }
    }

    package let consensus: Mailbox<ConsensusInput>
    package let log = Mailbox<WALInput>(capacity: Limits.roleQueueMax)
    package let apply: Mailbox<ApplyInput>

    /// Creates the three mailboxes.
    ///
    /// - Parameter capacity: with this many messages queued, a mailbox rejects those of clients and
    ///   peers; `nil` for the defaults in `Limits`.
    package init(capacity: Int? = nil) {
        consensus = Mailbox(capacity: capacity ?? Limits.proposalQueueMax)
        apply = Mailbox(capacity: capacity ?? Limits.roleQueueMax)
    }

    /// Posts messages of a peer. Returns false if the mailbox is full.
    package func deliver(_ messages: [Message]) -> Bool {
        // The v2 keys arrive alone, by a request of their own.
        guard let first = messages.first, first.carriesV2Keys else {
            return consensus.post(.messages(messages))
        }
        return apply.post(.v2KeysReceived(first))
    }

    package var consensusPort: any Port<ConsensusInput> { ConsensusPort(mailbox: consensus) }
    package var applyPort: any Port<ApplyInput> { ApplyPort(mailbox: apply) }
}

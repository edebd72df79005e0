//  Replacements for background threads and for the mailboxes of roles.

import RuntimeCore

/// Runs background work at once, on the thread that submits it.
package struct ImmediatePool: BackgroundPool {
    package init() {}
    package func submit(_ work: @escaping @Sendable () -> Void) { work() }
}

/// Keeps background work until a test runs it.
package final class ManualPool: BackgroundPool {
    private let waiting = Locked<[@Sendable () -> Void]>([])

    package init() {}
    package func submit(_ work: @escaping @Sendable () -> Void) {
        waiting.withLock { $0.append(work) }
    }
    package var count: Int { waiting.withLock { $0.count } }
    package func runFirst() { waiting.withLock { $0.removeFirst() }() }
}

/// Keeps the messages for a role.
package final class RecordingPort<Message: Sendable>: Port {
    private let state = Locked<(messages: [Message], capacity: Int)>(([], .max))
    private let idleness = Locked(false)

    package init() {}

    package var isIdle: Bool {
        get { idleness.withLock { $0 } }
        set { idleness.withLock { $0 = newValue } }
    }

    /// With this many messages the port rejects further ones.
    package var capacity: Int {
        get { state.withLock { $0.capacity } }
        set { state.withLock { $0.capacity = newValue } }
    }

    package var messages: [Message] { state.withLock { $0.messages } }

    /// Removes and returns all messages.
    package func takeAll() -> [Message] {
        state.withLock { state in
            defer { state.messages = [] }
            return state.messages
        }
    }

    package func post(_ message: Message) -> Bool {
        state.withLock { state in
            guard state.messages.count < state.capacity else { return false }
            state.messages.append(message)
            return true
        }
    }
}

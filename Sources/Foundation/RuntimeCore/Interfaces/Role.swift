//  Roles, the single-threaded owners of state, and the ports that deliver messages to them.

/// A single-threaded owner of state that turns input messages into output messages. Each run
/// completes before the next begins.
///
/// `run` receives the messages in the role's mailbox, or none if `wakeAt` has passed. It never
/// blocks on another role. A replica has three roles: consensus, WAL and apply. In production each
/// has a thread of its own, and other threads may run the consensus role when it is idle. In the
/// simulator, a scheduler runs each role with any number of its oldest messages.
package protocol Role: SendableMetatype, ~Copyable {
    associatedtype Input: Sendable
    associatedtype Output: Sendable

    /// When the role wants to run even if nothing arrives; `nil` for never.
    var wakeAt: Instant? { get }

    mutating func run(_ inputs: [Input], now: ClockReading, outputs: inout [Output])
}

/// Accepts messages for a role. Callable from any thread; never blocks.
package protocol Port<Message>: Sendable {
    associatedtype Message: Sendable

    /// Returns false if the queue is full. The message is then dropped, and the sender must report
    /// an error to the caller that waits for a reply.
    func post(_ message: Message) -> Bool

    /// Whether the role is known to wait for messages, and so cannot be hanging.
    var isIdle: Bool { get }
}

extension Port {
    package var isIdle: Bool { false }
}

/// Runs work that may block, on threads of its own instead of a role's or an event loop's.
package protocol BackgroundPool: Sendable {
    func submit(_ work: @escaping @Sendable () -> Void)
}

//  Roles, the single-threaded owners of state, and the ports that deliver messages to them.

/// A single-threaded owner of state that turns inputs into outputs. Each run completes before the
/// next.
///
/// `run` receives the messages in the role's mailbox, or none if `wakeAt` has passed. It never
/// blocks on another role. A replica has three roles: consensus, log and apply. In production each
/// has a thread of its own, and other threads may borrow consensus; the simulator's scheduler calls
/// it with prefixes of the mailbox.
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
}

/// Runs work that may block, on threads of its own instead of a role's or an event loop's.
package protocol BackgroundPool: Sendable {
    func submit(_ work: @escaping @Sendable () -> Void)
}

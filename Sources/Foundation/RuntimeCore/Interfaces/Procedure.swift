//  Procedures: tasks that take several queries, such as a join, a backup or a lease keep-alive.
//  They have no sockets, tasks or timers, so the server and the simulator run the same code.

/// A deterministic state machine that makes one query at a time.
///
/// It may read shared state and write log messages, but it never blocks. To wait for something, it
/// either returns a query, which the code that runs it (its driver) performs, or sets `wakeAt`.
package protocol Procedure: Sendable {
    associatedtype Event: ProcedureEvent
    associatedtype Query: Sendable
    /// The result of the procedure; `Never` if it runs as long as its member.
    associatedtype Outcome: Sendable

    /// When the procedure wants the event `.wake`; `nil` for never.
    var wakeAt: Instant? { get }

    /// Processes an event. The first is `.wake`, and none follows the step `.finish`.
    mutating func run(_ event: Event, now: Instant) -> ProcedureStep<Query, Outcome>
}

/// The inputs of a procedure: an enum with a case `wake`, and with the responses to its queries.
package protocol ProcedureEvent: Sendable {
    /// The procedure starts, or its `wakeAt` has passed.
    static var wake: Self { get }
}

/// What a procedure does after an event: wait, make a query, or finish.
package enum ProcedureStep<Query: Sendable, Outcome: Sendable>: Sendable {
    /// Waits for the next event. If a query has no response yet, the procedure keeps waiting for
    /// that response.
    case wait
    /// Makes a query. It replaces any earlier query that has no response yet.
    case ask(Query)
    case finish(Outcome)
}

//  Passes a value that is not Sendable to the thread that will own it.

import RuntimeCore

/// A box that passes a value that is not Sendable to another thread, exactly once.
package final class TransferBox<Value>: Sendable {
    private let content: Locked<Value?>

    package init(_ value: sending Value) { content = Locked(value) }

    /// Returns the value. A second call traps.
    package func take() -> sending Value { content.withLock { $0.take()! } }
}

//  A flag that notifies an observer of its changes. Usable from any thread.

import RuntimeCore

package final class ObservedFlag: Sendable {
    private struct State {
        var isSet = false
        var observer: (@Sendable (Bool) -> Void)?
    }

    private let state = Locked(State())

    var isSet: Bool { state.withLock { $0.isSet } }

    package func set(_ isSet: Bool) {
        let observer = state.withLock { state in
            state.isSet = isSet
            return state.observer
        }
        observer?(isSet)
    }

    /// Sets the observer, replacing the previous one. It is called on the thread that sets the
    /// flag.
    package func observe(_ observer: @escaping @Sendable (Bool) -> Void) {
        state.withLock { $0.observer = observer }
    }
}

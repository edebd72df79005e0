//  Waits on an event loop for memory of the clients' budget.

package import NIOCore
package import RuntimeCore

/// Memory for an allocation that can wait. Releasing this object releases the memory, or ends the
/// wait. Use it on its event loop only.
package final class MemoryReservation {
    package let bytes: Int
    package let kind: MemoryBudget.Kind
    fileprivate let budget: MemoryBudget
    fileprivate var charge: MemoryCharge?
    private var afterWaiting: (() -> Void)?

    /// Takes the memory at once if the budget admits it.
    ///
    /// - Parameter afterWaiting: called later on `loop`, and only if `isWaiting` is true now.
    package init(
        _ bytes: Int, _ kind: MemoryBudget.Kind, for memory: ClientMemory, on loop: any EventLoop,
        afterWaiting: @escaping () -> Void
    ) {
        self.bytes = bytes
        self.kind = kind
        budget = memory.budget
        if memory.admits(bytes, kind) {
            charge = MemoryCharge(bytes, kind, to: memory)
            return
        }
        self.afterWaiting = afterWaiting
        let granted = NIOLoopBound<() -> Void>({ [weak self] in self?.granted() }, eventLoop: loop)
        charge = memory.reserve(bytes, kind) { loop.execute { granted.value() } }
    }

    package var isWaiting: Bool { afterWaiting != nil }

    /// The bytes that the owner may use now.
    package var grantedBytes: Int { isWaiting ? 0 : bytes }

    private func granted() { afterWaiting.take()?() }
}

extension MemoryReservation? {
    /// Runs `body`, which passes the reserved memory to an owner that counts it by itself. Then
    /// releases the reservation, if there is one.
    package func handOver(_ body: () -> Void) {
        guard let reservation = self else { return body() }
        reservation.budget.handOver(reservation.grantedBytes) {
            body()
            reservation.charge = nil
        }
    }
}

//  A document that all open pages of the console share.

import NIOCore
import RuntimeCore

/// Limits how often a document is made, however many clients request it.
final class SharedDocument: Sendable {
    private let lifetimeMilliseconds: UInt64
    private let latest = Locked<(json: EventLoopFuture<[UInt8]>, startedAt: Instant)?>(nil)

    init(lifetimeMilliseconds: UInt64) { self.lifetimeMilliseconds = lifetimeMilliseconds }

    /// Returns the latest document, or calls `make` for a new one if the latest has expired.
    func json(
        at now: Instant, on loop: any EventLoop, make: () -> EventLoopFuture<[UInt8]>
    ) -> EventLoopFuture<[UInt8]> {
        latest.withLock { latest in
            if let latest, now < latest.startedAt.advanced(byMilliseconds: lifetimeMilliseconds) {
                return latest.json.hop(to: loop)
            }
            let json = make()
            latest = (json, now)
            return json
        }
    }
}

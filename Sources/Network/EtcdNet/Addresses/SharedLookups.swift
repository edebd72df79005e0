//  Runs blocking DNS lookups outside the event loops, and shares their results.

import Dispatch
package import NIOCore
import RuntimeCore

/// A cache of DNS lookups. Each key has at most one lookup at a time, which runs on its own thread,
/// so that a slow lookup does not delay other keys.
///
/// A result is cached for one second, which limits the DNS queries when a dial is retried often.
/// The duration of the lookup is added to that second, up to five seconds, so that the next attempt
/// does not wait for a slow DNS server again.
package final class SharedLookups<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    package struct Entry {
        package var latest: Value?
        var expiry = NIODeadline.distantPast
        package var waiting: [EventLoopPromise<Value>] = []
    }

    private let entries = Locked<[Key: Entry]>([:])

    package init() {}

    package subscript(key: Key) -> Entry? { entries.withLock { $0[key] } }

    /// Returns the recent result for `key`, or that of `lookUp`, which may block. The future
    /// belongs to `loop` and never fails. Callable from any thread.
    package func result(
        for key: Key, on loop: any EventLoop, of lookUp: @escaping @Sendable () -> Value
    )
        -> EventLoopFuture<Value>
    {
        let promise = loop.makePromise(of: Value.self)
        let start = NIODeadline.now()
        entries.withLock { entries in
            if let entry = entries[key], start < entry.expiry, let value = entry.latest {
                return loop.execute { promise.succeed(value) }
            }
            if entries.count > 1_000 { entries = entries.filter { !$0.value.waiting.isEmpty } }
            entries[key, default: Entry()].waiting.append(promise)
            guard entries[key]?.waiting.count == 1 else { return }
            DispatchQueue(label: "dns").async {
                let value = lookUp()
                let lifetime = TimeAmount.seconds(1) + min(NIODeadline.now() - start, .seconds(5))
                let entry = Entry(latest: value, expiry: .now() + lifetime)
                let old = self.entries.withLock { $0.updateValue(entry, forKey: key) }
                for promise in old?.waiting ?? [] { promise.succeed(value) }
            }
        }
        return promise.futureResult
    }
}

//  Rate limits for input that is cheap to send but expensive to process: stream resets, watch
//  requests, and header blocks that HPACK expands from a few bytes to a megabyte. Input of a client
//  that exceeds them is read more slowly, so that others are served in time.

package import NIOCore

/// A token bucket. The caller supplies the time.
package struct TokenBucket {
    /// For requests that occupy threads which all clients need: watch requests. At this rate they
    /// take about a third of a processor; etcd 3.7 creates 100 000 watches a second.
    package static var expensiveRequests: TokenBucket { TokenBucket(burst: 32, perSecond: 125_000) }

    /// Tokens that can be used at once.
    private let burst: Int
    private let perSecond: Int
    /// Used tokens that were not refilled by `since`.
    private var used = 0
    /// Limits the wait after any use.
    private static let debtSeconds = 60
    private var since: NIODeadline?

    init(burst: Int, perSecond: Int) {
        self.burst = burst
        self.perSecond = perSecond
    }

    /// A cheap check that ignores refills since the last use; `wait` includes them.
    var isExhausted: Bool { used > burst }

    package mutating func use(_ amount: Int, now: @autoclosure () -> NIODeadline) {
        if used == 0 { since = now() }
        used = min(used + amount, burst + perSecond * TokenBucket.debtSeconds)
        if isExhausted { refill(now()) }
    }

    /// Returns the time until tokens are available; `nil` if they are.
    package mutating func wait(now: NIODeadline) -> TimeAmount? {
        refill(now)
        guard isExhausted else { return nil }
        return .nanoseconds(Int64(used - burst) * 1_000_000_000 / Int64(perSecond) + 1)
    }

    private mutating func refill(_ now: NIODeadline) {
        guard let since, now > since else { return }
        let seconds = Double((now - since).nanoseconds) / 1_000_000_000
        let refilled = Int(min(seconds * Double(perSecond), Double(used)))
        used -= refilled
        // The rounding remainder counts for the next refill.
        self.since = since + .nanoseconds(Int64(refilled) * 1_000_000_000 / Int64(perSecond))
    }
}

/// Limits the processing of large header blocks. Blocks of usual size do not count.
struct HeaderBlockLimiter {
    /// Bytes of each block that do not count.
    static let freeBytes = 16 << 10
    /// One block of maximum size.
    private static let burst = HTTP2Limits.headerListBytes
    private static let perSecond = 256 << 10

    private(set) var excess = TokenBucket(burst: burst, perSecond: perSecond)
    private(set) var blockBytes = 0

    mutating func beginBlock() { blockBytes = 0 }

    /// Counts a field. Returns false if it must be ignored, because the block is too large or the
    /// client has sent too many large ones.
    mutating func admits(_ count: Int, now: @autoclosure () -> NIODeadline) -> Bool {
        // HPACK counts 32 bytes for each field beyond its text.
        blockBytes += count + 32
        if blockBytes <= HeaderBlockLimiter.freeBytes { return true }
        // Ignored fields count as well, because HPACK still has to decode them.
        excess.use(count + 32, now: now())
        return blockBytes <= HTTP2Limits.headerListBytes && !excess.isExhausted
    }

    mutating func wait(now: NIODeadline) -> TimeAmount? { excess.wait(now: now) }
}

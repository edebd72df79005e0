//  The rate limit for header blocks, which HPACK can expand from a few bytes to a megabyte. The
//  server reads more slowly from a client that exceeds the limit, so that other clients are served
//  in time.

import EtcdNet
import NIOCore

/// A token bucket. The caller supplies the time.
struct TokenBucket {
    /// Tokens that can be used at once.
    private let burst: Int
    private let perSecond: Int
    /// Used tokens that were not refilled by `since`.
    private var used = 0
    /// The debt of the bucket is at most this many seconds of refills, which limits the wait.
    private static let debtSeconds = 60
    private var since: NIODeadline?

    init(burst: Int, perSecond: Int) {
        self.burst = burst
        self.perSecond = perSecond
    }

    /// Whether more than `burst` tokens are in use. This cheap check ignores refills since the last
    /// use; `wait` includes them.
    var isExhausted: Bool { used > burst }

    mutating func use(_ amount: Int, now: @autoclosure () -> NIODeadline) {
        if used == 0 { since = now() }
        used = min(used + amount, burst + perSecond * TokenBucket.debtSeconds)
        if isExhausted { refill(now()) }
    }

    /// Returns the time until tokens are available; `nil` if they are.
    mutating func wait(now: NIODeadline) -> TimeAmount? {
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
    /// The first bytes of each block, which do not count against the rate limit.
    static let freeBytes = 16 << 10
    /// The burst allows one header block of the maximum size.
    private static let burst = HTTP2Library.headerListBytes
    private static let perSecond = 256 << 10

    private var excess = TokenBucket(burst: burst, perSecond: perSecond)
    private(set) var blockBytes = 0

    var isExhausted: Bool { excess.isExhausted }

    mutating func beginBlock() { blockBytes = 0 }

    /// Counts a field. Returns false if it must be ignored, because the block is too large or the
    /// client has sent too many large ones.
    mutating func admits(_ count: Int, now: @autoclosure () -> NIODeadline) -> Bool {
        // HPACK counts 32 bytes for each field beyond its text.
        blockBytes += count + 32
        if blockBytes <= HeaderBlockLimiter.freeBytes { return true }
        // Ignored fields count as well, because HPACK still has to decode them.
        excess.use(count + 32, now: now())
        return blockBytes <= HTTP2Library.headerListBytes && !excess.isExhausted
    }

    mutating func wait(now: NIODeadline) -> TimeAmount? { excess.wait(now: now) }
}

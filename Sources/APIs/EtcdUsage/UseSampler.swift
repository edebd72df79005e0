//  Bounds the cost of counting keys, however many requests arrive.

import RuntimeCore

/// Takes every use up to about 8 000 a second. Beyond that it takes a random sample of the small
/// ones, each of which then stands for several.
struct UseSampler {
    private static let windowMilliseconds = 64
    private static let takenPerWindow = 256
    private static let strideMax = 16
    /// A larger use is always taken, because a few of them may be most of the load.
    private static let smallBytes = 16 << 10

    private var random = RandomSource(seed: 0)
    private var windowEnd = 0
    private var seen = 0
    /// How many uses a taken one stands for, and how many are left until the next.
    private var stride = 1
    private var skipped = 0

    mutating func take(_ use: Use, now: Int) -> Use? {
        if use.bytes > Self.smallBytes { return use }
        if now >= windowEnd {
            let wasIdle = now >= windowEnd + Self.windowMilliseconds
            stride = wasIdle ? 1 : min(Self.strideMax, max(1, seen / Self.takenPerWindow))
            if stride == 1 { skipped = 0 }
            windowEnd = now + Self.windowMilliseconds
            seen = 0
        }
        seen += 1
        guard skipped == 0 else {
            skipped -= 1
            return nil
        }
        skipped = random.below(2 * stride - 1)
        var scaled = use
        scaled.bytes *= stride
        scaled.requests *= Int32(stride)
        return scaled
    }
}

//  Drops most of the repeated log lines, so that a frequent message does not fill the disk
//  (Protocol/operations.md 2).

import Logging
import RuntimeCore

/// A filter that limits repeated log messages. It counts the messages of each second by level and
/// text. Callable from any thread.
final class LogSampler: Sendable {
    /// In each second, this many equal messages are written, and then every hundredth, as in etcd.
    private static let first = 100
    private static let thereafter = 100
    /// The most different texts that are counted separately in one second. The limit is needed
    /// because some texts contain IDs.
    static let textsMax = 4_096

    private struct Second {
        var start = Instant(nanoseconds: 0)
        /// The number of messages for each hash of level and text. At worst, a collision drops a
        /// line.
        var counts: [Int: Int] = [:]
        /// The number of lines that did not fit into `counts`.
        var others = 0

        mutating func count(_ key: Int) -> Int {
            if counts[key] == nil, counts.count >= LogSampler.textsMax {
                others += 1
                return others
            }
            counts[key, default: 0] += 1
            return counts[key, default: 0]
        }
    }

    private let second = Locked(Second())

    /// Returns whether to write a line. Always true for critical ones, which end the process.
    func admits(_ level: Logger.Level, _ text: String, at now: Instant) -> Bool {
        if level == .critical { return true }
        var hasher = Hasher()
        hasher.combine(level)
        hasher.combine(text)
        let key = hasher.finalize()
        let count = second.withLock { second in
            if now.nanoseconds(since: second.start) >= 1_000_000_000 {
                second.start = now
                second.counts.removeAll(keepingCapacity: true)
                second.others = 0
            }
            return second.count(key)
        }
        return count <= LogSampler.first
            || (count - LogSampler.first) % LogSampler.thereafter == 0
    }
}

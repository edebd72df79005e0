//  Simple tokens, which members keep in memory. A token is discarded at a restart, when it is
//  unused for some time, and when its user is deleted or gets another password.

import Crypto
import RuntimeCore
import Synchronization

/// The valid simple tokens, with their users and times of expiry.
struct SimpleTokens: Sendable {
    private final class Holder: Sendable {
        let user: Bytes
        /// The time of expiry, in nanoseconds of the monotonic clock. It is atomic, because threads
        /// that only read the table extend it.
        private let expires: Atomic<UInt64>

        init(user: Bytes, expires: Instant) {
            self.user = user
            self.expires = Atomic(expires.nanoseconds)
        }

        var end: UInt64 { expires.load(ordering: .sequentiallyConsistent) }

        func isValid(at now: Instant) -> Bool { end > now.nanoseconds }
        func extend(to end: Instant) {
            expires.max(end.nanoseconds, ordering: .sequentiallyConsistent)
        }
    }

    private static let firstSweep = 1_024
    /// About the memory of one token: its text, its holder, its user's name, and its slot.
    static let tokenBytes = 256

    private var holders: [String: Holder] = [:]
    /// The number of tokens at which the expired ones are next removed. It is then set to twice the
    /// number that remain, so that an authentication takes constant time on average.
    private var nextSweep = firstSweep

    /// Returns 16 letters from the system's random number generator.
    static func makePrefix() -> String {
        let alphabet = Array("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ")
        var letters = ""
        while letters.count < 16 {
            SymmetricKey(size: .bits256).withUnsafeBytes { bytes in
                // Skips bytes that would make some letters more likely.
                for byte in bytes where byte < 208 && letters.count < 16 {
                    letters.append(alphabet[Int(byte) % alphabet.count])
                }
            }
        }
        return letters
    }

    /// Returns the number after the dot in a token: the index of the Raft entry that created it.
    static func position(of token: String) -> UInt64? {
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1].allSatisfy({ (0x30...0x39).contains($0) }) else {
            return nil
        }
        return UInt64(String(decoding: parts[1], as: UTF8.self))
    }

    /// - Parameter bytesMax: the memory for all tokens. Beyond half of it, a sweep also discards
    ///   valid ones, whose clients then authenticate again.
    mutating func assign(
        _ token: String, to user: Bytes, now: Instant, milliseconds: UInt64, bytesMax: Int
    ) {
        if holders.count >= nextSweep {
            holders = holders.filter { $0.value.isValid(at: now) }
            trim(to: max(Self.firstSweep, bytesMax / Self.tokenBytes) / 2)
            nextSweep = max(SimpleTokens.firstSweep, 2 * holders.count)
        }
        holders[token] = Holder(
            user: user, expires: now.advanced(byMilliseconds: milliseconds))
    }

    /// Discards the least recently used tokens of the users that have the most, so that a client
    /// that authenticates for each request harms no other user. Each user keeps at least one.
    private mutating func trim(to count: Int) {
        if holders.count <= count { return }
        var tokens: [Bytes: [(end: UInt64, text: String)]] = [:]
        for (text, holder) in holders {
            tokens[holder.user, default: []].append((holder.end, text))
        }
        var (room, users) = (count, tokens.count)
        // A user leaves to the others what it does not need of its equal part.
        for var own in tokens.values.sorted(by: { $0.count < $1.count }) {
            let kept = min(own.count, max(1, room / users))
            own.sort { $0.end > $1.end }
            for token in own[kept...] { holders[token.text] = nil }
            room -= kept
            users -= 1
        }
    }

    /// Returns the user of a valid token, and extends the token's lifetime. Several threads may
    /// call it at the same time.
    ///
    /// It also accepts tokens as etcd creates them from 3.5.3 on, whose number is one less than the
    /// index of the entry that created them.
    func user(of given: String, now: Instant, milliseconds: UInt64) -> Bytes? {
        var token = given
        if holders[given] == nil, let position = Self.position(of: given) {
            token = "\(given.prefix { $0 != "." }).\(position &+ 1)"
        }
        guard let holder = holders[token], holder.isValid(at: now) else { return nil }
        holder.extend(to: now.advanced(byMilliseconds: milliseconds))
        return holder.user
    }

    mutating func discard(user: Bytes) { holders = holders.filter { $0.value.user != user } }
    mutating func discardAll() { holders.removeAll() }
}

//  The memory of simple tokens.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAuth

@Suite("Simple tokens", .oneAtATime)
struct SimpleTokensTests {
    @Test("a client that authenticates for each request fills only the share, and harms no other")
    func share() {
        let bytesMax = MemoryShares(memoryBytes: 128 << 20).tokenBytes
        let (flood, other, count) = (Bytes("flood"), Bytes("other"), 10_000)
        var tokens = SimpleTokens()
        var now = Instant(nanoseconds: 0)
        func isValid(_ number: Int) -> Bool {
            tokens.user(of: "t\(number)", now: now, milliseconds: 300_000) != nil
        }
        // The first 100 tokens are those of the other user, and the next one stays in use.
        for number in 0..<count {
            now = now.advanced(byMilliseconds: 1)
            tokens.assign(
                "t\(number)", to: number < 100 ? other : flood, now: now, milliseconds: 300_000,
                bytesMax: bytesMax)
            if number >= 100 { #expect(isValid(100)) }
        }
        #expect((0..<count).count(where: isValid) * SimpleTokens.tokenBytes <= bytesMax)
        #expect((0..<100).allSatisfy(isValid) && (count - 1_000..<count).allSatisfy(isValid))
    }
}

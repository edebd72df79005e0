//  The tokens of v2 users in the v3 API.

import EtcdAuth
import RuntimeCore
import TestSupport
import Testing

@Suite("Tokens of v2 users", .oneAtATime)
struct V2TokenTests {
    private let now = ManualClock.start.wall
    private let hash = Bytes("$2a$10$hash")
    private let password = Bytes("secret")

    @Test("a token ends with its time or its password, and does not show the password")
    func lifetime() {
        let token = V2Token(user: Bytes("root"), password: password, key: hash, now: now)
        let later = WallTime(unixNanoseconds: now.unixNanoseconds + 600_000_000_000)
        #expect(token.password(key: hash, now: now) == password)
        #expect(token.password(key: hash, now: later) == nil)
        #expect(token.password(key: Bytes("$2a$10$other"), now: now) == nil)
        #expect(!token.text.contains("secret") && !token.text.contains("c2VjcmV0"))
    }

    @Test("any name survives the text, and no change of the text gives another valid token")
    func texts() throws {
        var random = RandomSource(seed: 1)
        for length in 0..<200 {
            let name = Bytes(
                (0..<length % 9).map { _ in UInt8.random(in: 0...255, using: &random) })
            let text = V2Token(user: name, password: password, key: hash, now: now).text
            let parsed = try #require(V2Token(text))
            #expect(parsed.user == name && parsed.password(key: hash, now: now) == password)
            var changed = Array(text.utf8)
            changed[Int.random(in: changed.indices, using: &random)] = UInt8.random(
                in: 33...126, using: &random)
            if let token = V2Token(String(decoding: changed, as: UTF8.self)), token.text != text {
                #expect(token.password(key: hash, now: now) == nil)
            }
        }
    }
}

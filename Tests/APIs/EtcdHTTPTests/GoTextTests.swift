//  Numbers in Go's format.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdHTTP

@Suite(.oneAtATime) struct GoTextTests {
    static let numbers: [(Double, String)] = [
        (0, "0"), (1, "1"), (-1.5, "-1.5"), (0.25, "0.25"), (100, "100"), (0.000001, "0.000001"),
        (0.0000001, "1e-7"), (1.25e-9, "1.25e-9"), (1e20, "100000000000000000000"),
        (1e21, "1e+21"), (1.5e22, "1.5e+22"), (9_223_372_036_854_775_808, "9223372036854776000"),
        (123_456.789, "123456.789"), (.infinity, "0"),
    ]

    @Test(arguments: numbers)
    func writesNumbers(value: Double, text: String) {
        #expect(GoText.number(value) == text)
    }

    @Test func keepsEachValueAndHasAnExponentOnlyOutsideGosRange() {
        var random = RandomSource(seed: 1)
        for _ in 0..<20_000 {
            let value = Double(
                sign: Bool.random(using: &random) ? .plus : .minus,
                exponent: .random(in: -40...80, using: &random),
                significand: .random(in: 1..<2, using: &random))
            let text = GoText.number(value)
            #expect(Double(text) == value)
            #expect(text.contains("e") == !(1e-6..<1e21).contains(abs(value)))
            #expect(!text.hasSuffix(".0") && !text.contains("e-0"))
        }
    }
}

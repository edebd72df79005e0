//  Properties of the parser of times that people type.

import CommandLineParser
import EtcdToolSupport
import RuntimeCore
import TestSupport
import Testing

@Suite("Typed times", .oneAtATime)
struct PastPointTests {
    private func date(_ random: inout RandomSource) -> CivilDate {
        CivilDate(
            unixSeconds: Int.random(in: 0...70_000_000, using: &random) * 60,
            offset: Int.random(in: -47...56, using: &random) * 900)
    }

    @Test("blanks, line ends and the usual shorter forms never change the time")
    func harmless() {
        var random = RandomSource(seed: 1)
        for _ in 0..<1_000 {
            let date = date(&random)
            let full = date.text()
            var zone = String(full.dropFirst(19))
            if Bool.random(using: &random) { zone = zone.replacing(":", with: "") }
            let parts = [
                ["", " ", "\u{FEFF}"], [String(full.prefix(10))], ["T", "t", " "],
                [String(full.dropFirst(11).prefix(5))], ["", ":00", ":00.000"], ["", " "],
                [zone, zone.lowercased()], ["", " ", "\r", "\n"],
            ]
            let text = parts.compactMap { $0.randomElement(using: &random) }.joined()
            #expect(PastPoint(text) == .time(date.wallTime), "\(text)")
        }
    }

    @Test("another change is refused, or gives the time that the text now shows")
    func damage() {
        var random = RandomSource(seed: 2)
        for _ in 0..<5_000 {
            var characters = Array(date(&random).text())
            let place = Int.random(in: characters.indices, using: &random)
            let other = ["", "0", "9", "-", ":", "/", "Z", "７", "\0"].randomElement(using: &random)
            characters.replaceSubrange(place...place, with: other ?? "")
            let text = String(characters)
            guard let point = PastPoint(text) else { continue }
            let digits = text.dropFirst(19).compactMap(\.wholeNumberValue) + [0, 0, 0, 0]
            let minutes = (digits[0] * 10 + digits[1]) * 60 + digits[2] * 10 + digits[3]
            guard case .time(let time) = point else { return #expect(Bool(false), "\(text)") }
            let shown = CivilDate(
                time, offset: minutes * (text.dropFirst(19).first == "-" ? -60 : 60))
            // A time beyond the range of nanoseconds is clamped.
            let isClamped = [.min, .max].contains(time.unixNanoseconds)
            #expect(isClamped || shown.text().prefix(19) == text.prefix(19), "\(text)")
        }
    }
}

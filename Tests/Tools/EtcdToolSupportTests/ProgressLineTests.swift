//  The text of the progress line, by a manual clock.

import TestSupport
import Testing

@testable import EtcdToolSupport

@Suite(.oneAtATime) struct ProgressLineTests {
    /// Returns the text after some seconds.
    private func text(_ done: Int, of total: Int, unit: String = "", seconds: Int) -> String {
        let clock = ManualClock()
        let line = ProgressLine("saving", of: total, unit: unit, clock: clock)
        clock.advance(milliseconds: UInt64(seconds) * 1_000)
        line.advance(to: done, of: total)
        return line.text
    }

    @Test("The line has the amount, its rate and the remaining time, as far as they are known")
    func texts() {
        #expect(
            text(30_000_000, of: 100_000_000, seconds: 3)
                == "saving: 30 % of 100 MB, 10 MB/s, 7s left")
        #expect(text(20_000_000, of: 0, seconds: 2) == "saving: 20 MB, 10 MB/s")
        #expect(text(0, of: 0, seconds: 65) == "saving: 1m5s")
    }

    @Test("Other units than bytes are named")
    func units() {
        #expect(
            text(600, of: 9_000, unit: "writes", seconds: 4)
                == "saving: 6 % of 9000 writes, 150/s, 56s left")
    }

    @Test("An estimated total may be too small")
    func estimates() {
        #expect(text(120, of: 100, unit: "keys", seconds: 2) == "saving: 100 % of 100 keys, 60/s")
    }
}

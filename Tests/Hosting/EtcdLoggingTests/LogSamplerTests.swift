//  Sampling of frequent log lines.

import Logging
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdLogging

final class KeptLines: LogDestination {
    private let lines = Locked<[String]>([])

    func write(_ line: [UInt8], level: Logger.Level) {
        lines.withLock { $0.append(String(decoding: line, as: UTF8.self)) }
    }

    /// Returns the lines since the last call.
    func take() -> [String] {
        lines.withLock { lines in
            defer { lines = [] }
            return lines
        }
    }
}

@Suite("Log sampling", .oneAtATime)
struct LogSamplerTests {
    private let clock = ManualClock()
    private let lines = KeptLines()

    private func logger() -> Logger {
        let handler = EtcdLogHandler(
            sink: LogSink([lines], level: .debug), isJSON: true, clock: clock)
        return Logger(label: "") { _ in handler }
    }

    @Test("of equal lines within a second, the first hundred and then every hundredth are written")
    func oneLine() throws {
        let logger = logger()
        for _ in 0..<3 {
            for number in 1...350 { logger.info("again", metadata: ["number": "\(number)"]) }
            let written = lines.take()
            #expect(written.count == 102)
            #expect(written[99].contains(#""number":"100""#))
            #expect(written[100].contains(#""number":"200""#))
            #expect(written[101].contains(#""number":"300""#))
            clock.advance(milliseconds: 999)
            logger.info("again")
            #expect(lines.take().isEmpty)
            clock.advance(milliseconds: 1)
        }
    }

    @Test("levels and texts are counted separately, and fatal lines are always written")
    func apart() {
        let logger = logger()
        for _ in 0..<150 {
            logger.info("again")
            logger.warning("again")
            logger.info("another")
            logger.critical("again")
        }
        let written = lines.take()
        #expect(written.count == 3 * 100 + 150)
        #expect(written.count { $0.contains(#""level":"fatal""#) } == 150)
    }

    @Test("a large number of different texts is sampled as well")
    func manyTexts() {
        let sampler = LogSampler()
        let surplus = 1_000
        let admitted = (0..<LogSampler.textsMax + surplus).count {
            sampler.admits(.info, "number \($0)", at: clock.now().monotonic)
        }
        #expect(admitted == LogSampler.textsMax + 100 + (surplus - 100) / 100)
        #expect(sampler.admits(.info, "number 0", at: clock.now().monotonic))
        clock.advance(milliseconds: 1_000)
        #expect(sampler.admits(.info, "something else", at: clock.now().monotonic))
    }

    @Test("lines of several threads are counted together")
    func threads() async {
        let sampler = LogSampler()
        let now = clock.now().monotonic
        let admitted = await withTaskGroup(of: Int.self) { group in
            for _ in 0..<4 {
                group.addTask {
                    (0..<250).count { _ in sampler.admits(.info, "again", at: now) }
                }
            }
            return await group.reduce(0, +)
        }
        #expect(admitted == 100 + 9)
    }
}

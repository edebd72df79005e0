//  Who gets memory, who waits, and who is evicted.

import RuntimeCore
import TestSupport
import Testing

@Suite("Memory budget", .oneAtATime)
struct MemoryBudgetTests {
    private final class Log: Sendable {
        private let lines = Locked<[String]>([])

        func add(_ line: String) { lines.withLock { $0.append(line) } }
        func take() -> [String] { lines.withLock { exchange(&$0, with: []) } }
    }

    private let budget = MemoryBudget(limit: 64 << 20)
    private let log = Log()

    private func open(_ name: String, mebibytes: Int = 0, _ kind: MemoryBudget.Kind = .responses)
        -> ClientMemory
    {
        let memory = budget.open(client: name) { log.add("close \(name)") }
        memory.add(mebibytes << 20, kind)
        return memory
    }

    private func wait(
        _ name: String, _ memory: ClientMemory, _ kind: MemoryBudget.Kind = .responses
    ) -> MemoryCharge {
        memory.reserve(1 << 20, kind) { log.add(name) }
    }

    @discardableResult
    private func review(second: UInt64, keepsTooManyPages: Bool = false) -> [MemoryBudget.Report] {
        budget.review(
            now: Instant(nanoseconds: second * 1_000_000_000), keepsTooManyPages: keepsTooManyPages)
    }

    @Test("a full budget still admits small allocations, light connections and other kinds")
    func admission() {
        let heavy = open("heavy", mebibytes: 63)
        let light = open("light")
        #expect(heavy.admits(30 << 20, .responses) && !heavy.admits(60 << 20, .responses))
        heavy.add(1 << 20, .responses)
        #expect(!heavy.admits(100_000, .responses) && !light.admits(1 << 20, .responses))
        #expect(heavy.admits(1_000, .responses) && light.admits(100_000, .responses))
        #expect(heavy.admits(1 << 20, .requests))
        heavy.add(56 << 20, .responses)
        #expect(!heavy.admits(1_000, .responses) && !light.admits(100_000, .responses))
        #expect(light.admits(1_000, .responses))
    }

    @Test("connections take turns, and a cancelled reservation takes nothing")
    func turns() {
        let holder = open("holder", mebibytes: 64)
        let busy = open("busy")
        var charges = (1...4).map { wait("busy \($0)", busy) } + [wait("other", open("other"))]
        charges.remove(at: 1)
        #expect(log.take() == [])
        holder.add(-3 << 20, .responses)
        #expect(log.take() == ["busy 1", "other", "busy 3"])
        #expect(budget.usedBytes == budget.limit)
        charges.removeFirst()
        #expect(log.take() == ["busy 4"])
        charges.removeAll()
        #expect(budget.usedBytes == 61 << 20 && busy.admits(1 << 20, .responses))
    }

    @Test("a stalled connection is evicted only for those that wait for its kind of memory")
    func stalled() {
        let holders = [("moving", 26), ("large", 22), ("small", 16)].map { open($0, mebibytes: $1) }
        for holder in holders.dropFirst() { holder.isStalled = true }
        #expect(review(second: 1) == [])
        let upload = wait("upload", open("writer", mebibytes: 8, .requests), .requests)
        guard case .shortage(let largest)? = review(second: 2).first else {
            Issue.record("the shortage is not reported")
            return
        }
        #expect(largest.map(\.client) == ["moving", "large", "small", "writer"])
        #expect(log.take() == [])
        let list = wait("list", open("reader"))
        #expect(review(second: 3).count == 1)
        review(second: 4)
        #expect(log.take() == ["close large"])
        withExtendedLifetime((upload, list)) {}
    }

    @Test("at twice the limit, the largest connection is evicted at once, and no other")
    func overdrawn() {
        let holders = [("a", 40), ("b", 48), ("c", 40)].map { open($0, mebibytes: $1) }
        #expect(log.take() == [])
        for _ in 0..<3 { holders[0].add(1 << 20, .connections) }
        #expect(log.take() == ["close b"])
    }

    @Test("memory that counts twice while it changes its owner evicts nobody")
    func handOver() {
        let holders = ["a", "b"].map { open($0, mebibytes: 60) }
        budget.handOver(60 << 20) {
            holders[0].add(60 << 20, .responses)
            holders[0].add(-60 << 20, .responses)
        }
        #expect(log.take() == [])
    }

    @Test("a flood of ordinary connections does not displace the established ones")
    func flood() {
        for number in 0..<4_200 { open("\(number)").add(32 << 10, .connections) }
        let closed = log.take().compactMap { Int($0.dropFirst("close ".count)) }
        #expect(closed.count >= 104 && closed.allSatisfy { $0 > 3_900 })
    }

    @Test("if readers keep too many pages, the oldest reader is evicted")
    func pins() {
        var pins = ["done", "old", "new"].map { DatabasePin(for: open($0)) }
        pins.removeFirst()
        review(second: 1)
        #expect(log.take() == [])
        review(second: 2, keepsTooManyPages: true)
        #expect(log.take() == ["close old"])
        withExtendedLifetime(pins) {}
    }

    @Test("wide windows are limited to an eighth of the budget")
    func windows() {
        var windows = (0..<20).compactMap { _ in
            MemoryBudget.WideWindow(1 << 20...1 << 20, in: budget)
        }
        #expect(windows.count == 8)
        windows.removeLast()
        #expect(MemoryBudget.WideWindow(1 << 20...1 << 20, in: budget) != nil)
        windows = []
        windows = (0..<3).compactMap { _ in MemoryBudget.WideWindow(1 << 20...16 << 20, in: budget)
        }
        #expect(windows.map(\.bytes) == [32, 64, 128].map { max(1 << 20, budget.limit / $0) })
    }
}

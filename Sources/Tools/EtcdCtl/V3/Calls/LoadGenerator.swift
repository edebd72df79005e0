//  Writes random keys through many connections, and reports how long the writes took.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore
import Synchronization

struct LoadGenerator: Sendable {
    enum Amount: Sendable {
        case count(Int)
        case rate(writesPerSecond: Int, seconds: Int)

        var writes: Int {
            switch self {
            case .count(let count): count
            case .rate(let rate, let seconds): rate * seconds
            }
        }
    }

    /// Assigns consecutive numbers to the writes of all clients.
    private final class WriteCounter: Sendable {
        private let begun = Atomic<Int>(0)
        var count: Int { begun.load(ordering: .sequentiallyConsistent) }
        func next() -> Int { begun.wrappingAdd(1, ordering: .sequentiallyConsistent).oldValue }
    }

    let settings: CommandSettings
    /// The number of clients. Each has a connection of its own and sends one write at a time.
    let clients: Int
    let prefix: Bytes
    let keyBytes: Int
    let valueBytes: Int

    func run(_ amount: Amount) async throws(ToolError) -> LoadReport {
        var connections: [Client] = []
        for _ in 0..<clients { connections.append(try await settings.connect()) }
        let counter = WriteCounter()
        let start = NIODeadline.now()
        let progress = ProgressLine("testing", of: amount.writes, unit: "writes") { counter.count }
        defer { progress.finish() }
        let results = await withTaskGroup(of: [LoadReport.Write].self) { group in
            for connection in connections {
                group.addTask {
                    var writes: [LoadReport.Write] = []
                    while true {
                        let number = counter.next()
                        guard await wait(forWrite: number, of: amount, since: start) else {
                            return writes
                        }
                        writes.append(await write(connection))
                    }
                }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
        return LoadReport(writes: results, seconds: Double((.now() - start).nanoseconds) / 1e9)
    }

    /// Waits until the write with this number may begin. Returns false if the test is over.
    private func wait(
        forWrite number: Int, of amount: Amount, since start: NIODeadline
    ) async -> Bool {
        switch amount {
        case .count(let count): return number < count
        case .rate(let rate, let seconds):
            if number >= rate * seconds { return false }
            let wait = start + .nanoseconds(Int64(number) * 1_000_000_000 / Int64(rate)) - .now()
            if wait > .zero { try? await Task.sleep(for: .nanoseconds(wait.nanoseconds)) }
            // A cluster that is too slow must not prolong the test.
            return .now() - start < .seconds(Int64(seconds))
        }
    }

    private func write(_ connection: Client) async -> LoadReport.Write {
        var random = UInt64.random(in: .min ... .max)
        var key = prefix.array + [UInt8](repeating: 0, count: keyBytes)
        for position in 0..<8 {
            key[prefix.count + position] = UInt8(truncatingIfNeeded: random)
            random >>= 8
        }
        let request = PutRequest(
            key: Bytes(key), value: Bytes([UInt8](repeating: 0, count: valueBytes)))
        let start = NIODeadline.now()
        var error = ""
        do throws(GRPCStatus) {
            try await connection.call(request, until: nil)
        } catch let status {
            error = status.toolText
        }
        return LoadReport.Write(
            seconds: Double((.now() - start).nanoseconds) / 1e9, error: error)
    }
}

/// The durations of the writes of a load test.
struct LoadReport: Sendable {
    struct Write: Sendable {
        let seconds: Double
        /// Empty if the write was successful.
        let error: String
    }

    let writes: [Write]
    /// The duration of the test.
    let seconds: Double

    private var successes: [Double] { writes.filter(\.error.isEmpty).map(\.seconds) }
    private var rate: Double { seconds > 0 ? Double(successes.count) / seconds : 0 }
    private var slowest: Double { successes.max() ?? 0 }

    private var standardDeviation: Double {
        let all = successes
        guard !all.isEmpty else { return 0 }
        let mean = all.reduce(0, +) / Double(all.count)
        let squares = all.reduce(0) { $0 + ($1 - mean) * ($1 - mean) }
        return (squares / Double(all.count)).squareRoot()
    }

    /// Prints the errors of the writes, and returns whether there were any.
    func reportErrors() -> Bool {
        let errors = Dictionary(grouping: writes.map(\.error).filter { !$0.isEmpty }) { $0 }
        if errors.isEmpty { return false }
        ToolOutput.write("FAIL: too many errors\n")
        for (text, all) in errors.sorted(by: { $0.key < $1.key }) {
            ToolOutput.write("FAIL: ERROR(\(text)) -> \(all.count)\n")
        }
        return true
    }

    /// Prints whether throughput and latency meet the limits of etcdctl, and returns true if they
    /// do.
    func check(expectedRate: Int) -> Bool {
        var passes = !reportErrors()
        func report(_ isGood: Bool, _ good: String, _ bad: String) {
            ToolOutput.write((isGood ? "PASS: \(good)" : bad) + "\n")
            if !isGood { passes = false }
        }
        let shownRate = "\(Int(rate) + 1) writes/s"
        report(
            rate / Double(expectedRate) > 0.9, "Throughput is \(shownRate)",
            "FAIL: Throughput too low: \(shownRate)")
        report(
            slowest <= 0.5, "Slowest request took \(Self.text(slowest))",
            "Slowest request took too long: \(Self.text(slowest))")
        report(
            standardDeviation <= 0.1, "Stddev is \(Self.text(standardDeviation))",
            "Stddev too high: \(Self.text(standardDeviation))")
        return passes
    }

    /// Formats seconds with six decimal places.
    private static func text(_ seconds: Double) -> String {
        let millionths = Int((seconds * 1e6).rounded())
        return "\(millionths / 1_000_000).\(String(millionths % 1_000_000, width: 6))s"
    }
}

//  `check perf` and `check datascale`: load tests of a cluster.

import CommandLineParser
import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore

enum CheckCommands {
    static let command = ToolCommand(
        use: "check <subcommand>",
        short: "commands for checking properties of the etcd cluster. Use `etcdctl check --help` "
            + "to see subcommands",
        long: "commands for checking properties of the etcd cluster", group: V3Program.utilities,
        subcommands: [performance, dataScale])

    /// The sizes of the load, by `--load`.
    private enum Load: String, CaseIterable {
        case s, m, l, xl

        init(_ invocation: ToolInvocation) throws(ToolError) {
            let name = invocation.text("load")
            let long = ["small": Load.s, "medium": .m, "large": .l, "xLarge": .xl]
            guard let load = Load(rawValue: name) ?? long[name] else {
                throw ToolError("unknown load option \(name)", exitCode: ToolExit.badFeature)
            }
            self = load
        }

        var clients: Int {
            switch self {
            case .s: 50
            case .m: 200
            case .l: 500
            case .xl: 1_000
            }
        }

        var writesPerSecond: Int {
            switch self {
            case .s: 150
            case .m: 1_000
            case .l: 8_000
            case .xl: 15_000
            }
        }

        var keys: Int {
            switch self {
            case .s: 10_000
            case .m: 100_000
            case .l: 1_000_000
            case .xl: 3_000_000
            }
        }
    }

    private static func flags(_ check: String, _ load: String) -> [ToolFlag] {
        [
            .text("load", load, initial: "s", choices: ["small", "medium", "large", "xLarge"]),
            .text(
                "prefix", "The prefix for writing the \(check) check's keys.",
                initial: "/etcdctl-check-\(check == "performance" ? "perf" : check)/"),
            .boolean(
                "auto-compact", "Compact storage with last revision after test is finished."),
            .boolean("auto-defrag", "Defragment storage after test is finished."),
        ]
    }

    // MARK: Performance

    private static let seconds = 60

    private static let performance = ToolCommand(
        use: "perf [options]", short: "Check the performance of the etcd cluster",
        flags: flags(
            "performance",
            "The performance check's workload model. Accepted workloads: s(small), m(medium), "
                + "l(large), xl(xLarge). Different workload models use different configurations in "
                + "terms of number of clients and expected throughput."),
        body: { invocation in
            let load = try Load(invocation)
            let context = try await CommandContext(invocation)
            let prefix = try await emptyPrefix(context, quote: "'")
            let generator = LoadGenerator(
                settings: context.settings, clients: load.clients, prefix: prefix, keyBytes: 256,
                valueBytes: 1_024)
            let report = try await generator.run(
                .rate(writesPerSecond: load.writesPerSecond, seconds: seconds))
            try await cleanUp(prefix, context)
            let passes = report.check(expectedRate: load.writesPerSecond)
            ToolOutput.write(passes ? "PASS\n" : "FAIL\n")
            return passes ? 0 : ToolExit.failure
        })

    // MARK: Data scale

    private static let dataScale = ToolCommand(
        use: "datascale [options]",
        short: "Check the memory usage of holding data for different workloads on a given server "
            + "endpoint.",
        long: "If no endpoint is provided, localhost will be used. If multiple endpoints are "
            + "provided, first endpoint will be used.",
        flags: flags(
            "datascale",
            "The datascale check's workload model. Accepted workloads: s(small), m(medium), "
                + "l(large), xl(xLarge)"),
        body: { invocation in
            let load = try Load(invocation)
            let context = try await CommandContext(invocation)
            let prefix = try await emptyPrefix(context, quote: "")
            let before = try await memory(context, "before")
            ToolOutput.write(
                "Start data scale check for work load [\(load.keys) key-value pairs, 1024 bytes "
                    + "per key-value, \(load.clients) concurrent clients].\n")
            let generator = LoadGenerator(
                settings: context.settings, clients: load.clients, prefix: prefix, keyBytes: 512,
                valueBytes: 512)
            let report = try await generator.run(.count(load.keys))
            let after = try await memory(context, "after")
            try await cleanUp(prefix, context)
            if report.reportErrors() { return ToolExit.failure }
            let hundredths = Int(((after - before) / 1_048_576 * 100).rounded())
            let digits = String(hundredths.magnitude % 100, width: 2)
            ToolOutput.write(
                "PASS: Approximate system memory used : \(hundredths < 0 ? "-" : "")"
                    + "\(hundredths.magnitude / 100).\(digits) MB.\n")
            return 0
        })

    /// Reads the resident memory of the first endpoint from its metrics.
    private static func memory(
        _ context: CommandContext, _ time: String
    ) async throws(ToolError) -> Double {
        let settings = context.settings.client
        let name = "process_resident_memory_bytes"
        do {
            var options = settings.tls
            options.dials = true
            let loop = MultiThreadedEventLoopGroup.singleton.next()
            let client = HTTPClient(loops: loop, tls: try TLSContext(options))
            let response = try await client.execute(
                HTTPClientRequest(
                    origin: settings.origin(settings.endpoints[0]), target: "/metrics"),
                on: loop, timeout: .seconds(10), maximumBody: 16 << 20
            ).get()
            for line in String(buffer: response.body).split(separator: "\n")
            where line.hasPrefix(name) {
                if let value = line.split(separator: " ").last.flatMap({ Double($0) }), value > 0 {
                    return value
                }
            }
            ToolOutput.write("could not find: \(name)\n")
        } catch {
            ToolOutput.write("fetch error: \(error)\n")
        }
        ToolOutput.write("FAIL: Could not read \(name) \(time) the put operations.\n")
        throw ToolError("no \(name)")
    }

    // MARK: Keys

    /// Returns the value of `--prefix`. Throws if keys with this prefix exist.
    private static func emptyPrefix(
        _ context: CommandContext, quote: String
    ) async throws(ToolError) -> Bytes {
        let prefix = ExactText.bytes(context.invocation.text("prefix"))
        let response = try await context.call(
            RangeRequest(key: prefix, rangeEnd: RangeEnd.of(prefix: prefix), limit: 1))
        if response.kvs.isEmpty { return prefix }
        throw ToolError(
            "prefix \"\(prefix.text)\" has keys. Delete with \(quote)etcdctl del --prefix "
                + "\(prefix.text)\(quote) first", exitCode: ToolExit.badInput)
    }

    /// Deletes the keys, and compacts and defragments if requested.
    private static func cleanUp(
        _ prefix: Bytes, _ context: CommandContext
    ) async throws(ToolError) {
        func deadline() -> NIODeadline { .now() + .seconds(30) }
        do throws(GRPCStatus) {
            let deleted = try await ProgressLine.duringRequest("deleting the keys of the test") {
                () async throws(GRPCStatus) in
                try await context.cluster.call(
                    DeleteRangeRequest(key: prefix, rangeEnd: RangeEnd.of(prefix: prefix)),
                    until: deadline())
            }
            if context.invocation.isOn("auto-compact") {
                let revision = deleted.header?.revision ?? 0
                ToolOutput.write("Compacting with revision \(revision)\n")
                try await context.cluster.call(
                    CompactionRequest(revision: revision, physical: true),
                    until: deadline())
                ToolOutput.write("Compacted with revision \(revision)\n")
            }
        } catch {
            throw ToolError(error)
        }
        guard context.invocation.isOn("auto-defrag") else { return }
        for endpoint in context.settings.client.endpoints {
            let cluster = try await context.settings.connect(to: [endpoint])
            ToolOutput.write("Defragmenting \"\(endpoint)\"\n")
            do throws(GRPCStatus) {
                try await cluster.call(
                    DefragmentRequest(), until: deadline())
            } catch {
                throw ToolError(error)
            }
            ToolOutput.write("Defragmented \"\(endpoint)\"\n")
        }
    }
}

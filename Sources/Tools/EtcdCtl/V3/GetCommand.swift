//  `get`: reads a key or a range of keys.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum GetCommand {
    static let command = ToolCommand(
        use: "get [options] <key> [range_end]", short: "Gets the key or a range of keys",
        group: V3Program.keys,
        flags: [
            .text(
                "consistency", "Linearizable(l) or Serializable(s)", initial: "l",
                choices: ["l", "s"]),
            .text(
                "order", "Order of results; ASCEND or DESCEND (ASCEND by default)",
                choices: ["ASCEND", "DESCEND"]),
            .text(
                "sort-by", "Sort target; CREATE, KEY, MODIFY, VALUE, or VERSION",
                choices: targets.map(\.name)),
            .signed("limit", "Maximum number of results"),
            .boolean("prefix", "Get keys with matching prefix"),
            .boolean(
                "from-key",
                "Get keys that are greater than or equal to the given key using byte compare"),
            .signed("rev", "Specify the kv revision"),
            .boolean("keys-only", "Get only the keys"),
            .boolean("count-only", "Get only the count"),
            .boolean(
                "print-value-only", "Only write values when using the \"simple\" output format"),
            .signed("min-create-rev", "Minimum create revision"),
            .signed("max-create-rev", "Maximum create revision"),
            .signed("min-mod-rev", "Minimum modification revision"),
            .signed("max-mod-rev", "Maximum modification revision"),
            .boolean("stream", "Use the RangeStream RPC"),
        ],
        body: run)

    private static let targets: [(name: String, target: RangeRequest.SortTarget)] = [
        ("CREATE", .create), ("KEY", .key), ("MODIFY", .mod), ("VALUE", .value),
        ("VERSION", .version),
    ]

    @Sendable
    private static func run(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let request = try request(invocation)
        let context = try await CommandContext(invocation)
        let response =
            invocation.isOn("stream")
            ? try await stream(request, context)
            : try await context.call(request)
        var output = context.output
        if invocation.isOn("count-only"), output.format != .fields {
            throw .arguments("--count-only is only for `--write-out=fields`")
        }
        if invocation.isOn("print-value-only") {
            guard output.format == .simple else {
                throw .arguments("print-value-only is only for `--write-out=simple`")
            }
            output.showsValuesOnly = true
        }
        try output.show(response)
        return 0
    }

    /// Joins the chunks of a streamed range.
    private static func stream(
        _ request: RangeRequest, _ context: CommandContext
    ) async throws(ToolError) -> RangeResponse {
        var whole = RangeResponse()
        let progress = ProgressLine("receiving", unit: "keys")
        defer { progress.finish() }
        do throws(GRPCStatus) {
            let stream = context.cluster.rangeStream(request, until: context.settings.deadline)
            while let part = try await stream.next()?.rangeResponse {
                for pair in part.kvs { whole.kvs.append(pair) }
                whole.header = part.header ?? whole.header
                whole.more = part.more || whole.more
                whole.count = part.count != 0 ? part.count : whole.count
                progress.advance(to: whole.kvs.count, of: Int(whole.count))
            }
        } catch {
            throw ToolError(error)
        }
        return whole
    }

    static func request(_ invocation: ToolInvocation) throws(ToolError) -> RangeRequest {
        if invocation.arguments.isEmpty {
            throw .arguments(
                "get command needs one argument as key and an optional argument as range_end")
        }
        let keys = try KeyArguments(invocation)
        if invocation.isOn("keys-only"), invocation.isOn("count-only") {
            throw .arguments(
                "`--keys-only` and `--count-only` cannot be set at the same time, choose one")
        }
        var request = RangeRequest(key: keys.key, rangeEnd: keys.end)
        request.serializable = try isSerializable(invocation)
        request.limit = invocation.signed("limit")
        request.revision = max(0, invocation.signed("rev"))
        try sort(&request, invocation)
        request.keysOnly = invocation.isOn("keys-only")
        request.countOnly = invocation.isOn("count-only")
        (request.minCreateRevision, request.maxCreateRevision) = try bounds("Create", invocation)
        (request.minModRevision, request.maxModRevision) = try bounds("Mod", invocation)
        return request
    }

    /// Returns whether `--consistency` asks for a serializable read.
    static func isSerializable(_ invocation: ToolInvocation) throws(ToolError) -> Bool {
        let choice = invocation.text("consistency")
        guard ["l", "s"].contains(choice) else {
            throw ToolError(
                "unknown consistency flag \"\(choice)\"", exitCode: ToolExit.badFeature)
        }
        return choice == "s"
    }

    private static func sort(
        _ request: inout RangeRequest, _ invocation: ToolInvocation
    ) throws(ToolError) {
        let order = invocation.text("order")
        switch order.uppercased() {
        case "": break
        case "ASCEND": request.sortOrder = .ascend
        case "DESCEND": request.sortOrder = .descend
        default: throw ToolError("bad sort order \(order)", exitCode: ToolExit.badFeature)
        }
        let target = invocation.text("sort-by")
        if !target.isEmpty {
            guard let found = targets.first(where: { $0.name == target.uppercased() }) else {
                throw ToolError("bad sort target \(target)", exitCode: ToolExit.badFeature)
            }
            request.sortTarget = found.target
        }
        // Results have this order anyway. If it is requested, the server reads the whole range to
        // sort it.
        if request.sortTarget == .key, request.sortOrder == .ascend { request.sortOrder = .none }
    }

    /// The bounds of `--min-…-rev` and `--max-…-rev`.
    private static func bounds(
        _ kind: String, _ invocation: ToolInvocation
    ) throws(ToolError) -> (min: Int64, max: Int64) {
        let lowest = max(0, invocation.signed("min-\(kind.lowercased())-rev"))
        let highest = max(0, invocation.signed("max-\(kind.lowercased())-rev"))
        if highest > 0, lowest > highest {
            throw ToolError(
                "getMin\(kind)Rev(=\(lowest)) > getMax\(kind)Rev(=\(highest))",
                exitCode: ToolExit.badFeature)
        }
        return (lowest, highest)
    }
}

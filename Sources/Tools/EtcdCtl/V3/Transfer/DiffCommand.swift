//  `diff`: compares the keys of a cluster with a directory or a file. etcdctl does not have it.

import CommandLineParser
import EtcdToolSupport
import RuntimeCore

enum DiffCommand {
    static let command: ToolCommand = {
        var command = ToolCommand(
            use: "diff [options] <directory|file>",
            short: "Show what `import --prune` would change, as a unified diff.",
            example: """
                  # The exit code is 0 if the keys equal the files, 1 if not, more after an error
                  etcd-swift ctl diff pay --prefix /prod/pay/
                """,
            group: V3Program.keys, flags: KeySource.flags, argumentCount: 1, argumentsMax: 1,
            body: { try await run($0) })
        command.leastErrorCode = 2
        return command
    }()

    private static func run(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let output = try Output(invocation)
        guard output.format == .simple else { throw output.unsupported }
        ToolOutput.reserveOutput(holdingNotes: false)
        let source = try KeySource(invocation, isWhole: true)
        if source.prefix == nil, source.keys.pairs.isEmpty {
            throw ToolError("\(invocation.arguments[0]) has no keys")
        }
        let comparison = try await Comparison(source, deletes: true, invocation)
        let plan = comparison.plan
        let doubts = try comparison.doubts(about: plan.changes, from: source)
        let preview = Preview(
            plan.changes, below: source.prefix ?? .empty, in: source.git, isWhole: true)
        try ToolOutput.writeWhole(preview.text.bytes)
        comparison.notes.printAsNote()
        if !doubts.isEmpty {
            ToolOutput.writeError(ToolError("An import would refuse", doubts, ending: "").message)
        }
        if case let count = plan.leased.count, count > 0 {
            OutputText.line(
                "Keys that had a lease in the source are not compared: \(count)"
            ).printAsNote()
        }
        if source.prefix == nil {
            ToolOutput.writeError(
                "Only the keys of the file were compared. To find other keys, too, give --prefix.\n"
            )
        }
        return plan.changes.isEmpty ? 0 : 1
    }
}

//  `watch`: shows the events of keys, or runs a command for each of them.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import Glibc
import NIOPosix
import RuntimeCore

enum V3WatchCommand {
    static let command = ToolCommand(
        use: "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
        short: "Watches events stream on keys or prefixes", group: V3Program.keys,
        flags: [
            .boolean("interactive", "Interactive mode", shorthand: "i"),
            .boolean("prefix", "Watch on a prefix if prefix is set"),
            .signed("rev", "Revision to start watching"),
            .boolean("prev-kv", "get the previous key-value pair before the event happens"),
            .boolean(
                "progress-notify", "get periodic watch progress notification from server"),
        ],
        body: { invocation in
            ChildProcess.noteInheritedDescriptors()
            let environment = try WatchArguments.Environment()
            if invocation.isOn("interactive") {
                let context = try await CommandContext(invocation)
                return try await interact(context, environment)
            }
            let arguments = try WatchArguments(invocation, environment)
            let context = try await CommandContext(invocation)
            let watch = context.cluster.watch(try arguments.request(), requiresLeader: true)
            await show(watch, context.output, command: arguments.command)
            throw ToolError(
                "watch is canceled by the server", exitCode: ToolExit.interrupted)
        })

    // MARK: Interactive mode

    /// Reads and runs commands from standard input. As in etcdctl, the end of the input is an
    /// error.
    private static func interact(
        _ context: CommandContext, _ environment: WatchArguments.Environment
    ) async throws(ToolError) -> Int32 {
        while let line = await nextLine() {
            let shown = String(decoding: line, as: UTF8.self)
            let words = try TxnSyntax.words(line)
            switch words.first {
            case nil:
                ToolOutput.writeError(
                    "Invalid command: \(shown) (watch and progress supported)\n")
            case "watch":
                if words.count < 2, environment.key.isEmpty {
                    ToolOutput.writeError(
                        "Invalid command \(shown) (command type or key is not provided)\n")
                    continue
                }
                let arguments = try WatchArguments(words, environment)
                do throws(ToolError) {
                    let watch = context.cluster.watch(try arguments.request(), requiresLeader: true)
                    Task { await show(watch, context.output, command: arguments.command) }
                } catch {
                    ToolOutput.writeError("Invalid command \(shown) (\(error.message))\n")
                }
            case "progress":
                context.cluster.requestProgress()
            default:
                ToolOutput.writeError("Invalid command \(shown) (only support watch)\n")
            }
        }
        throw ToolError(
            "error reading watch request line: EOF", exitCode: ToolExit.badInput)
    }

    /// Reads a line of standard input on another thread, so that the watches continue meanwhile.
    private static func nextLine() async -> [UInt8]? {
        try? await NIOThreadPool.singleton.runIfActive { ToolInput.line() }
    }

    // MARK: Events

    /// Shows the events of a watch until it ends.
    ///
    /// - Parameter command: run for each event; may be empty.
    private static func show(
        _ watch: ClientStream<WatchResponse>, _ output: Output, command: [String]
    ) async {
        do throws(GRPCStatus) {
            for try await response in watch where response.canceled || !response.created {
                if let cancellation = response.cancellation {
                    ToolOutput.writeError("watch was canceled (\(cancellation.toolText))\n")
                }
                let revision = response.header?.revision ?? 0
                if response.events.isEmpty, !response.canceled, revision != 0 {
                    ToolOutput.write("progress notify: \(revision)\n")
                }
                shown(response, output)
                if !command.isEmpty {
                    for event in response.events { await run(command, event, revision) }
                }
            }
        } catch {
            ToolOutput.writeError("watch was canceled (\(error.toolText))\n")
        }
    }

    /// Prints a response. Ends this process if the output format is not supported.
    private static func shown(_ response: WatchResponse, _ output: Output) {
        do throws(ToolError) {
            try output.show(response)
        } catch {
            ToolOutput.writeError("Error: \(error.message)\n")
            exit(error.exitCode)
        }
    }

    /// Runs the command for one event. Ends this process if the command fails.
    private static func run(_ command: [String], _ event: Event, _ revision: Int64) async {
        let pair = event.kv ?? KeyValue()
        do throws(ChildProcess.Failure) {
            try await ChildProcess.runUnsupervised(
                command,
                environment: [
                    "ETCD_WATCH_REVISION=\(revision)",
                    "ETCD_WATCH_EVENT_TYPE=\(quoted: event.type.name)",
                    "ETCD_WATCH_KEY=\(quoted: pair.key)",
                    "ETCD_WATCH_VALUE=\(quoted: pair.value)",
                ])
        } catch {
            var shown = OutputText()
            for (position, word) in command.enumerated() {
                shown.add("\(position > 0 ? " " : "")\(quoted: ExactText.bytes(word))")
            }
            ToolOutput.writeError(
                "command [\(String(decoding: shown.bytes, as: UTF8.self))] error (\(error))\n")
            exit(ToolExit.failure)
        }
    }
}

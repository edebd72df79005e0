//  `watch` and `exec-watch`.

import CommandLineParser
import EtcdToolSupport
import Glibc
import RuntimeCore

enum V2WatchCommands {
    private static let afterIndex = ToolFlag.signed("after-index", "watch after the given index")

    static let watch = ToolCommand(
        use: "watch <key>", short: "watch a key for changes",
        flags: [
            .boolean("forever", "forever watch a key until CTRL+C", shorthand: "f"),
            afterIndex,
            .boolean("recursive", "returns all values for key and child keys", shorthand: "r"),
        ],
        body: { invocation in
            signal(SIGINT) { _ in _exit(0) }
            let keys = try await V2Keys(invocation)
            let key = try keys.key()
            var index = first(invocation)
            while true {
                let response = try await keys.wait(key, index: index)
                index = response.node.modifiedIndex + 1
                if response.node.isDirectory { continue }
                if invocation.isOn("recursive") {
                    OutputText.line("[\(response.action)] \(response.node.key)").print()
                }
                response.show(keys.format)
                if !invocation.isOn("forever") { return 0 }
            }
        })

    static let execute = ToolCommand(
        use: "exec-watch <key> <command> [args...]",
        short: "watch a key for changes and exec an executable",
        flags: [
            afterIndex,
            .boolean("recursive", "watch all values for key and child keys", shorthand: "r"),
        ],
        body: { invocation in
            signal(SIGINT) { _ in _exit(0) }
            ChildProcess.noteInheritedDescriptors()
            let keys = try await V2Keys(invocation)
            let arguments = invocation.arguments
            guard arguments.count > 1 else {
                throw V2CommandError.failure(
                    "key and command to exec required", exitCode: V2CommandError.badArguments)
            }
            // Without flags, a separator may follow the key. Otherwise the key is the last
            // argument.
            let hasSeparator = arguments.dropFirst().contains("--")
            let key = hasSeparator ? arguments[0] : arguments[arguments.count - 1]
            let command = Array(hasSeparator ? arguments.dropFirst(2) : arguments.dropLast())
            var index = first(invocation)
            while true {
                let response = try await keys.wait(ExactText.bytes(key), index: index)
                index = response.node.modifiedIndex + 1
                if response.node.isDirectory {
                    ToolOutput.writeError("Ignored dir \(response.node.key.text) change\n")
                } else {
                    Task { await run(command, response) }
                }
            }
        })

    private static func first(_ invocation: ToolInvocation) -> UInt64 {
        let index = UInt64(bitPattern: invocation.signed("after-index"))
        return index > 0 ? index + 1 : 0
    }

    /// Ends this process if the command cannot be started.
    private static func run(_ command: [String], _ response: V2Response) async {
        do throws(ChildProcess.Failure) {
            try await ChildProcess.runUnsupervised(
                command,
                environment: [
                    "ETCD_WATCH_ACTION=\(response.action)",
                    "ETCD_WATCH_MODIFIED_INDEX=\(response.node.modifiedIndex)",
                    "ETCD_WATCH_KEY=\(response.node.key)",
                    "ETCD_WATCH_VALUE=\(response.node.value)",
                ])
        } catch {
            if error.hasRun { return }
            ToolOutput.writeError(error.description)
            exit(1)
        }
    }
}

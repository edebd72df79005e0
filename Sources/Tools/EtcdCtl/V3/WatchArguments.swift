//  The arguments of `watch`: keys, from the command line or from variables, and a command after
//  `--`.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import Glibc
import RuntimeCore

struct WatchArguments {
    /// `ETCDCTL_WATCH_KEY` and `ETCDCTL_WATCH_RANGE_END`.
    struct Environment {
        let key: String
        let rangeEnd: String

        init(key: String, rangeEnd: String) throws(ToolError) {
            if key.isEmpty, !rangeEnd.isEmpty {
                throw .arguments(
                    "ETCDCTL_WATCH_KEY is empty but got ETCDCTL_WATCH_RANGE_END=\"\(rangeEnd)\"")
            }
            self.key = key
            self.rangeEnd = rangeEnd
        }

        init() throws(ToolError) {
            func variable(_ name: String) -> String {
                getenv(name).map { String(cString: $0) } ?? ""
            }
            try self.init(
                key: variable("ETCDCTL_WATCH_KEY"), rangeEnd: variable("ETCDCTL_WATCH_RANGE_END"))
        }
    }

    private let invocation: ToolInvocation
    /// A key, and possibly the end of a range.
    let keys: [String]
    /// The command to run for each event; may be empty.
    let command: [String]

    /// Evaluates a command line.
    init(_ invocation: ToolInvocation, _ environment: Environment) throws(ToolError) {
        let raw = invocation.line.firstIndex(of: "watch").map { invocation.line[($0 + 1)...] }
        try self.init(invocation, after: raw ?? invocation.line[...], environment)
    }

    /// Evaluates a line of the interactive mode.
    ///
    /// - Parameter words: begin with `watch`.
    init(_ words: [String], _ environment: Environment) throws(ToolError) {
        let parsed: ToolInvocation?
        do throws(ValueError) {
            parsed = try ToolPath(root: V3WatchCommand.command).parse(Array(words.dropFirst()))
        } catch {
            throw .arguments(error.description)
        }
        guard let parsed else { throw .arguments("pflag: help requested") }
        try self.init(parsed, after: words.dropFirst(), environment)
    }

    private init(
        _ invocation: ToolInvocation, after words: ArraySlice<String>, _ environment: Environment
    ) throws(ToolError) {
        let separator = words.firstIndex(of: "--")
        command = separator.map { Array(words[($0 + 1)...]) } ?? []
        if separator != nil, command.isEmpty {
            throw .arguments(
                "bad number of arguments (found separator --, but no commands)")
        }
        let given = Array(invocation.arguments.dropLast(command.count))
        if !environment.key.isEmpty, !given.isEmpty {
            throw .arguments("bad number of arguments (found conflicting environment key)")
        }
        let fromEnvironment = [environment.key, environment.rangeEnd].filter { !$0.isEmpty }
        keys = fromEnvironment + given
        if keys.isEmpty { throw .arguments("bad number of arguments") }
        self.invocation = invocation
    }

    func request() throws(ToolError) -> WatchCreateRequest {
        var request = WatchCreateRequest(
            key: ExactText.bytes(keys[0]), startRevision: invocation.signed("rev"),
            progressNotify: invocation.isOn("progress-notify"), prevKV: invocation.isOn("prev-kv"))
        let isPrefix = invocation.isOn("prefix")
        if keys.count == 2 {
            if isPrefix {
                throw .arguments("`range_end` and `--prefix` are mutually exclusive")
            }
            request.rangeEnd = ExactText.bytes(keys[1])
        }
        if isPrefix {
            if request.key.isEmpty { request.key = [0] }
            request.rangeEnd =
                keys[0].isEmpty ? RangeEnd.unbounded : RangeEnd.of(prefix: request.key)
        }
        return request
    }
}

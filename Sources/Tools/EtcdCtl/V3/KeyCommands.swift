//  `put`, `del` and `compaction`.

import CommandLineParser
import EtcdClient
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum PutCommand {
    static let command = ToolCommand(
        use: "put [options] <key> <value> (<value> can also be given from stdin)",
        short: "Puts the given key into the store",
        long: """

            Puts the given key into the store.

            When <value> begins with '-', <value> is interpreted as a flag.
            Insert '--' for workaround:

            $ put <key> -- <value>
            $ put -- <key> <value>

            If <value> isn't given as a command line argument and '--ignore-value' is not specified,
            this command tries to read the value from standard input.

            If <lease> isn't given as a command line argument and '--ignore-lease' is not specified,
            this command tries to read the value from standard input.

            For example,
            $ cat file | put <key>
            will store the content of the file to <key>.
            """,
        group: V3Program.keys,
        flags: [
            .text("lease", "lease ID (in hexadecimal) to attach to the key", initial: "0"),
            .boolean("prev-kv", "return the previous key-value pair before modification"),
            .boolean("ignore-value", "updates the key using its current value"),
            .boolean("ignore-lease", "updates the key using its current lease"),
        ],
        body: { invocation in
            let request = try request(invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(request)
            try context.output.show(response)
            return 0
        })

    /// Builds the request from the command line.
    ///
    /// - Parameter readsValue: whether a missing value is read from standard input.
    static func request(
        _ invocation: ToolInvocation, readsValue: Bool = true
    ) throws(ToolError) -> PutRequest {
        let usage = "put command needs 1 argument and input from stdin or 2 arguments"
        let arguments = invocation.arguments
        guard let key = arguments.first else { throw .arguments(usage) }
        let keepsValue = invocation.isOn("ignore-value")
        if keepsValue, arguments.count > 1 {
            throw .arguments("put command needs only 1 argument when 'ignore-value' is set")
        }
        var value = Bytes.empty
        if arguments.count > 1 {
            value = ExactText.bytes(arguments[1])
        } else if !keepsValue {
            value = readsValue ? Bytes(try ToolInput.all()) : .empty
            if value.isEmpty { throw .arguments(usage) }
        }
        let lease: Int64
        do throws(NumberError) {
            lease = try NumberError.signed(invocation.text("lease"), radix: 16)
        } catch {
            throw .arguments("bad lease ID (\(error)), expecting ID in Hex")
        }
        return PutRequest(
            key: ExactText.bytes(key), value: value, lease: lease,
            prevKV: invocation.isOn("prev-kv"), ignoreValue: keepsValue,
            ignoreLease: invocation.isOn("ignore-lease"))
    }
}

enum DeleteCommand {
    private static let pause = Duration.seconds(2)

    static let command = ToolCommand(
        use: "del [options] <key> [range_end]",
        short: "Removes the specified key or range of keys [key, range_end)",
        group: V3Program.keys,
        flags: [
            .boolean("prefix", "delete keys with matching prefix"),
            .boolean("prev-kv", "return deleted key-value pairs"),
            .boolean(
                "from-key",
                "delete keys that are greater than or equal to the given key using byte compare"),
            .boolean("range", "delete range of keys"),
        ],
        body: { invocation in
            let request = try await request(invocation)
            let context = try await CommandContext(invocation)
            let response = try await context.call(request)
            try context.output.show(response)
            return 0
        })

    /// Builds the request from the command line. For a range without `--range`, it first warns and
    /// waits two seconds.
    static func request(
        _ invocation: ToolInvocation
    ) async throws(ToolError) -> DeleteRangeRequest {
        let arguments = invocation.arguments.map { ExactText.bytes($0) }
        guard (1...2).contains(arguments.count) else {
            throw .arguments(
                "del command needs one argument as key and an optional argument as range_end")
        }
        let range = try KeyArguments(invocation)
        if arguments.count == 2, !invocation.isOn("range") {
            let text: OutputText = """
                Warning: Keys between \(quoted: arguments[0]) and \(quoted: arguments[1]) will be \
                deleted. Please interrupt the command within next 2 seconds to cancel. You can \
                provide `--range` flag to avoid the delay.

                """
            ToolOutput.writeError(String(decoding: text.bytes, as: UTF8.self))
            try? await Task.sleep(for: pause)
        }
        return DeleteRangeRequest(
            key: range.key, rangeEnd: range.end, prevKV: invocation.isOn("prev-kv"))
    }
}

/// A key or a range of keys, as selected by the arguments, `--prefix` and `--from-key`.
struct KeyArguments: Sendable, Equatable {
    let key: Bytes
    let end: Bytes

    /// The flags that select keys in `history`, `undo` and `export`.
    static let flags: [ToolFlag] = [
        .boolean("prefix", "Select all keys that begin with the given key"),
        .boolean("from-key", "Select the given key and all keys after it, in byte order"),
        .text(
            "range-end", "Select the keys from the given key up to, but not including, this key"),
    ]

    init(key: Bytes, end: Bytes) {
        self.key = key
        self.end = end
    }

    /// Returns whether these arguments select `other`.
    func contains(_ other: Bytes) -> Bool {
        end.isEmpty ? other == key : key <= other && (end == RangeEnd.unbounded || other < end)
    }

    /// Reads the keys for a command that has `KeyArguments.flags` and one argument. Throws if the
    /// argument is missing.
    init(requiredBy invocation: ToolInvocation) throws(ToolError) {
        let chosen = invocation.arguments.isEmpty ? nil : try KeyArguments(invocation)
        guard let chosen, !chosen.key.isEmpty else {
            throw .arguments(
                "name a key, or give --prefix and a prefix; --prefix '' selects all keys")
        }
        key = chosen.key
        guard invocation.isGiven("range-end") else {
            end = chosen.end
            return
        }
        end = ExactText.bytes(invocation.text("range-end"))
        guard chosen.end.isEmpty else {
            throw .arguments("give only one of --prefix, --from-key and --range-end")
        }
        guard key < end else {
            throw .arguments(
                "--range-end \(end.shellText) must follow the key \(key.shellText) in the order "
                    + "of bytes")
        }
    }

    /// Reads the keys as etcdctl's `get` and `del` do. The invocation must have at least one
    /// argument.
    init(_ invocation: ToolInvocation) throws(ToolError) {
        let arguments = invocation.arguments.map { ExactText.bytes($0) }
        let isPrefix = invocation.isOn("prefix")
        let isOpen = invocation.isOn("from-key")
        if isPrefix, isOpen {
            throw .arguments(
                "`--prefix` and `--from-key` cannot be set at the same time, choose one")
        }
        if arguments.count > 1, isPrefix || isOpen {
            throw .arguments(
                "too many arguments, only accept one argument when `--prefix` or `--from-key` is "
                    + "set")
        }
        guard isPrefix || isOpen else {
            key = arguments[0]
            end = arguments.count > 1 ? arguments[1] : .empty
            return
        }
        let isAll = arguments[0].isEmpty
        key = isAll ? [0] : arguments[0]
        end = isOpen || isAll ? RangeEnd.unbounded : RangeEnd.of(prefix: key)
    }
}

enum CompactionCommand {
    static let command = ToolCommand(
        use: "compaction [options] <revision>", short: "Compacts the event history in etcd",
        group: V3Program.keys,
        flags: [
            .boolean(
                "physical",
                "'true' to wait for compaction to physically remove all old revisions")
        ],
        body: { invocation in
            guard invocation.arguments.count == 1 else {
                throw ToolError.arguments("compaction command needs 1 argument")
            }
            let revision: Int64
            do throws(NumberError) {
                revision = try NumberError.signed(invocation.arguments[0])
            } catch {
                throw ToolError(error.description)
            }
            let context = try await CommandContext(invocation)
            try await context.call(
                CompactionRequest(revision: revision, physical: invocation.isOn("physical")))
            ToolOutput.write("compacted revision \(revision)\n")
            return 0
        })
}

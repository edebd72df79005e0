//  `make-mirror`: copies keys to another cluster, and then every change of them.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

enum MirrorCommand {
    private static let pageLimit: Int64 = 1_000
    /// The puts that the first copy has in flight. A long value counts as several of them.
    private static let (putsMax, bytesPerPut) = (128, 32 << 10)
    private static let reportInterval = Duration.seconds(30)

    static let command = ToolCommand(
        use: "make-mirror [options] <destination>",
        short: "Makes a mirror at the destination etcd cluster", group: V3Program.utilities,
        flags: [
            .text("prefix", "Key-value prefix to mirror"),
            .signed("rev", "Specify the kv revision to start to mirror"),
            .unsigned(
                "max-txn-ops",
                "Maximum number of operations permitted in a transaction during syncing updates.",
                initial: 128),
            .text(
                "dest-prefix",
                "destination prefix to mirror a prefix to a different prefix in the destination "
                    + "cluster"),
            .boolean(
                "no-dest-prefix", "mirror key-values to the root of the destination cluster"),
            .text(
                "dest-cert",
                "Identify secure client using this TLS certificate file for the destination "
                    + "cluster"),
            .text("dest-key", "Identify secure client using this TLS key file"),
            .text(
                "dest-cacert",
                "Verify certificates of TLS enabled secure servers using this CA bundle"),
            .boolean(
                "dest-insecure-transport", "Disable transport security for client connections",
                initial: true),
            .text(
                "dest-user",
                "Destination username[:password] for authentication (prompt if password is not "
                    + "supplied)"),
            .text(
                "dest-password",
                "Destination password for authentication (if this option is used, --user option "
                    + "shouldn't include password)"),
        ],
        body: { invocation in
            guard invocation.arguments.count == 1 else {
                throw ToolError.arguments("make-mirror takes one destination argument")
            }
            let settings = try await CommandSettings(invocation)
            let destination = try await settings.connect(try destination(settings))
            let mirror = Mirror(
                source: try await settings.connect(), destination: destination,
                names: try Names(invocation), operationsMax: Int(invocation.unsigned("max-txn-ops"))
            )
            Task {
                while true {
                    try await Task.sleep(for: reportInterval)
                    ToolOutput.write("\(mirror.copied.total)\n")
                }
            }
            do throws(GRPCStatus) {
                try await mirror.run(from: invocation.signed("rev"))
            } catch {
                throw ToolError(error)
            }
            throw ToolError("<nil>")
        })

    /// Returns the client settings for the destination: those of the source, with the endpoint,
    /// certificates and user replaced.
    private static func destination(
        _ source: CommandSettings
    ) throws(ToolError) -> ClientSettings {
        var invocation = source.invocation
        for flag in ClientFlags.all
        where ["cert", "key", "cacert", "insecure-transport", "user", "password"].contains(
            flag.name)
        {
            let value = invocation.text("dest-\(flag.name)")
            invocation.reset(flag)
            // The flag of the destination has the same type, so its value is valid.
            if !value.isEmpty { try? invocation.set(flag, value) }
        }
        return try ClientFlags.settings(invocation, endpoints: [invocation.arguments[0]])
    }

    /// Converts keys of the source to those of the destination.
    struct Names: Sendable {
        let prefix: Bytes
        let newPrefix: Bytes

        init(_ invocation: ToolInvocation) throws(ToolError) {
            prefix = ExactText.bytes(invocation.text("prefix"))
            let given = ExactText.bytes(invocation.text("dest-prefix"))
            let hasNone = invocation.isOn("no-dest-prefix")
            if hasNone, !given.isEmpty {
                throw .arguments(
                    "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, "
                        + "choose one")
            }
            newPrefix = hasNone || !given.isEmpty ? given : prefix
        }

        func converted(_ key: Bytes) -> Bytes {
            Bytes(newPrefix.array + key.dropFirst(prefix.count).array)
        }

        /// The keys with the prefix; all keys without one.
        var range: (key: Bytes, end: Bytes) {
            prefix.isEmpty ? ([0], RangeEnd.unbounded) : (prefix, RangeEnd.of(prefix: prefix))
        }
    }

    struct Mirror: Sendable {
        let source: Client
        let destination: Client
        let names: Names
        let operationsMax: Int
        let copied = Counter()

        /// Copies changes until an error occurs.
        ///
        /// - Parameter revision: the first revision to copy. If it is 0 or 1, the current keys are
        ///   copied first.
        func run(from revision: Int64) async throws(GRPCStatus) {
            let start = revision > 1 ? revision : try await copyAll() &+ 1
            let range = names.range
            let request = WatchCreateRequest(
                key: range.key, rangeEnd: range.end, startRevision: start)
            for try await response in source.watch(request) {
                if let cancellation = response.cancellation { throw cancellation }
                try await apply(response.events)
            }
        }

        /// Copies all keys as of the current revision, and returns that revision.
        private func copyAll() async throws(GRPCStatus) -> Int64 {
            let range = names.range
            var request = RangeRequest(key: range.key, rangeEnd: range.end, limit: pageLimit)
            let progress = ProgressLine("copying", unit: "keys")
            defer { progress.finish() }
            var done = 0
            while true {
                let page = try await source.call(
                    request, until: nil)
                let total = done + Int(page.count)
                if request.revision == 0 { request.revision = page.header?.revision ?? 0 }
                try await put(page.kvs) {
                    done += 1
                    progress.advance(to: done, of: total)
                }
                if let last = page.kvs.last { request.key = Bytes(last.key.array + [0]) }
                if !page.more { return request.revision }
            }
        }

        /// Writes different keys, many at a time, so that the destination shares its fsyncs. As
        /// with etcdctl, each key gets a revision of its own, but not always in the order of keys.
        private func put(_ pairs: KeyValueList, ended: () -> Void) async throws(GRPCStatus) {
            let failure = await Concurrently(weightMax: putsMax).forEach(
                pairs, weight: { 1 + $0.value.count / bytesPerPut }
            ) { pair async throws(GRPCStatus) in
                try await destination.call(
                    PutRequest(key: names.converted(pair.key), value: pair.value), until: nil)
            } ended: { _, _ in
                copied.add()
                ended()
            }
            if let failure { throw failure }
        }

        /// Writes events to the destination. The changes of one revision go into one transaction,
        /// unless they exceed `operationsMax`.
        private func apply(_ events: [Event]) async throws(GRPCStatus) {
            var operations: [RequestOp] = []
            var revision: Int64 = 0
            for event in events {
                guard let pair = event.kv else { continue }
                if pair.modRevision != revision || operations.count == operationsMax {
                    try await commit(&operations)
                    revision = pair.modRevision
                }
                let key = names.converted(pair.key)
                operations.append(
                    RequestOp(
                        request: event.type == .delete
                            ? .deleteRange(DeleteRangeRequest(key: key))
                            : .put(PutRequest(key: key, value: pair.value))))
                copied.add()
            }
            try await commit(&operations)
        }

        private func commit(_ operations: inout [RequestOp]) async throws(GRPCStatus) {
            if operations.isEmpty { return }
            try await destination.call(
                TxnRequest(success: operations), until: nil)
            operations = []
        }
    }
}

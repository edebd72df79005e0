//  `history`: lists the versions of a key, or the changes of many. etcdctl does not have it.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import NIOCore
import RuntimeCore

enum HistoryCommand {
    /// After so many repairs, the search for a mistake ends, because each needs some reads.
    private static let repairsMax = 6

    static let command = ToolCommand(
        use: "history [options] <key>",
        short: "List the past values of a key, or the changes under a prefix, oldest first.",
        example: """
              # List the past values of one key
              etcd-swift ctl history /shop/color

              # List the changes of the last hour under a prefix
              etcd-swift ctl history --prefix /shop/ --since "1h ago"
            """,
        group: V3Program.keys,
        flags: KeyArguments.flags + [
            .text("since", "List only changes since \(PastPoint.forms)")
        ], argumentsMax: 1,
        body: { try await run($0) })

    private static func run(_ invocation: ToolInvocation) async throws(ToolError) -> Int32 {
        let keys = try KeyArguments(requiredBy: invocation)
        let since = invocation.isGiven("since") ? try PastPoint("since", of: invocation) : nil
        let context = try await CommandContext(invocation)
        let isForPeople = [.simple, .table].contains(context.output.format)
        let isSummary = isForPeople && !keys.end.isEmpty
        let history: WatchResponse
        do throws(GRPCStatus) {
            let start = try await firstRevision(since: since, context)
            history = try await read(keys, from: start, keepsValues: !isSummary, context)
        } catch {
            throw ToolError(error)
        }
        var revisions: [Int64] = []
        for event in history.events where event.revision != revisions.last {
            revisions.append(event.revision)
        }
        let known = await context.times(of: revisions)
        let times = Dictionary(known.map { ($0.revision, $0) }) { first, _ in first }
        if isSummary {
            let changes = ProgressLine.during("summing up the changes") {
                ChangeSummary.all(of: history.events, times: times)
            }
            try context.output.show(changes: changes, of: history)
        } else {
            try context.output.show(history: history, times: times)
        }
        if isForPeople {
            // For a single key, suggests only the last change, because `undo` skips a key that has
            // changed since.
            if let loss = try? await largestLoss(
                in: history.events, times: times, mayNarrow: invocation.isOn("prefix"),
                context),
                isSummary || loss.revisions.upperBound == revisions.last
            {
                suggestUndo(of: loss, invocation)
            }
        }
        if history.events.isEmpty {
            let isWhole = since == nil && history.compactRevision == 0
            ToolOutput.writeError(
                keys.end.isEmpty && isWhole
                    ? "The key has no versions.\n" : "There are no changes in this period.\n")
        }
        if let hint = await context.prefixHint(for: keys, isFound: !history.events.isEmpty) {
            ToolOutput.writeError(hint)
        }
        if history.compactRevision > 0 {
            ToolOutput.writeError(
                "The history before revision \(history.compactRevision) has been compacted.\n")
        }
        return 0
    }

    /// Returns the first revision to list, or 0 for the whole history. It is also 0 if no member
    /// knows the time in `since`.
    private static func firstRevision(since: PastPoint?, _ context: CommandContext)
        async throws(GRPCStatus) -> Int64
    {
        guard let since else { return 0 }
        var before = since
        switch since {
        case .revision(let revision): return revision
        // A time that was copied from a line of the history includes that line.
        case .time(let time): before = .time(WallTime(unixNanoseconds: time.unixNanoseconds - 1))
        case .age: break
        }
        do throws(GRPCStatus) {
            return try await context.revision(at: before) + 1
        } catch {
            guard [.outOfRange, .unimplemented].contains(error.code),
                !error.message.contains("future")
            else { throw error }
            ToolOutput.writeError(
                "All changes are listed, because --since cannot be used: \(error.message).\n")
            return 0
        }
    }

    /// Reads the events of the keys from revision `start` on. If a compaction interrupts it, it
    /// retries until `--command-timeout` has passed.
    ///
    /// - Returns: the events. `compactRevision` is set if earlier events were compacted.
    private static func read(
        _ keys: KeyArguments, from start: Int64, keepsValues: Bool, _ context: CommandContext
    ) async throws(GRPCStatus) -> WatchResponse {
        let deadline = context.settings.newDeadline
        while true {
            do throws(GRPCStatus) {
                return try await readOnce(keys, from: start, keepsValues: keepsValues, context)
            } catch {
                guard error.code == .outOfRange, NIODeadline.now() < deadline else { throw error }
            }
        }
    }

    private static func readOnce(
        _ keys: KeyArguments, from wanted: Int64, keepsValues: Bool, _ context: CommandContext
    ) async throws(GRPCStatus) -> WatchResponse {
        let present = try await ProgressLine.duringRequest(context.settings.client.waiting) {
            () async throws(GRPCStatus) in
            try await context.cluster.call(
                RangeRequest(key: keys.key, rangeEnd: keys.end, limit: 1, keysOnly: true),
                until: context.settings.newDeadline)
        }
        let oldest = try await context.oldestRevision(asking: keys.key)
        var history = WatchResponse(
            header: present.header, compactRevision: oldest > max(1, wanted) ? oldest : 0)
        // A compaction keeps the events of its own revision.
        var start = max(2, oldest, wanted)
        var end = present.header?.revision ?? 0
        if keys.end.isEmpty {
            end = present.kvs.first?.modRevision ?? end
            if wanted <= oldest {
                // It also keeps the version that the key had then, however old that is.
                let first = try await context.cluster.call(
                    RangeRequest(key: keys.key, revision: oldest),
                    until: context.settings.newDeadline)
                history.events = first.kvs.filter { $0.modRevision >= wanted }.map { Event(kv: $0) }
                if !first.kvs.isEmpty { start = oldest + 1 }
            }
        }
        if end >= start {
            history.events += try await context.events(
                of: keys, in: start...end, keepsValue: { _ in keepsValues })
        }
        return history
    }

    /// Returns the most likely mistake among the events that an undo can revert.
    private static func largestLoss(
        in events: [Event], times: [Int64: RevisionTime], mayNarrow: Bool,
        _ context: CommandContext
    ) async throws(GRPCStatus) -> Loss? {
        guard let key = events.first?.kv?.key else { return nil }
        let oldest = try await context.oldestRevision(asking: key)
        let undoable = events.filter { $0.revision > oldest }
        guard let start = undoable.first?.revision else { return nil }
        // The events do not show the lease of a key that was written before them.
        var seen: Set<Bytes> = []
        let older = undoable.compactMap { event -> Bytes? in
            guard let key = event.kv?.key, seen.insert(key).inserted else { return nil }
            return ChangeSummary.Kind(event) == .created ? nil : key
        }
        var leased: Set<Bytes> = []
        // If this fails, a needless suggestion is better than a missing one.
        _ = try? await context.read(older, at: start - 1) { pair in
            // The copy lets the response with its values be freed.
            if pair.lease != 0 { leased.insert(Bytes(pair.key.array)) }
        }
        var repairs: [ClosedRange<Int64>] = []
        while repairs.count < repairsMax {
            let loss = ProgressLine.during("looking for mistakes") {
                Loss.largest(
                    in: undoable, leased: leased, times: times, mayNarrow: mayNarrow,
                    except: repairs)
            }
            guard let loss,
                try await context.isRepair(loss, among: undoable, oldest: oldest)
            else { return loss }
            // A large undo has many bursts, so the search then skips to the later changes.
            repairs.append(repairs.count < 2 ? loss.revisions : 0...loss.revisions.upperBound)
        }
        return nil
    }

    /// Prints an `undo` command for the revisions that are most likely a mistake.
    private static func suggestUndo(of loss: Loss, _ invocation: ToolInvocation) {
        var flags = ["prefix", "from-key"].filter(invocation.isOn).map { " --\($0)" }.joined()
        if invocation.isGiven("range-end") {
            flags += " --range-end \(ExactText.bytes(invocation.text("range-end")).shellText)"
        }
        let key = loss.prefix ?? ExactText.bytes(invocation.arguments[0])
        let command = Reversal.command(loss.revisions, key: key, flags: flags, invocation)
        if loss.isOneOfSeveral {
            ToolOutput.writeError(
                "Other revisions have also deleted or changed keys; undo each mistake separately.\n"
            )
        }
        ToolOutput.writeError(
            "To take back \(Reversal.name(of: loss.revisions)) "
                + "(\(Bytes(loss.text.bytes).text)), for example:\n  \(command)\n")
    }
}

//  Reads and writes the keys for `undo` and `import`.

import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// The result of writing one key.
enum UndoOutcome: Sendable, Equatable {
    /// The key has the wanted state.
    case restored
    /// The key has changed since it was read.
    case conflict
    /// The user may not write the key.
    case denied
    /// The cluster cannot make this change. The remaining changes are still tried.
    case impossible(reason: String)
}

/// Read and write access to a set of keys in a cluster, through the v3 or the v2 API.
protocol UndoKeys: Sendable {
    /// A v3 connection for queries about the cluster; `nil` if the user of v2 keys cannot
    /// authenticate with the v3 API.
    var v3: CommandContext? { get }

    var settings: CommandSettings { get }

    /// Returns the ID of the cluster, in hexadecimal.
    func clusterID() async throws(ToolError) -> String

    /// Returns the current keys. `old` names keys that must be read even if a listing does not show
    /// them. If it describes only some keys, others may be left out.
    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet

    /// Returns which of the changes the cluster would refuse. Changes no key.
    func forecast(of changes: [UndoChange], present: KeySet) async throws(ToolError) -> Forecast

    /// Makes each change unless its key has changed since it was read.
    ///
    /// - Parameter ended: called with the outcome of each change.
    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
}

/// Access to a range of v3 keys. It writes them in transactions that check for concurrent changes.
final class V3UndoKeys: UndoKeys {
    /// The most keys of a page, and the size that it has if its keys resemble the last ones.
    private static let pageMax = (keys: 1_000, bytes: 16 << 20)
    /// The maximum size of one transaction: a third of the default limit of a request.
    static let batchBytes = 512 << 10
    /// The maximum number of keys in one transaction: the default of `--max-txn-ops`.
    static let batchCount = 128
    /// With a few transactions in flight, the client prepares one while the cluster stores another.
    private static let transactionsMax = 4
    static let tooLarge = "with the check for newer changes, it exceeds --max-request-bytes"

    let context: CommandContext
    let range: RangeRequest
    /// The revisions that the transactions have made, and the number of their changes.
    private let written = Locked<(revisions: [Int64], changes: Int)>(([], 0))

    init(_ context: CommandContext, _ keys: KeyArguments) {
        self.context = context
        range = RangeRequest(key: keys.key, rangeEnd: keys.end)
    }

    var v3: CommandContext? { context }
    var settings: CommandSettings { context.settings }

    // MARK: Reading

    func clusterID() async throws(ToolError) -> String {
        String(try await header().clusterID, radix: 16)
    }

    private func header() async throws(ToolError) -> ResponseHeader {
        do throws(GRPCStatus) {
            return try await count(range.key).header ?? ResponseHeader()
        } catch {
            throw ToolError(error)
        }
    }

    /// Returns the response with the number of keys in a range.
    func count(_ key: Bytes, _ end: Bytes = .empty) async throws(GRPCStatus) -> RangeResponse {
        try await send(RangeRequest(key: key, rangeEnd: end, countOnly: true))
    }

    /// Sends a request that may be repeated, also while a rate limit refuses it.
    func send<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    {
        try await Concurrently.one { () async throws(GRPCStatus) in
            try await self.context.cluster.call(
                request, until: self.context.settings.newDeadline, isIdempotent: true)
        }
    }

    /// Returns the keys as they were at a point in the past.
    ///
    /// - Throws: if that point is not available. The error names the oldest revision that is.
    func old(_ point: PastPoint) async throws(ToolError) -> KeySet {
        var target = "this time"
        do throws(GRPCStatus) {
            let revision = try await context.revision(at: point)
            target = "revision \(revision)"
            return try await read(at: revision)
        } catch {
            guard [.outOfRange, .unimplemented].contains(error.code) else { throw ToolError(error) }
            throw await unavailable(target, error.message)
        }
    }

    /// Returns the state that reverts these revisions.
    ///
    /// - Throws: if one of them, or the revision before them, is not available, or if they have
    ///   changed none of the keys.
    func reversal(of revisions: ClosedRange<Int64>) async throws(ToolError) -> Reversal {
        let name = Reversal.name(of: revisions)
        let newest = try await header().revision
        guard revisions.upperBound <= newest else {
            throw ToolError(
                "cannot take back \(name): the newest revision is \(newest). Nothing was changed.")
        }
        // Revision 1 is the empty store, and 0 would mean the newest one.
        let earlier = try await old(.revision(max(1, revisions.lowerBound - 1)))
        var events: [Event] = []
        do throws(GRPCStatus) {
            if earlier.revision < newest {
                events = try await context.events(
                    of: KeyArguments(key: range.key, end: range.rangeEnd),
                    in: (earlier.revision + 1)...newest, keepsValue: { _ in false })
            }
        } catch {
            throw ToolError(error)
        }
        guard let reversal = Reversal(of: revisions, old: earlier, events: events) else {
            throw ToolError(
                "none of these keys was changed by \(name). A prefix needs --prefix, and "
                    + "`history` lists the revisions. Nothing was changed.")
        }
        return reversal
    }

    private func unavailable(_ target: String, _ reason: String) async -> ToolError {
        var message = "cannot go back to \(target): \(reason). Nothing was changed."
        if let oldest = try? await context.oldestRevision(asking: range.key),
            let known = await context.times(of: [oldest]).first
        {
            message += " The oldest state that is available is \(known.text)."
            if oldest > 1, !reason.contains("future") {
                message += " For an older one, use --from-backup together with --to."
                message += " That deletes the keys created since, unless you add --keep-new."
                for path in SavedFile.undos(for: (try? await clusterID()) ?? "") {
                    message += " To finish an earlier undo, give --resume \(path)."
                }
            }
        }
        return ToolError(message)
    }

    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet {
        do throws(GRPCStatus) {
            guard let absent = old.absent else { return try await read(at: 0) }
            return try await read(Array(old.pairs.keys) + absent)
        } catch {
            throw ToolError(error)
        }
    }

    /// Reads some keys at one revision. Needs no permission for the keys between them.
    private func read(_ keys: [Bytes]) async throws(GRPCStatus) -> KeySet {
        guard let first = keys.min(), let last = keys.max() else { return KeySet() }
        // A range is read faster, unless most of its keys are not wanted.
        if keys.count > Self.batchCount, let all = try? await count(first, last + [0]),
            all.count <= 2 * keys.count
        {
            return try await read(RangeRequest(key: first, rangeEnd: last + [0]), at: 0)
        }
        var found = KeySet(revision: try await count(first).header?.revision ?? 0)
        _ = try await context.read(keys, at: found.revision) { found.pairs[$0.key] = $0 }
        return found
    }

    /// Reads all keys of the range, page by page.
    ///
    /// - Parameter revision: 0 for the newest one.
    func read(at revision: Int64) async throws(GRPCStatus) -> KeySet {
        try await read(range, at: revision)
    }

    private func read(_ range: RangeRequest, at revision: Int64) async throws(GRPCStatus) -> KeySet
    {
        var request = range
        request.limit = Int64(Self.batchCount)
        request.revision = revision
        let progress = ProgressLine("reading", unit: "keys")
        defer { progress.finish() }
        var pairs: [Bytes: KeyValue] = [:]
        var bytes = 0
        while true {
            let page = try await send(request)
            if request.revision == 0 { request.revision = page.header?.revision ?? 0 }
            progress.advance(to: pairs.count, of: pairs.count + Int(page.count))
            let size = page.kvs.reduce(1) { $0 + $1.key.count + $1.value.count }
            bytes += size
            guard pairs.count + Int(page.count) <= InputLimit.copy.keysMax(in: bytes) else {
                let error = InputLimit.copy.error("the selection of keys in the cluster")
                throw GRPCStatus(.aborted, error.message)
            }
            request.limit = Int64(
                min(Self.pageMax.keys, 1 + Self.pageMax.bytes * page.kvs.count / size))
            pairs.reserveCapacity(pairs.count + Int(page.count))
            for pair in page.kvs { pairs[pair.key] = pair }
            guard page.more, let last = page.kvs.last else {
                return KeySet(revision: request.revision, pairs: pairs)
            }
            request.key = Bytes(last.key.array + [0])
        }
    }

    // MARK: Writing

    /// Makes all changes in one transaction, or none. Returns the keys that have prevented it,
    /// because they have changed since they were read.
    func writeAtOnce(_ changes: [UndoChange]) async throws(ToolError) -> [Bytes] {
        do throws(GRPCStatus) {
            let isDone = try await Concurrently.one { () async throws(GRPCStatus) in
                try await self.write(unlessChanged: changes)
            }
            if isDone { return [] }
            let now = try await read(changes.map(\.key))
            // The response to a first attempt may have been lost.
            if changes.allSatisfy({ $0.isMet(by: now.pairs[$0.key]) }) { return [] }
            let changed = changes.filter { $0.isOutdated(by: now) }
            if changed.isEmpty {
                throw GRPCStatus(.aborted, "a key was created and deleted meanwhile")
            }
            return changed.map(\.key)
        } catch {
            throw ToolError(
                "\(error.toolText). Either all changes were made or none; repeat the command to "
                    + "see which.")
        }
    }

    /// Returns the revisions from the first write to the last; `nil` unless the writes have `count`
    /// changes, and no other revision between them has changed a key of `selection`.
    func ownRevisions(of count: Int, in selection: KeyArguments) async -> ClosedRange<Int64>? {
        let (revisions, changes) = written.withLock { $0 }
        guard changes == count, let first = revisions.min(), let last = revisions.max() else {
            return nil
        }
        if (first...last).count == revisions.count { return first...last }
        let events = try? await context.events(of: selection, in: first...last) { _ in false }
        return events?.count == count ? first...last : nil
    }

    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
    {
        var batches: [ArraySlice<UndoChange>] = []
        while case let start = batches.last?.endIndex ?? 0, start < changes.count {
            batches.append(Self.batch(at: changes[start...].prefix(Self.batchCount)))
        }
        var done: Set<Int> = []
        // Together, the transactions in flight are no larger than one may be.
        let failure = await Concurrently(weightMax: Self.batchBytes).forEach(batches) { batch in
            max(batch.reduce(0) { $0 + $1.requestBytes }, Self.batchBytes / Self.transactionsMax)
        } work: { batch async throws(GRPCStatus) in
            try await self.commit(Array(batch))
        } ended: { batch, results in
            done.insert(batch.startIndex)
            for (change, isDone) in results { ended(change, isDone ? .restored : .conflict) }
        }
        guard let failure else { return }
        guard failure.code == .permissionDenied || failure.mayMeanLowerLimits else {
            throw ToolError(failure)
        }
        let rest = batches.filter { !done.contains($0.startIndex) }.joined()
        try await writeInTurn(ArraySlice(rest), ended: ended)
    }

    /// Returns the first changes, as many as fit into a transaction.
    private static func batch(at changes: ArraySlice<UndoChange>) -> ArraySlice<UndoChange> {
        var bytes = 0
        let count = changes.prefix {
            bytes += $0.requestBytes
            return bytes <= batchBytes
        }.count
        return changes.prefix(max(1, count))
    }

    /// Writes one transaction at a time, and divides those that the cluster refuses.
    private func writeInTurn(
        _ changes: ArraySlice<UndoChange>, ended: (UndoChange, UndoOutcome) -> Void
    ) async throws(ToolError) {
        var rest = changes
        var countMax = Self.batchCount
        var count = countMax
        while !rest.isEmpty {
            let batch = Array(Self.batch(at: rest.prefix(count)))
            do throws(GRPCStatus) {
                for (change, isDone) in try await commit(batch) {
                    ended(change, isDone ? .restored : .conflict)
                }
                rest = rest.dropFirst(batch.count)
                count = min(2 * count, countMax)
            } catch {
                count = max(1, batch.count / 2)
                if error.code == .permissionDenied {
                    if batch.count == 1 { ended(rest.removeFirst(), .denied) }
                } else if error.isTooLarge, batch.count == 1 {
                    ended(rest.removeFirst(), .impossible(reason: Self.tooLarge))
                } else if error.mayMeanLowerLimits, batch.count > 1 {
                    countMax = count
                } else {
                    throw ToolError(error)
                }
            }
        }
    }

    /// Writes the changes in one transaction, leaving out those whose keys have changed. Returns
    /// for each change whether its key now has the wanted state.
    private func commit(_ batch: [UndoChange]) async throws(GRPCStatus) -> [(UndoChange, Bool)] {
        if batch.count == 1 { return [(batch[0], try await commit(alone: batch[0]))] }
        var results: [(UndoChange, Bool)] = []
        var open = batch
        // Conflicts are rare, so only a second attempt asks for the keys that have changed.
        if try await write(unlessChanged: batch) { return batch.map { ($0, true) } }
        while !open.isEmpty {
            // A retry is safe: the comparisons then fail, and the keys already have the wanted
            // state.
            var request = Self.transaction(open)
            request.failure = open.map { RequestOp(request: .range(RangeRequest(key: $0.key))) }
            let response = try await context.cluster.call(
                request, until: context.settings.newDeadline, isIdempotent: true)
            if response.succeeded { return results + open.map { ($0, true) } }
            var unchanged: [UndoChange] = []
            for (change, each) in zip(open, response.responses) {
                guard case .range(let found)? = each.response else { continue }
                let pair = found.kvs.first
                if (pair?.modRevision ?? 0) == change.expectedRevision {
                    unchanged.append(change)
                } else {
                    results.append((change, change.isMet(by: pair)))
                }
            }
            guard unchanged.count < open.count, results.count + unchanged.count == batch.count
            else { throw GRPCStatus(.internal, "a transaction has failed without a changed key") }
            open = unchanged
        }
        return results
    }

    /// Writes a single change, and returns whether the key has the wanted state. After a conflict
    /// it reads the key in a second request, so that a value near the size limit still fits into
    /// the transaction.
    private func commit(alone change: UndoChange) async throws(GRPCStatus) -> Bool {
        if try await write(unlessChanged: [change]) { return true }
        let found = try await context.cluster.call(
            RangeRequest(key: change.key), until: context.settings.newDeadline)
        return change.isMet(by: found.kvs.first)
    }

    /// Writes all changes or none, and returns whether it has written them.
    private func write(unlessChanged changes: [UndoChange]) async throws(GRPCStatus) -> Bool {
        let response = try await context.cluster.call(
            Self.transaction(changes), until: context.settings.newDeadline, isIdempotent: true)
        if response.succeeded, let revision = response.header?.revision {
            written.withLock {
                $0.revisions.append(revision)
                $0.changes += changes.count
            }
        }
        return response.succeeded
    }

    static func transaction(_ changes: [UndoChange]) -> TxnRequest {
        var request = TxnRequest()
        for change in changes {
            let key = change.key
            request.compare.append(
                Compare(target: .mod, key: key, targetUnion: .modRevision(change.expectedRevision)))
            if let value = change.value {
                request.success.append(RequestOp(request: .put(PutRequest(key: key, value: value))))
            } else {
                request.success.append(
                    RequestOp(request: .deleteRange(DeleteRangeRequest(key: key))))
            }
        }
        return request
    }
}

extension UndoChange {
    /// The size in a transaction that compares the key, and writes or reads it.
    var requestBytes: Int { 3 * key.count + (value?.count ?? 0) }
}

extension GRPCStatus {
    var isTooLarge: Bool {
        message.hasSuffix("request is too large") || message.contains("larger than max")
    }

    /// Whether the cluster may have lower limits for a transaction than the default ones.
    var mayMeanLowerLimits: Bool {
        isTooLarge || isLostResponse || code == .invalidArgument
    }
}

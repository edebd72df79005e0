//  Reads and writes the keys for `undo` and `import`.

import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdNet
import EtcdProto
import RuntimeCore

enum UndoOutcome: Sendable, Equatable {
    /// The key has the wanted state.
    case restored
    /// The key has changed since it was read.
    case conflict
    /// The user may not write the key.
    case denied
    /// The cluster cannot make this change, but may make the others.
    case impossible(reason: String)
}

/// Some keys of a cluster.
protocol UndoKeys: Sendable {
    /// For questions about the cluster; `nil` if the user of v2 keys cannot log in to the v3 API.
    var v3: CommandContext? { get }

    /// Returns the id of the cluster, in hexadecimal.
    func clusterID() async throws(ToolError) -> String

    /// Returns the present keys.
    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet

    /// Makes each change unless its key has changed since it was read.
    ///
    /// - Parameter ended: called for each change.
    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
}

struct V3UndoKeys: UndoKeys {
    private static let pageLimit: Int64 = 1_000
    /// A third of the default limit of a request.
    private static let batchBytes = 512 << 10

    let context: CommandContext
    let range: RangeRequest

    init(_ context: CommandContext, _ keys: KeyArguments) {
        self.context = context
        range = RangeRequest(key: keys.key, rangeEnd: keys.end)
    }

    var v3: CommandContext? { context }

    // MARK: Reading

    func clusterID() async throws(ToolError) -> String {
        String(try await header().clusterID, radix: 16)
    }

    private func header() async throws(ToolError) -> ResponseHeader {
        do throws(GRPCStatus) {
            let response = try await context.cluster.call(
                RangeRequest(key: range.key, countOnly: true), until: context.settings.newDeadline)
            return response.header ?? ResponseHeader()
        } catch {
            throw ToolError(error)
        }
    }

    /// Returns the keys as of a point in the past.
    ///
    /// - Throws: with the oldest revision that is available, if that point is not.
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

    /// Reads what takes back these revisions.
    ///
    /// - Throws: unless all of them and the one before are available, and they have changed a key.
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
                    in: (earlier.revision + 1)...newest, keepsValues: false)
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
                message += " For an older one, use --from-backup."
                for path in KeyFile.saved(for: (try? await clusterID()) ?? "") {
                    message += " To finish an earlier undo, give --resume \(path)."
                }
            }
        }
        return ToolError(message)
    }

    func present(comparedWith old: KeySet) async throws(ToolError) -> KeySet {
        do throws(GRPCStatus) { return try await read(at: 0) } catch { throw ToolError(error) }
    }

    /// - Parameter revision: 0 for the newest one.
    func read(at revision: Int64)
        async throws(GRPCStatus) -> KeySet
    {
        var request = range
        request.limit = Self.pageLimit
        request.revision = revision
        let progress = ProgressLine("reading", unit: "keys")
        defer { progress.finish() }
        var pairs: [Bytes: KeyValue] = [:]
        while true {
            let page = try await context.cluster.call(request, until: context.settings.newDeadline)
            if request.revision == 0 { request.revision = page.header?.revision ?? 0 }
            progress.advance(to: pairs.count, of: pairs.count + Int(page.count))
            for pair in page.kvs { pairs[pair.key] = pair }
            guard page.more, let last = page.kvs.last else {
                return KeySet(revision: request.revision, pairs: pairs)
            }
            request.key = Bytes(last.key.array + [0])
        }
    }

    // MARK: Writing

    func write(_ changes: [UndoChange], ended: (UndoChange, UndoOutcome) -> Void)
        async throws(ToolError)
    {
        var rest = changes[...]
        // The default of `--max-txn-ops`.
        var countMax = 128
        var count = countMax
        while !rest.isEmpty {
            var batch: [UndoChange] = []
            var bytes = 0
            for change in rest.prefix(count) {
                bytes += 3 * change.key.count + (change.value?.count ?? 0)
                if bytes > Self.batchBytes, !batch.isEmpty { break }
                batch.append(change)
            }
            do throws(GRPCStatus) {
                for (change, isDone) in try await commit(batch) {
                    ended(change, isDone ? .restored : .conflict)
                }
                rest = rest.dropFirst(batch.count)
                count = min(2 * count, countMax)
            } catch {
                count = max(1, batch.count / 2)
                let isTooLarge =
                    error.message.hasSuffix("request is too large")
                    || error.message.contains("larger than max")
                if error.code == .permissionDenied {
                    if batch.count == 1 { ended(rest.removeFirst(), .denied) }
                } else if isTooLarge, batch.count == 1 {
                    let reason = "with the check for newer changes, it exceeds --max-request-bytes"
                    ended(rest.removeFirst(), .impossible(reason: reason))
                } else if isTooLarge || error.code == .invalidArgument, batch.count > 1 {
                    // The cluster has lower limits than the default ones.
                    countMax = count
                } else {
                    throw ToolError(error)
                }
            }
        }
    }

    /// Writes the changes in one transaction, without those whose keys have changed.
    private func commit(_ batch: [UndoChange]) async throws(GRPCStatus) -> [(UndoChange, Bool)] {
        if batch.count == 1 { return [(batch[0], try await commit(alone: batch[0]))] }
        var results: [(UndoChange, Bool)] = []
        var open = batch
        while !open.isEmpty {
            // If it is executed twice, the comparisons fail, and the keys have the wanted state.
            let response = try await context.cluster.call(
                Self.transaction(open), until: context.settings.newDeadline, isIdempotent: true)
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

    /// Reads the key by a second request, which leaves more room for a value near the size limit.
    private func commit(alone change: UndoChange) async throws(GRPCStatus) -> Bool {
        var request = Self.transaction([change])
        request.failure = []
        let deadline = context.settings.newDeadline
        let response = try await context.cluster.call(request, until: deadline, isIdempotent: true)
        if response.succeeded { return true }
        let found = try await context.cluster.call(RangeRequest(key: change.key), until: deadline)
        return change.isMet(by: found.kvs.first)
    }

    private static func transaction(_ changes: [UndoChange]) -> TxnRequest {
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
            request.failure.append(RequestOp(request: .range(RangeRequest(key: key))))
        }
        return request
    }
}

//  Finds out, without changing a key, which writes a cluster would refuse.

import CommandLineParser
import EtcdClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// What a cluster would do with some changes.
struct Forecast {
    static let denied = "permission denied"

    /// The first changes that it would refuse.
    var obstacles: [Obstacle] = []
    /// Whether it would accept all changes in one transaction.
    var isAtomic = false

    var isFull: Bool { obstacles.count >= Obstacle.countMax }

    mutating func add(_ change: UndoChange, _ reason: String) {
        if isFull || obstacles.contains(where: { $0.name == change.key }) { return }
        obstacles.append(Obstacle(name: change.key, reason: reason))
    }

    /// Returns an error that lists the obstacles; `nil` if there are none.
    func error(ending: String) -> ToolError? {
        if obstacles.isEmpty { return nil }
        return ToolError(
            "these keys cannot be written", obstacles,
            ending: (isFull ? "There may be more. " : "") + ending)
    }
}

extension Forecast {
    /// Asks the cluster, and shows that as progress.
    init(of changes: [UndoChange], in keys: any UndoKeys, present: KeySet) async throws(ToolError) {
        self = try await ProgressLine.duringRequest("checking permissions and sizes") {
            () async throws(ToolError) in try await keys.forecast(of: changes, present: present)
        }
    }
}

// MARK: v3

extension V3UndoKeys {
    /// A member checks the permissions and the size of a whole transaction, also of the branch
    /// that it does not execute. So this sends transactions whose condition is never true.
    func forecast(of changes: [UndoChange], present: KeySet) async throws(ToolError) -> Forecast {
        var forecast = Forecast()
        if changes.reduce(0, { $0 + $1.length }) <= context.settings.requestBytesMax {
            forecast.isAtomic = try await refusal(of: Self.rehearsal(of: changes)) == nil
            if forecast.isAtomic { return forecast }
        }
        var open: [ArraySlice<UndoChange>] = [changes.sorted(byKey: { $0.key })[...]]
        while !forecast.isFull, let part = open.popLast(), let first = part.first,
            let last = part.last
        {
            // Most users have a permission for the whole range of the keys.
            let deletions =
                part.count > Self.batchCount
                ? [DeleteRangeRequest(key: first.key, rangeEnd: last.key + [0])]
                : part.map { DeleteRangeRequest(key: $0.key) }
            guard let status = try await refusal(of: Self.never(deletions)) else { continue }
            if part.count > 1 {
                open += [part.dropFirst(part.count / 2), part.prefix(part.count / 2)]
            } else {
                forecast.add(first, try Self.reason(status))
            }
        }
        for change in changes.sorted(byKey: { Int64(-$0.requestBytes) }) where !forecast.isFull {
            guard let status = try await refusal(of: Self.rehearsal(of: [change])) else { break }
            forecast.add(change, try Self.reason(status))
        }
        return forecast
    }

    private static func reason(_ status: GRPCStatus) throws(ToolError) -> String {
        if status.code == .permissionDenied { return Forecast.denied }
        guard status.isTooLarge else { throw ToolError(status) }
        return tooLarge
    }

    /// Returns the error of a transaction that is forbidden or exceeds a limit; `nil` if the
    /// cluster accepts it.
    private func refusal(of request: TxnRequest) async throws(ToolError) -> GRPCStatus? {
        do throws(GRPCStatus) {
            _ = try await send(request)
            return nil
        } catch {
            if error.code == .permissionDenied || error.mayMeanLowerLimits { return error }
            throw ToolError(error)
        }
    }

    /// Returns a transaction that needs the permissions for these deletions, and makes none.
    private static func never(_ deletions: [DeleteRangeRequest]) -> TxnRequest {
        TxnRequest(
            compare: [Compare(target: .mod, key: deletions[0].key, targetUnion: .modRevision(-1))],
            success: deletions.map { RequestOp(request: .deleteRange($0)) })
    }

    /// Returns a transaction without effect that has the keys and the size of the real one. It has
    /// no puts, which could raise the alarm NOSPACE, and would bring the values into the log.
    private static func rehearsal(of changes: [UndoChange]) -> TxnRequest {
        var request = never(changes.map { DeleteRangeRequest(key: $0.key) })
        let missing = transaction(changes).encodedSize - request.encodedSize - changes[0].key.count
        if missing > 0 {
            let padding = Bytes([UInt8](repeating: 0, count: missing))
            request.compare.append(
                Compare(target: .value, key: changes[0].key, targetUnion: .value(padding)))
        }
        return request
    }
}

// MARK: v2

extension V2UndoKeys {
    /// A shorter key or value exceeds no limit.
    private static let shortBytes = 256

    /// Sends writes whose condition is never true. The v2 API has no transactions.
    func forecast(of changes: [UndoChange], present: KeySet) async throws(ToolError) -> Forecast {
        var forecast = Forecast()
        let deleted = Set(changes.filter { $0.value == nil }.map(\.key))
        func exists(_ key: Bytes) -> Bool { present.pairs[key] != nil && !deleted.contains(key) }
        let puts = changes.filter { $0.value != nil }
        let files = KeyPath.parents(of: puts.map(\.key)).filter(exists)
        let changed = Set(changes.map(\.key))
        let staying = present.pairs.values.filter { !changed.contains($0.key) }
        let expiring = present.v2.expiringParents.union(
            staying.filter { $0.lease != 0 && $0.key.namesV2Directory }
                .map { $0.key.prefix($0.key.count - 1) })
        for change in puts where !forecast.isFull {
            if let reason = obstacle(toBytesOf: change) { forecast.add(change, reason) }
            if exists(change.key + [KeyPath.slash]) {
                forecast.add(change, "a directory has its name")
            }
            if files.isEmpty, expiring.isEmpty { continue }
            for parent in KeyPath.parents(of: [change.key]) {
                if files.contains(parent) { forecast.add(change, Self.notADirectoryText(parent)) }
                if expiring.contains(parent) {
                    forecast.add(change, "it would expire with the directory \(parent.shellText)")
                }
            }
        }
        if deleted.contains(where: \.namesV2Directory) {
            let occupied = KeyPath.parents(of: staying.map(\.key))
            for change in changes where change.value == nil && change.key.namesV2Directory {
                guard occupied.contains(change.key.prefix(change.key.count - 1)) else { continue }
                forecast.add(change, "it has a key that is not deleted, such as one with a TTL")
            }
        }
        var open: [(directory: Bytes, changes: [UndoChange])] = [
            (KeyPath.commonDirectory(of: changes.map(\.key)), changes)
        ]
        while !forecast.isFull, let (directory, part) = open.popLast() {
            let isSingle = part.count == 1
            let key = isSingle ? part[0].key : directory
            guard let reason = try await refusal(of: key, isRecursive: !isSingle, deleted) else {
                continue
            }
            if isSingle || reason != Forecast.denied {
                for change in part { forecast.add(change, reason) }
                continue
            }
            open += Dictionary(grouping: part) { change -> Bytes in
                let end = change.key.firstIndex(of: KeyPath.slash, from: directory.count)
                return change.key.prefix(end.map { $0 + 1 } ?? change.key.count)
            }.sorted { $0.key > $1.key }.map { ($0, $1) }
        }
        for size: (UndoChange) -> Int in [\.length, \.key.count] {
            for change in puts.filter({ size($0) > Self.shortBytes }).sorted(by: {
                size($0) > size($1)
            }) {
                guard !forecast.isFull,
                    let reason = try await refusal(
                        of: change.key, valueBytes: change.length - change.key.count, deleted)
                else { break }
                forecast.add(change, reason)
            }
        }
        return forecast
    }
}

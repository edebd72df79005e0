//  Checks whether a transaction would write a key twice (Protocol/grpc-v3.md 6.5).

import EtcdProto
import RuntimeCore

/// The keys that a list of operations puts and deletes. Takes time in proportion to the number of
/// operations, however they are nested.
struct DuplicateKeyCheck {
    private var puts: Set<Bytes> = []
    private var deletes = DeletedKeys()

    /// Whether there are enough writes for two of them to concern the same key.
    static func mayHaveDuplicates(_ operations: [RequestOp]) -> Bool {
        var writes = 0
        for operation in operations {
            switch operation.request {
            case .put, .deleteRange: writes += 1
            // Its branches have to be checked as well.
            case .txn: return true
            case .range, nil: break
            }
        }
        return writes > 1
    }

    /// Returns the keys that the operations put and delete. Returns `nil` if a key would be put
    /// twice, or put and deleted, by operations that can both be executed.
    static func collect(_ operations: [RequestOp]) -> DuplicateKeyCheck? {
        var uses = DuplicateKeyCheck()
        uses.deletes = DeletedKeys(
            operations.lazy.compactMap { operation in
                guard case .deleteRange(let request)? = operation.request else { return nil }
                return (request.key, request.rangeEnd)
            })
        for operation in operations {
            guard case .txn(let request)? = operation.request else { continue }
            guard uses.addNested(request) else { return nil }
        }
        for operation in operations {
            guard case .put(let request)? = operation.request else { continue }
            guard !uses.deletes.contains(request.key), uses.puts.insert(request.key).inserted
            else { return nil }
        }
        return uses
    }

    /// Adds the keys of a nested transaction, and returns false if they conflict with those so far.
    /// Only one of its branches is executed, so both branches may write the same key.
    private mutating func addNested(_ request: TxnRequest) -> Bool {
        guard let success = DuplicateKeyCheck.collect(request.success),
            let failure = DuplicateKeyCheck.collect(request.failure)
        else { return false }
        for branch in [success, failure] {
            for key in branch.puts where puts.contains(key) || deletes.contains(key) {
                return false
            }
        }
        for branch in [success, failure] { add(branch) }
        return true
    }

    private mutating func add(_ branch: DuplicateKeyCheck) {
        var larger = puts
        var smaller = branch.puts
        puts = []
        if larger.count < smaller.count { swap(&larger, &smaller) }
        larger.formUnion(smaller)
        puts = larger
        deletes.formUnion(branch.deletes)
    }
}

/// Deleted single keys and deleted ranges.
private struct DeletedKeys {
    private typealias Range = (key: Bytes, end: Bytes)

    private var single: Set<Bytes> = []
    /// The deleted ranges, in ascending order and disjoint.
    private var ranges: [Range] = []

    init() {}

    /// - Parameter deletions: keys and range ends; the end is empty for a single key.
    init(_ deletions: some Sequence<(Bytes, Bytes)>) {
        var found: [Range] = []
        for (key, end) in deletions {
            if end.isEmpty {
                single.insert(key)
            } else if key < end {
                // Like etcd, does not treat an end of one zero byte as unbounded here.
                found.append((key, end))
            }
        }
        ranges = Self.joined(found.sorted { $0.key < $1.key })
    }

    func contains(_ key: Bytes) -> Bool {
        if single.contains(key) { return true }
        // The last range that begins at or before the key.
        var low = 0
        var high = ranges.count
        while low < high {
            let middle = (low + high) / 2
            if ranges[middle].key <= key { low = middle + 1 } else { high = middle }
        }
        return low > 0 && key < ranges[low - 1].end
    }

    mutating func formUnion(_ other: DeletedKeys) {
        single.formUnion(other.single)
        if other.ranges.isEmpty { return }
        var merged: [Range] = []
        merged.reserveCapacity(ranges.count + other.ranges.count)
        var rest = other.ranges[...]
        for range in ranges {
            while let next = rest.first, next.key < range.key {
                merged.append(next)
                rest.removeFirst()
            }
            merged.append(range)
        }
        ranges = Self.joined(merged + rest)
    }

    /// Merges ranges that overlap or are adjacent. `sorted` must be in the order of keys.
    private static func joined(_ sorted: [Range]) -> [Range] {
        var result: [Range] = []
        for range in sorted {
            if let last = result.last, range.key <= last.end {
                if last.end < range.end { result[result.count - 1].end = range.end }
            } else {
                result.append(range)
            }
        }
        return result
    }
}

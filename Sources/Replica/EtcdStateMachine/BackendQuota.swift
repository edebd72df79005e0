//  The size limit of the database's content. etcd limits the size of the file, which contains free
//  pages as well (Protocol/operations.md 5.3).

package import EtcdProto
import RuntimeCore

/// The size limit of the database's content, and the cost of requests. A value; the caller provides
/// the number of bytes in use.
package struct BackendQuota: Sendable, Hashable {
    /// etcd's default, also used for a setting of 0.
    package static let defaultBytes: Int64 = 2 << 30
    private static let leaseBytes = 64
    private static let recordOverheadBytes = 256

    /// The limit as clients see it: negative for none.
    package let setting: Int64
    /// The limit in bytes; `nil` means no limit.
    package var bytes: Int64? { setting < 0 ? nil : setting }

    /// Creates a quota.
    ///
    /// - Parameter setting: `--quota-backend-bytes`: 0 for the default, negative for no limit.
    package init(setting: Int64) {
        self.setting = setting == 0 ? BackendQuota.defaultBytes : setting
    }

    /// Whether there is room for a request of this cost.
    package func admits(cost: Int, inUse: Int) -> Bool {
        guard let bytes else { return true }
        return Int64(inUse) + Int64(cost) < bytes
    }

    /// Returns whether the NOSPACE alarm may be disarmed. That needs a free margin of a tenth of
    /// the quota or two requests of the default size limit, whichever is larger, but at most half
    /// of the quota. Without a margin, the next request could raise the alarm again.
    package func hasRoom(inUse: Int) -> Bool {
        guard let bytes else { return true }
        let margin = min(bytes / 2, max(bytes / 10, 2 * Int64(Limits.requestBytesMax)))
        return Int64(inUse) < bytes - margin
    }

    /// Returns whether automatic compaction in mode `quota` must free space, which is when half of
    /// the quota is in use. A peer that runs etcd, whose file does not shrink, is then still below
    /// the quota.
    package func needsCompaction(inUse: Int) -> Bool {
        guard let bytes else { return false }
        return Int64(inUse) > bytes / 2
    }

    /// The bytes that a put counts against the quota.
    package static func cost(_ request: PutRequest) -> Int {
        recordOverheadBytes + request.key.count + request.value.count
    }

    /// Returns the bytes that a transaction counts against the quota: the puts of its larger
    /// branch, including those of nested transactions.
    package static func cost(_ request: TxnRequest) -> Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(0) { sum, operation in
                switch operation.request {
                case .put(let put): sum + cost(put)
                case .txn(let inner): sum + cost(inner)
                case .range, .deleteRange, nil: sum
                }
            }
        }
        return max(sum(request.success), sum(request.failure))
    }

    /// Returns whether a transaction has a put that is not nested. Before 3.5.33, 3.6.14 and 3.7.1,
    /// etcd counted only these puts.
    static func hasOuterPut(_ request: TxnRequest) -> Bool {
        func isPut(_ operation: RequestOp) -> Bool {
            if case .put = operation.request { true } else { false }
        }
        return request.success.contains(where: isPut) || request.failure.contains(where: isPut)
    }

    package static let costOfLease = leaseBytes
}

//  The operations that have spans of their own, with the names and attributes of etcd 3.7
//  (Protocol/operations.md 1.8).

import EtcdProto
import EtcdRequests
import RuntimeCore

/// What the replica does for a call.
struct TracedOperation {
    let name: String
    let attributes: Span.Attributes
}

extension TracedOperation {
    /// Returns `nil` for requests whose operations etcd does not trace.
    ///
    /// - Parameter isStreamed: whether the response is a stream.
    init?(_ request: any ProtobufMessage, isStreamed: Bool) {
        switch request {
        case let range as RangeRequest: self.init(range, isStreamed: isStreamed)
        case let put as PutRequest: self.init(name: "put", attributes: [("key", .key(put.key))])
        case let delete as DeleteRangeRequest:
            self.init(
                name: "delete_range",
                attributes: [
                    ("range_begin", .key(delete.key)), ("range_end", .key(delete.rangeEnd)),
                ])
        case let txn as TxnRequest: self.init(txn)
        case let compaction as CompactionRequest:
            self.init(
                name: "compact",
                attributes: [
                    ("is_physical", .flag(compaction.physical)),
                    ("rev", .number(compaction.revision)),
                ])
        case let grant as LeaseGrantRequest:
            self.init(
                name: "lease_grant",
                attributes: [("id", .number(grant.id)), ("ttl", .number(grant.ttl))])
        case let revocation as LeaseRevokeRequest:
            self.init(name: "lease_revoke", attributes: [("id", .number(revocation.id))])
        default: return nil
        }
    }

    private init(_ range: RangeRequest, isStreamed: Bool) {
        var attributes: Span.Attributes = [
            ("range_begin", .key(range.key)), ("range_end", .key(range.rangeEnd)),
            ("rev", .number(range.revision)), ("limit", .number(range.limit)),
            ("count_only", .flag(range.countOnly)),
        ]
        if !isStreamed { attributes.append(("keys_only", .flag(range.keysOnly))) }
        self.init(name: isStreamed ? "range_streaming" : "range", attributes: attributes)
    }

    private init(_ txn: TxnRequest) {
        let operations = txn.success.compactMap(\.request)
        let keys = operations.compactMap { operation in
            switch operation {
            case .range(let range): range.key
            case .put(let put): put.key
            case .deleteRange(let delete): delete.key
            case .txn: nil
            }
        }
        let type =
            switch operations.first {
            case .range: "range"
            case .put: "put"
            case .deleteRange: "delete_range"
            case .txn: "txn"
            case nil: ""
            }
        self.init(
            name: "txn",
            attributes: [
                ("compare_first_key", .key(txn.compare.first?.key ?? .empty)),
                ("success_first_key", .key(keys.first ?? .empty)),
                ("success_first_type", .text(type)),
                (
                    "success_first_lease",
                    .number(operations.lazy.compactMap(\.put).first?.lease ?? -1)
                ),
                ("compare_len", .number(Int64(txn.compare.count))),
                ("success_len", .number(Int64(txn.success.count))),
                ("failure_len", .number(Int64(txn.failure.count))),
                ("read_only", .flag(RequestChecks.isReadOnly(txn))),
            ])
    }

    init(renewing lease: Int64) {
        self.init(name: "lease_renew", attributes: [("id", .number(lease))])
    }

    init(_ watch: WatchCreateRequest) {
        // A single zero stands for all following keys.
        let end = watch.rangeEnd == [0] ? .empty : watch.rangeEnd
        self.init(
            name: "watch",
            attributes: [
                ("key", .key(watch.key)), ("range_end", .key(end)),
                ("start_rev", .number(watch.startRevision)),
                ("progress_notify", .flag(watch.progressNotify)),
                ("prev_kv", .flag(watch.prevKV)), ("fragment", .flag(watch.fragment)),
            ])
    }
}

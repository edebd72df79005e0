//  The prefix that the proxy adds to its clients' keys (--namespace).

import EtcdClient
import EtcdProto
package import RuntimeCore

/// Converts requests and responses between the clients' keys and those of the cluster. Does nothing
/// if the prefix is empty.
package struct KeyNamespace: Sendable {
    private let prefix: Bytes

    package init(_ prefix: Bytes) { self.prefix = prefix }

    // MARK: To the cluster

    func key(_ key: Bytes) -> Bytes {
        prefix.isEmpty ? key : Bytes(prefix.array + key.array)
    }

    /// Converts the end of a range. A single zero byte, which means "all following keys", becomes
    /// the end of the namespace.
    func end(_ end: Bytes) -> Bytes {
        if end.isEmpty || prefix.isEmpty { return end }
        return end == [0] ? RangeEnd.of(prefix: prefix) : key(end)
    }

    func toCluster(_ request: RequestOp.Request) -> RequestOp.Request {
        if prefix.isEmpty { return request }
        switch request {
        case .range(var range):
            range.rangeEnd = end(range.rangeEnd)
            range.key = key(range.key)
            return .range(range)
        case .put(var put):
            put.key = key(put.key)
            return .put(put)
        case .deleteRange(var delete):
            delete.rangeEnd = end(delete.rangeEnd)
            delete.key = key(delete.key)
            return .deleteRange(delete)
        case .txn(var txn):
            for place in txn.compare.indices {
                txn.compare[place].rangeEnd = end(txn.compare[place].rangeEnd)
                txn.compare[place].key = key(txn.compare[place].key)
            }
            txn.success = txn.success.map { RequestOp(request: $0.request.map(toCluster)) }
            txn.failure = txn.failure.map { RequestOp(request: $0.request.map(toCluster)) }
            return .txn(txn)
        }
    }

    // MARK: To clients

    /// Removes the prefix; `nil` for a key of another namespace.
    func fromCluster(_ key: Bytes) -> Bytes? {
        key.prefix(prefix.count) == prefix ? key.dropFirst(prefix.count) : nil
    }

    func fromCluster(_ record: KeyValue) -> KeyValue {
        var record = record
        record.key = record.key.dropFirst(prefix.count)
        return record
    }

    func fromCluster(_ list: KeyValueList) -> KeyValueList {
        if prefix.isEmpty { return list }
        var result = KeyValueList()
        result.reserve(bytes: list.encodedBytes)
        for record in list { result.append(fromCluster(record)) }
        return result
    }

    func fromCluster(_ response: ResponseOp.Response) -> ResponseOp.Response {
        if prefix.isEmpty { return response }
        switch response {
        case .range(var range):
            range.kvs = fromCluster(range.kvs)
            return .range(range)
        case .put(var put):
            put.prevKV = put.prevKV.map(fromCluster)
            return .put(put)
        case .deleteRange(var delete):
            delete.prevKVs = fromCluster(delete.prevKVs)
            return .deleteRange(delete)
        case .txn(var txn):
            txn.responses = txn.responses.map { ResponseOp(response: $0.response.map(fromCluster)) }
            return .txn(txn)
        }
    }

    func fromCluster(_ event: Event) -> Event {
        if prefix.isEmpty { return event }
        var event = event
        event.kv = event.kv.map(fromCluster)
        event.prevKV = event.prevKV.map(fromCluster)
        return event
    }
}

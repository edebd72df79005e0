//  The keys of locks and elections, which etcd calls recipes. Each lease has one key below the name
//  of the lock or election, and the keys form a queue in the order of their creation.

import EtcdProto
import RuntimeCore

/// The key of one lease in the queue of a lock or election: `NAME/LEASE`, with the lease ID in
/// hexadecimal.
struct RecipeKey {
    /// The TTL of leases that the server grants for requests without one.
    static let leaseSeconds: Int64 = 60

    /// The name and a slash.
    let prefix: Bytes
    let key: Bytes
    let lease: Int64

    init(name: Bytes, lease: Int64) {
        prefix = RecipeKey.prefix(of: name)
        key = Bytes(prefix.array + Array(String(lease, radix: 16).utf8))
        self.lease = lease
    }

    static func prefix(of name: Bytes) -> Bytes { Bytes(name.array + [UInt8(ascii: "/")]) }

    /// The end of the range of keys with this prefix.
    static func end(of prefix: Bytes) -> Bytes {
        // The prefix ends with a slash, so incrementing its last byte cannot overflow.
        Bytes(prefix.dropLast() + [UInt8(ascii: "/") + 1])
    }

    /// Returns the request for the oldest key, which belongs to the lock's owner or the leader.
    static func oldest(under prefix: Bytes) -> RangeRequest {
        RangeRequest(
            key: prefix, rangeEnd: end(of: prefix), limit: 1, sortOrder: .ascend,
            sortTarget: .create)
    }

    /// Returns the request for the newest key that is older than `createRevision`.
    func predecessor(of createRevision: Int64) -> RangeRequest {
        RangeRequest(
            key: prefix, rangeEnd: RecipeKey.end(of: prefix), limit: 1, sortOrder: .descend,
            sortTarget: .create, maxCreateRevision: createRevision - 1)
    }

    /// Returns the transaction that creates the key, or reads it if it exists. The operations in
    /// `also` are executed in both cases.
    func acquisition(value: Bytes, also: [RequestOp] = []) -> TxnRequest {
        TxnRequest(
            compare: [RecipeKey.isCreated(key, at: 0)],
            success: [
                RequestOp(request: .put(PutRequest(key: key, value: value, lease: lease)))
            ] + also,
            failure: [RequestOp(request: .range(RangeRequest(key: key)))] + also)
    }

    static func isCreated(_ key: Bytes, at revision: Int64) -> Compare {
        Compare(
            result: .equal, target: .create, key: key, targetUnion: .createRevision(revision))
    }
}

extension Bytes {
    fileprivate func dropLast() -> [UInt8] { self[0..<count - 1].array }
}

extension TxnResponse {
    /// The first key that the range at `position` returned.
    func found(at position: Int) -> KeyValue? {
        guard responses.indices.contains(position),
            case .range(let range) = responses[position].response
        else { return nil }
        return range.kvs.first { _ in true }
    }
}

/// A place in the queue, as returned by an acquisition.
struct RecipePlace {
    let key: RecipeKey
    let createRevision: Int64
    /// The previous value, if the key existed.
    let earlierValue: Bytes?
    let header: ResponseHeader?

    /// Reads the response to an acquisition. Returns `nil` if `response` does not have that form.
    init?(_ key: RecipeKey, _ response: TxnResponse) {
        self.key = key
        header = response.header
        if response.succeeded {
            createRevision = response.header?.revision ?? 0
            earlierValue = nil
        } else {
            guard let earlier = response.found(at: 0) else { return nil }
            createRevision = earlier.createRevision
            earlierValue = earlier.value
        }
    }
}

extension RecipeSession {
    /// Waits until all older keys are deleted. Watches one key at a time, starting with the newest,
    /// so that a deletion wakes few clients.
    func waitForPredecessors(of place: RecipePlace, then: @escaping () -> Void) {
        range(place.key.predecessor(of: place.createRevision)) { response in
            guard let last = response.kvs.first(where: { _ in true }) else { return then() }
            let request = WatchCreateRequest(
                key: last.key, startRevision: response.header?.revision ?? 0)
            self.watch(request) { change in
                switch change {
                case .event(let event):
                    guard event.type == .delete else { return }
                    self.stopWatching()
                    self.waitForPredecessors(of: place, then: then)
                // The deletion may be among the compacted revisions: read again.
                case .compacted: self.waitForPredecessors(of: place, then: then)
                case .ended(let reason):
                    self.fail(reason.isEmpty ? "lost watcher waiting for delete" : reason)
                }
            }
        }
    }
}

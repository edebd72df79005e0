//  The proxy's cache of responses to serializable ranges.

import EtcdProto
import NIOCore
import RuntimeCore

/// A cache of range responses. A write through the proxy invalidates the responses that it affects.
/// Other writes become visible after `ageMax` at the latest, which etcd's proxy does not guarantee.
/// Callable from any thread.
final class RangeCache: Sendable {
    /// The maximum number of responses (etcd's value). A full cache is cleared.
    static let entriesMax = 2_048
    /// The maximum size of all responses, unless that is more than a quarter of the memory budget.
    static let bytesMax = 64 << 20

    private struct Entry {
        let response: RangeResponse
        let added: NIODeadline
    }

    private struct Content {
        /// Responses for single keys, which most writes affect, by key.
        var single: [Bytes: [RangeRequest: Entry]] = [:]
        var ranges: [RangeRequest: Entry] = [:]
        /// The number and the size of the responses. Both are upper bounds, because invalidated
        /// responses still count until the cache is cleared.
        var count = 0
        var bytes = 0
        /// The revision of the latest write through the proxy. A member that lags behind may still
        /// return older responses.
        var written: Int64 = 0
        /// When the cache was last invalidated as a whole. Responses to requests from before that
        /// time may still arrive, and are not cached.
        var cleared = NIODeadline.distantPast
    }

    private let ageMax: TimeAmount
    private let bytesMax: Int
    private let content = Locked(Content())

    init(ageMax: Duration, budget: MemoryBudget? = nil) {
        self.ageMax = TimeAmount(ageMax)
        bytesMax = min(Self.bytesMax, budget?.buffersBytes ?? .max)
    }

    /// The number of cached responses.
    var count: Int {
        content.withLock { content in
            content.ranges.count + content.single.values.reduce(0) { $0 + $1.count }
        }
    }

    func response(to request: RangeRequest, now: NIODeadline = .now()) -> RangeResponse? {
        content.withLock { content in
            let entry =
                request.rangeEnd.isEmpty
                ? content.single[request.key]?[request] : content.ranges[request]
            guard let entry, now - entry.added < ageMax else { return nil }
            return entry.response
        }
    }

    /// Caches a response, unless it is too large or outdated.
    ///
    /// - Parameter now: when the request was sent.
    func add(_ response: RangeResponse, to request: RangeRequest, now: NIODeadline = .now()) {
        let bytes = response.kvs.encodedBytes + request.key.count + request.rangeEnd.count
        guard bytes <= bytesMax / 16 else { return }
        let entry = Entry(response: response, added: now)
        content.withLock { content in
            guard response.header?.revision ?? 0 >= content.written, now >= content.cleared else {
                return
            }
            if content.count == RangeCache.entriesMax
                || content.bytes + bytes > bytesMax
            {
                content = Content(written: content.written, cleared: content.cleared)
            }
            content.count += 1
            content.bytes += bytes
            if request.rangeEnd.isEmpty {
                content.single[request.key, default: [:]][request] = entry
            } else {
                content.ranges[request] = entry
            }
        }
    }

    /// Invalidates all responses whose ranges include a key of a write.
    ///
    /// - Parameter revision: the revision of the write, if it has succeeded.
    func remove(_ keys: some Sequence<KeySpan>, revision: Int64 = 0) {
        content.withLock { content in
            content.written = max(content.written, revision)
            if content.count == 0 { return }
            for span in keys {
                if span.end.isEmpty {
                    content.single[span.key] = nil
                } else {
                    content.single = content.single.filter { !span.contains($0.key) }
                }
                let affected = content.ranges.keys.filter {
                    span.overlaps(KeySpan($0.key, $0.rangeEnd))
                }
                for request in affected { content.ranges[request] = nil }
            }
        }
    }

    /// Invalidates all responses, after a compaction or a change of permissions.
    func removeAll() { content.withLock { $0 = Content(written: $0.written, cleared: .now()) } }
}

/// The keys that a request names. Without `end` it is the single key `key`. Otherwise it is a
/// range, which includes all following keys if `end` is one zero byte.
struct KeySpan: Sendable, Hashable {
    let key: Bytes
    let end: Bytes

    init(_ key: Bytes, _ end: Bytes = .empty) {
        self.key = key
        self.end = end
    }

    func contains(_ other: Bytes) -> Bool {
        end.isEmpty ? other == key : other >= key && isBeforeEnd(other)
    }

    func overlaps(_ other: KeySpan) -> Bool {
        if end.isEmpty { return other.contains(key) }
        return other.end.isEmpty
            ? contains(other.key) : isBeforeEnd(other.key) && other.isBeforeEnd(key)
    }

    private func isBeforeEnd(_ other: Bytes) -> Bool { end == [0] || other < end }

    /// The keys that a request may change.
    static func written(by request: RequestOp.Request) -> [KeySpan] {
        switch request {
        case .range: []
        case .put(let put): [KeySpan(put.key)]
        case .deleteRange(let delete): [KeySpan(delete.key, delete.rangeEnd)]
        case .txn(let txn):
            (txn.success + txn.failure).flatMap { $0.request.map(written) ?? [] }
        }
    }
}

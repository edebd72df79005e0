//  Locks and elections, with the keys of etcd's client library.

package import EtcdNet
package import EtcdProto
import NIOCore
package import RuntimeCore

/// One participant's key in a lock or an election. All participants create keys under a common
/// prefix, and the oldest key holds the lock or leads the election. The key is attached to the
/// lease of a session, so it is deleted when its owner is lost.
package struct Lock: Sendable {
    /// The pause between two attempts to watch the lock's own key.
    private static let watchPause = TimeAmount.seconds(1)

    private let session: Session
    private let prefix: Bytes
    package let key: Bytes
    /// The revision that created the key.
    private let revision: Int64

    private var client: Client { session.client }

    /// Creates the key, which takes a place in the queue.
    ///
    /// - Parameters:
    ///   - name: of the lock or election.
    ///   - value: the proposal for an election.
    package init(_ name: Bytes, value: Bytes = .empty, in session: Session) async throws(GRPCStatus)
    {
        self.session = session
        prefix = Self.prefix(name)
        key = Bytes(prefix.array + Array(String(session.lease, radix: 16).utf8))
        // Only this session uses the key, so a retry finds the result of an earlier attempt.
        let request = TxnRequest(
            compare: [Compare(target: .create, key: key, targetUnion: .createRevision(0))],
            success: [
                RequestOp(request: .put(PutRequest(key: key, value: value, lease: session.lease)))
            ],
            failure: [RequestOp(request: .range(RangeRequest(key: key)))])
        let response = try await session.client.call(request, until: nil, isIdempotent: true)
        if case .range(let existing)? = response.responses.first?.response {
            revision = existing.kvs.first?.createRevision ?? 0
        } else {
            revision = response.header?.revision ?? 0
        }
    }

    /// Waits until all older keys have been deleted.
    ///
    /// - Parameter waitsFor: called with each older key that this function waits for.
    /// - Returns: this lock's key, read at a revision at which it holds the lock.
    /// - Throws: `Session.expired` if the key no longer exists.
    package func acquire(waitsFor: (Bytes) -> Void) async throws(GRPCStatus) -> RangeResponse {
        let lastOlder = RangeRequest(
            key: prefix, rangeEnd: RangeEnd.of(prefix: prefix), limit: 1, sortOrder: .descend,
            sortTarget: .create, maxCreateRevision: revision &- 1)
        while true {
            let older = try await client.call(lastOlder, until: nil)
            guard let ahead = older.kvs.first?.key else { return try await ownKey() }
            waitsFor(ahead)
            try await waitForDeletion(of: ahead, after: older.header)
        }
    }

    /// Runs `work` and releases the lock. If the key is deleted or its lease revoked first, `work`
    /// is cancelled, and this function throws `Session.expired` after `work` has returned.
    package func hold<Value: Sendable>(
        _ work: @escaping @Sendable () async throws(GRPCStatus) -> Value
    ) async throws(GRPCStatus) -> Value {
        let value = try await firstToFinish(work) { () throws(GRPCStatus) in
            while true {
                do throws(GRPCStatus) {
                    try await waitForDeletion(of: key, after: try await ownKey().header)
                } catch {
                    if error == Session.expired { throw error }
                    // The key cannot be watched now, but the session still ensures that it does not
                    // expire.
                    try await (NIODeadline.now() + Self.watchPause).wait()
                }
            }
        }
        try await client.call(DeleteRangeRequest(key: key), until: nil, isIdempotent: true)
        return value
    }

    private func ownKey() async throws(GRPCStatus) -> RangeResponse {
        let response = try await client.call(RangeRequest(key: key), until: nil)
        guard response.kvs.first?.createRevision == revision else { throw Session.expired }
        return response
    }

    /// Waits until `key` is deleted. Also returns if the revision to watch has been compacted, so
    /// the caller must read the key again.
    private func waitForDeletion(of key: Bytes, after header: ResponseHeader?)
        async throws(GRPCStatus)
    {
        let request = WatchCreateRequest(
            key: key, startRevision: header?.revision ?? 0, filters: [.noput])
        for try await response in client.watch(request) {
            try response.checkRejection()
            if !response.events.isEmpty { return }
        }
    }

    fileprivate static func prefix(_ name: Bytes) -> Bytes {
        Bytes(name.array + [UInt8(ascii: "/")])
    }
}

extension Client {
    /// Passes each leader of an election, and each of its proposals, to `body`, until the task is
    /// cancelled or a member rejects the client.
    package func observe(
        election name: Bytes, _ body: (RangeResponse) -> Void
    ) async throws(GRPCStatus) -> Never {
        let prefix = Lock.prefix(name)
        let end = RangeEnd.of(prefix: prefix)
        let oldest = RangeRequest(
            key: prefix, rangeEnd: end, limit: 1, sortOrder: .ascend, sortTarget: .create)
        var shown: KeyValue?
        func show(_ pair: KeyValue, _ header: ResponseHeader?) {
            if pair != shown { body(RangeResponse(header: header, kvs: [pair])) }
            shown = pair
        }
        while true {
            let current = try await call(oldest, until: nil)
            var leader = current.kvs.first?.key
            if let pair = current.kvs.first { show(pair, current.header) }
            let next = (current.header?.revision ?? 0) &+ 1
            let changes = watch(WatchCreateRequest(key: prefix, rangeEnd: end, startRevision: next))
            following: for try await change in changes {
                try change.checkRejection()
                for event in change.events {
                    // Without a leader, the first key that is created leads.
                    guard let pair = event.kv, pair.key == leader ?? pair.key else { continue }
                    if event.type == .delete { break following }
                    var header = change.header
                    if leader == nil { header?.revision = pair.modRevision }
                    leader = pair.key
                    show(pair, header)
                }
            }
        }
    }
}

extension WatchResponse {
    /// Throws if the watch has ended for another reason than a compaction.
    fileprivate func checkRejection() throws(GRPCStatus) {
        if let cancellation, compactRevision == 0 { throw cancellation }
    }

    /// Why the watch has ended, with the text of etcd's client library; `nil` if it continues.
    package var cancellation: GRPCStatus? {
        guard canceled else { return nil }
        if compactRevision == 0, !cancelReason.isEmpty {
            return GRPCStatus(.failedPrecondition, cancelReason)
        }
        let problem = compactRevision == 0 ? "is a future revision" : "has been compacted"
        return GRPCStatus(.outOfRange, "etcdserver: mvcc: required revision \(problem)")
    }
}

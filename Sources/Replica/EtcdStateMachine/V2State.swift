//  The v2 key tree, shared between the apply role, which writes it, and the event loops, which read
//  and watch it directly: passing a read to another thread would cost more than the read itself.

import EtcdMembership
package import EtcdProto
package import EtcdV2Store
package import Raft
package import RuntimeCore
import Synchronization

/// The v2 store and the reply addresses of its watchers, guarded by one lock that readers share.
package final class V2State: Sendable {
    struct Content {
        let store: V2Store
        var watchers: [V2WatchID: ReplyAddress] = [:]
        var status = V2KeysStatus()
    }

    private static let authSwitch = Bytes("/2/enabled")

    let shares: MemoryShares
    let content: ReadWriteLocked<Content>
    // Copies of values in `content`, which are read without its lock. Every request reads
    // `requiresAuth`, and the apply role must not wait for readers to learn `expiration`.
    private let requiresAuth = Atomic<Bool>(false)
    private let expiration = Atomic<Int64>(.max)
    /// Whether the store has changed since the last call of `publishChanges`.
    private let isChanged = Atomic<Bool>(false)
    private let writable = Atomic<Bool>(true)
    private let bareRequest = Atomic<UInt64>(0)
    private let keysEntry = Atomic<UInt64>(0)
    private let recordsChange = Atomic<UInt64>(0)
    private let usersChange = Atomic<UInt64>(0)
    private let loading = Locked<V2KeysStatus?>(nil)
    private let lastExpiry = Locked<WallTime?>(nil)
    private let unreadable = Atomic<Bool>(false)
    private let lowered = Atomic<Bool>(false)
    private let size = Atomic<Int>(0)
    private let memory = Atomic<Int>(0)
    private let changed = Atomic<Int>(0)
    private let deleted = Atomic<Bool>(false)

    package init(memory: MemoryShares = .unlimited) {
        shares = memory
        content = ReadWriteLocked(Content(store: V2Store(nil, memory: memory)))
    }

    /// What the store contains, and whether it accepts requests.
    package var status: V2KeysStatus { content.read { $0.status } }
    /// Whether v2 writes are accepted. Takes no lock.
    package var isWritable: Bool { writable.load(ordering: .sequentiallyConsistent) }
    package var mode: V2KeysMode { isWritable ? .writable : .suspended }
    package var isCurrent: Bool { status.isCurrent }
    package var lastChange: LogIndex { status.lastChange }

    /// What peers are told. While a start loads the copy in the database, it is the status of that
    /// copy, because a leader would otherwise choose a worse one.
    package var reportedStatus: V2KeysStatus { loading.withLock { $0 } ?? status }
    package func publish(loading saved: V2KeysStatus?) { loading.withLock { $0 = saved } }

    /// The index of the last entry with a bare v2 request (etcd's original format), which etcd 3.6
    /// and later cannot read.
    package var lastBareRequest: LogIndex {
        LogIndex(bareRequest.load(ordering: .sequentiallyConsistent))
    }
    func noteBareRequest(at index: LogIndex) {
        bareRequest.store(index.rawValue, ordering: .sequentiallyConsistent)
    }

    /// The index of the last entry with a `V2KeysEntry`, which etcd ignores.
    package var lastKeysEntry: LogIndex {
        LogIndex(keysEntry.load(ordering: .sequentiallyConsistent))
    }
    func noteKeysEntry(at index: LogIndex) {
        keysEntry.store(index.rawValue, ordering: .sequentiallyConsistent)
    }

    /// The index of the last entry that has changed the store although it is no `V2KeysEntry`, such
    /// as a change of the membership. A copy from before it cannot be brought up to date.
    package var lastOtherChange: LogIndex {
        let records = LogIndex(recordsChange.load(ordering: .sequentiallyConsistent))
        return max(records, lastBareRequest, status.index)
    }
    func noteOtherChange(at index: LogIndex) {
        recordsChange.store(index.rawValue, ordering: .sequentiallyConsistent)
    }

    /// The index of the last request for the v2 users, their roles or their switch.
    package var lastUsersChange: LogIndex {
        LogIndex(usersChange.load(ordering: .sequentiallyConsistent))
    }
    func noteChange(of path: Bytes, at index: LogIndex) {
        guard path.count > 1, path[1] == UInt8(ascii: "2") else { return }
        // The watches that check their permissions again must see the new state of the switch.
        content.write { publishValues(of: $0) }
        usersChange.store(index.rawValue, ordering: .sequentiallyConsistent)
    }

    /// Returns the time in the last entry that expires keys, unless it has been returned before.
    package func takeLastExpiry() -> WallTime? { lastExpiry.withLock { $0.take() } }
    func noteExpiry(upTo time: WallTime) { lastExpiry.withLock { $0 = time } }

    /// Whether the store contains keys or users, or the Raft log contains a `V2KeysEntry`.
    package var isInUse: Bool {
        lastKeysEntry > 0 || content.read { ClusterRecords.hasKeys($0.store) }
    }

    /// Whether bare v2 requests must not be proposed, because a member may run a release that
    /// cannot read them.
    package var rejectsBareRequests: Bool { unreadable.load(ordering: .sequentiallyConsistent) }
    package func publish(rejectsBareRequests: Bool) {
        unreadable.store(rejectsBareRequests, ordering: .sequentiallyConsistent)
    }

    /// Whether the cluster version has ever been lowered. If so, a cluster below 3.6 can have
    /// members of later releases, which fail on bare v2 requests.
    package var isOfLoweredCluster: Bool { lowered.load(ordering: .sequentiallyConsistent) }
    package func noteDowngrade() { lowered.store(true, ordering: .sequentiallyConsistent) }

    /// The approximate size of the keys when they are saved.
    package var savedBytes: Int { size.load(ordering: .sequentiallyConsistent) }
    /// About how much memory the keys take.
    var memoryBytes: Int { memory.load(ordering: .sequentiallyConsistent) }
    /// The size of the changes that `takeChanges` would return.
    var changedBytes: Int { changed.load(ordering: .sequentiallyConsistent) }
    /// Whether `V2Store.releaseDeleted` has work to do.
    package var hasDeleted: Bool { deleted.load(ordering: .sequentiallyConsistent) }

    /// Returns the changes of the store since the last call; `nil` if they are not recorded.
    func takeChanges() -> [V2Change]? {
        changed.store(0, ordering: .sequentiallyConsistent)
        return content.write { $0.store.takeChanges() }
    }

    /// Frees a part of the memory of deleted directories. Apply role only.
    package func releaseDeleted() {
        content.write { content in
            content.store.releaseDeleted()
            publishValues(of: content)
        }
    }

    /// The present state of the store.
    package var image: V2Image { content.read { $0.store.image } }

    /// Returns the store as of `index`, which must be the last applied entry.
    package func copy(at index: LogIndex, _ term: Term) -> SavedV2Keys {
        SavedV2Keys(status: status(at: index, term), image: image)
    }

    /// Returns the status to save with the store. `index` must be the last applied entry.
    func status(at index: LogIndex, _ term: Term) -> V2KeysStatus {
        var status = status
        status.index = index
        status.term = term
        status.lastBareRequest = lastBareRequest
        return status
    }

    /// The store index and `V2Store.checksum`; `nil` if the keys are outdated.
    package var digest: V2KeysEntry.Digest? {
        content.read { $0.status.isCurrent ? $0.digest : nil }
    }
    /// The same, also for outdated keys.
    package var digestOfAnyCopy: V2KeysEntry.Digest { content.read { $0.digest } }

    /// See `V2Store.meaningChecksum`; `nil` if the keys are outdated.
    var meaningChecksum: UInt32? {
        content.read { $0.status.isCurrent ? $0.store.meaningChecksum : nil }
    }

    /// Returns whether a write to `path` would create so many parent directories that its cost is
    /// out of proportion to its size.
    package func hasCostlyParents(_ path: Bytes) -> Bool {
        // A short path cannot be deep enough, so most requests take no lock here.
        path.count > 64 && content.read { $0.store.hasCostlyParents(path) }
    }

    /// Finds the node at `path` in this member's store, which may be behind the leader. It holds
    /// the lock only for that, so a long list delays no write.
    package func find(_ path: Bytes, recursive: Bool) -> Result<V2Listing, V2Error> {
        content.read { content in
            Result { () throws(V2Error) in
                try content.rejectIfOutdated()
                return try content.store.find(path, recursive: recursive)
            }
        }
    }

    /// Like `find`, but returns the response.
    package func get(_ path: Bytes, recursive: Bool, sorted: Bool, now: WallTime)
        -> Result<V2Event, V2Error>
    {
        find(path, recursive: recursive).map { $0.event(now: now) }
    }

    /// Returns whether a request sets the TTL of an existing directory, as `updatedir` does.
    package func updatesDirectory(_ request: V2Request) -> Bool {
        request.mayUpdateDirectory && isDirectory(request.path)
    }

    package func isDirectory(_ path: Bytes) -> Bool { content.read { $0.store.isDirectory(path) } }

    /// Returns whether a request that writes a value may make the keys take more memory.
    package func grows(by request: V2Request) -> Bool {
        request.method == .post
            || content.read { $0.store.grows(by: request.value, at: request.path) }
    }

    /// Whether authentication is enabled for the v2 API. Takes no lock.
    package var isAuthEnabled: Bool { requiresAuth.load(ordering: .sequentiallyConsistent) }

    /// Returns the value of a key, for internal use. The read is not counted in the statistics.
    package func peek(_ path: Bytes) -> Bytes? {
        content.read { $0.store.peek(path)?.value }
    }

    /// Updates the values that are read without the lock. Call with the lock held.
    func publishValues(of content: Content) {
        let isOn = content.store.peek(V2State.authSwitch)?.value == Bytes("true")
        requiresAuth.store(isOn, ordering: .sequentiallyConsistent)
        expiration.store(
            content.store.nextExpiration?.unixNanoseconds ?? .max, ordering: .sequentiallyConsistent
        )
        size.store(content.store.savedBytes, ordering: .sequentiallyConsistent)
        memory.store(content.store.memoryBytes, ordering: .sequentiallyConsistent)
        changed.store(content.store.changedBytes, ordering: .sequentiallyConsistent)
        deleted.store(content.store.hasDeleted, ordering: .sequentiallyConsistent)
        writable.store(content.status.isWritable, ordering: .sequentiallyConsistent)
    }

    /// Starts a watch, or returns its event from the history. Later events arrive at `address` as
    /// `Reply.v2Watch`, followed by `Reply.v2WatchEnded` if the server ends the watch.
    package func watch(
        _ path: Bytes, recursive: Bool, stream: Bool, since: UInt64, address: ReplyAddress
    ) -> Result<(start: V2WatchStart, storeIndex: UInt64), V2Error> {
        content.write { content in
            do throws(V2Error) {
                try content.rejectIfOutdated()
                let start = try content.store.watch(
                    path, recursive: recursive, stream: stream, since: since)
                if case .waiting(let id, _) = start {
                    content.watchers[id] = address
                }
                return .success((start, content.store.currentIndex))
            } catch {
                return .failure(error)
            }
        }
    }

    package func cancelWatch(_ id: V2WatchID) {
        content.write { content in
            content.store.cancelWatch(id)
            content.watchers[id] = nil
        }
    }

    package var currentIndex: UInt64 { content.read { $0.store.currentIndex } }
    package var statistics: V2Statistics { content.read { $0.store.statistics } }
    package var keyTotals: (count: Int, bytes: Int) { content.read { $0.store.keyTotals } }
    package var watcherCount: Int { content.read { $0.store.watcherCount } }

    /// The body of `/v2/stats/store`.
    package func statisticsJSON() -> [UInt8] {
        content.write { content in
            var bytes: [UInt8] = []
            content.store.writeStatisticsJSON(into: &bytes)
            return bytes
        }
    }

    /// Runs `body` under the lock: readers wait, and see all of its changes or none.
    ///
    /// Apply role only. Call `publishChanges` after a group of changes.
    package func change<Value: Sendable, Failure: Error>(
        _ body: (V2Store) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        defer { isChanged.store(true, ordering: .sequentiallyConsistent) }
        return try content.write { content throws(Failure) in try body(content.store) }
    }

    /// Runs `body` under the lock for the v2 request at `index`, and records that index as the last
    /// change. Apply role only.
    func change<Value: Sendable, Failure: Error>(
        at index: LogIndex, _ body: (V2Store) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        defer { isChanged.store(true, ordering: .sequentiallyConsistent) }
        return try content.write { content throws(Failure) in
            content.status.lastChange = index
            return try body(content.store)
        }
    }

    /// Updates the status. Apply role only.
    package func updateStatus(_ body: (inout V2KeysStatus) -> Void) {
        content.write { content in
            body(&content.status)
            publishValues(of: content)
        }
    }

    /// Updates `isAuthEnabled` and `nextExpiration`, and calls `deliver` for each watch event, if
    /// there were changes since the last call. Apply role only.
    package func publishChanges(deliver: (ReplyAddress, AddressedReply) -> Void) {
        // Without this check, v3 writes would wait for readers of the v2 store.
        guard isChanged.exchange(false, ordering: .sequentiallyConsistent) else { return }
        content.write { content in
            publishValues(of: content)
            for delivery in content.store.takeDeliveries() {
                guard let address = content.watchers[delivery.watch] else { continue }
                if delivery.isLast { content.watchers[delivery.watch] = nil }
                let reply: Reply = delivery.event.map { .v2Watch($0) } ?? .v2WatchEnded
                deliver(address, AddressedReply(token: address.token, reply: reply))
            }
        }
    }

    /// When the next node expires; in the distant future if none does. Takes no lock.
    package var nextExpiration: WallTime {
        WallTime(unixNanoseconds: expiration.load(ordering: .sequentiallyConsistent))
    }
}

extension V2State.Content {
    var digest: V2KeysEntry.Digest {
        V2KeysEntry.Digest(storeIndex: store.currentIndex, checksum: store.checksum)
    }

    func rejectIfOutdated() throws(V2Error) {
        if let error = status.readError { throw V2Error(.raftInternal, cause: error) }
    }
}

extension V2Request {
    /// Whether the request has a condition on the value or the index of its key.
    package var comparesPrevious: Bool { previousIndex > 0 || !previousValue.isEmpty }

    /// Whether the request sets the TTL of a directory, if there is one at its path.
    package var mayUpdateDirectory: Bool {
        method == .put && previousExists == true && value.isEmpty && !comparesPrevious
    }
}

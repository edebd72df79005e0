//  The lineage of a member's state: the origin and the past of its cluster, as recorded in the Raft
//  log and in the database (Admission.md).

import EtcdAuth
package import EtcdBackend
package import EtcdBackupPolicy
import EtcdLease
package import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import Raft
package import RuntimeCore

/// The identity of a cluster's origin and past, and the current backup line. It tells apart
/// clusters that have the same cluster ID, such as a cluster and its restored copy.
package struct Lineage: Sendable, Hashable {
    static let key = Bytes("history")
    /// The `LineageID.origin` of a cluster that began without data: the digest of an empty state.
    package static let emptyOrigin: UInt64 = 1
    private static let keysPerRead: Int64 = 100

    package var id = LineageID.unknown
    /// The index of the entry that has set `id.value`.
    var idIndex = LogIndex(0)
    /// The term of the last entry; 0 if it is not known.
    var term = Term(0)
    /// Whether this term still needs its mark (the hash of its first request) in `id`: all of its
    /// entries so far were seen, and none had a request.
    var awaitsMark = false
    /// The current backup line. Its index is that of the entry that has set it.
    package var branch = LineageBranch(0, index: 0)

    /// Derives a value for a lineage ID from `seed`. It is never 0, and fits into a signed 64-bit
    /// field of a request.
    package static func value(from seed: Bytes) -> UInt64 {
        seed.withUnsafeBytes { FNV1a.hash($0) } >> 1 | 1
    }

    /// Whether the cluster began without data, and has had only one backup line since.
    package var hasLineOfEmptyStart: Bool {
        id.origin == Self.emptyOrigin && branch.value == UInt32(truncatingIfNeeded: id.value)
    }

    // MARK: Entries

    /// Whether the next entry with a request determines the lineage ID.
    private var awaitsFirstRequest: Bool { id.origin != 0 && id.value == 0 }

    /// Returns whether `note` would change anything.
    func isChanged(by entry: Entry) -> Bool {
        entry.term > term
            || (awaitsFirstRequest || awaitsMark && entry.term == term) && entry.hasRequest
    }

    /// Updates the lineage for a committed entry. Pass the entries in order; a replayed entry
    /// changes nothing.
    mutating func note(_ entry: Entry) {
        // Without the entry before it, this one may not be the first of its term.
        if entry.term > term {
            awaitsMark = term > 0
            term = entry.term
        }
        guard entry.hasRequest else { return }
        if awaitsFirstRequest { begin(with: entry) }
        guard awaitsMark, entry.term == term else { return }
        id.mark(term, with: Self.value(of: entry))
        awaitsMark = false
    }

    /// Derives the lineage ID from the first entry with a request.
    private mutating func begin(with first: Entry) {
        id.value = Self.value(of: first)
        idIndex = first.index
        if branch.index > 0 { return }
        branch = LineageBranch(UInt32(truncatingIfNeeded: id.value), index: first.index.rawValue)
    }

    /// Returns a hash of the entry's request ID, which contains a time. The rest of the entry is
    /// not hashed: data that changes on its way to a member is corruption, and must not look like
    /// another lineage.
    private static func value(of entry: Entry) -> UInt64 {
        switch try? EntryPayload.decode(entry.data) {
        case .internalRequest(let request)? where request.id != 0:
            value(from: Bytes("\(request.id)"))
        case .v2(let request)? where request.id != 0: value(from: Bytes("\(request.id)"))
        default: value(from: entry.data)
        }
    }

    /// Sets the lineage ID or the backup line that `change` names, unless another change has set it
    /// since the last entry that the sender of `change` had applied. So the first of concurrent
    /// changes wins, and a replayed change has no effect.
    ///
    /// - Parameter applied: the applied index of the database, which is ahead of `entry` in a
    ///   replay.
    mutating func apply(_ change: LineageChange, at entry: LogIndex, applied: LogIndex) {
        if change.id != 0, idIndex <= change.known {
            id.value = change.id
            idIndex = entry
        }
        guard let new = change.branch else { return }
        // A branch with a still higher index comes from the Raft log of another cluster.
        if branch.index > new.index, branch.index <= max(entry, applied).rawValue { return }
        branch = LineageBranch(new.value, index: entry.rawValue)
    }

    /// Completes the lineage that was read from the database with the entries in the WAL, so that
    /// peers can learn the lineage ID before the replay.
    ///
    /// - Parameter committed: the committed entries after `snapshot`.
    package mutating func complete(
        from committed: ArraySlice<Entry>, after snapshot: SnapshotMetadata, _ state: V3State
    ) throws(MVCCError) {
        // No leader ever has term 1, so a snapshot of that term precedes all requests.
        let hasBeginning = snapshot.term <= 1 && (snapshot.index > 0 || !committed.isEmpty)
        let first = committed.first(where: \.hasRequest)
        let initialEnd = first?.index ?? (committed.last?.index ?? snapshot.index).next
        if hasBeginning, state.appliedIndex < initialEnd {
            // After a restore by any tool, the record is that of the backup.
            self = Lineage(id: LineageID(origin: try Self.digest(of: state), value: 0))
        }
        let lacksValue = id.value == 0
        if lacksValue, hasBeginning, let first { begin(with: first) }
        for entry in committed {
            if isChanged(by: entry) { note(entry) }
            guard lacksValue, let change = LineageChange(entry), change.id != 0 else { continue }
            apply(change, at: entry.index, applied: state.appliedIndex)
        }
    }

    /// Returns a digest of the revision, the current keys, leases, users, roles and alarms. It
    /// omits what differs between backups of one state: old revisions, the pages and the v2 keys.
    private static func digest(of state: V3State) throws(MVCCError) -> UInt64 {
        var sum: UInt32 = 0
        var request = RangeRequest(key: [0], rangeEnd: [0])
        request.limit = keysPerRead
        while case let pairs = try state.store.reader.range(request, countsAll: false).kvs,
            let last = pairs.last
        {
            var bytes: [UInt8] = []
            for pair in pairs { pair.encode(into: &bytes) }
            sum = CRC32C.extend(sum, with: Bytes(bytes))
            ProcessedBytes.add(bytes.count)
            request.key = Bytes(Array(last.key.array) + [0])
        }
        for bucket in [Lessor.bucket, AuthStore.users, AuthStore.roles, Alarms.bucket] {
            state.backend.scan(bucket, from: .empty, to: nil) { key, _ in
                sum = CRC32C.extend(sum, with: key)
                return true
            }
        }
        let revision = UInt32(truncatingIfNeeded: state.store.reader.currentRevision)
        return UInt64(sum) << 32 | UInt64(revision)
    }
}

/// The lineage as it is stored in the database. The record is written with every commit, and
/// contains the applied index of that commit.
package struct LineageRecord: Sendable {
    package var lineage = Lineage()
    /// Whether the database was received from a peer, and no comparison has confirmed it since.
    var isCopy = false
    /// Whether the applied index in the record matched that of the database when it was read.
    package private(set) var isCurrent = false
    /// The last entry that etcd has applied to this database; 0 if etcd has never used it.
    private(set) var lastEntryOfEtcd = LogIndex(0)

    /// Reads the record. The lineage ID is unknown if the applied index has changed without the
    /// record: etcd has then used the database, and may have restored it or missed a change.
    package init(in backend: Backend) {
        let text = backend.get(DatabaseRecords.meta, key: Lineage.key)?.text ?? ""
        let words = text.split(separator: " ")
        let numbers = words.dropFirst().compactMap { UInt64($0) }
        let applied = DatabaseRecords.appliedIndex(in: backend)
        lastEntryOfEtcd = applied
        guard numbers.count >= 7 else { return }
        isCurrent = numbers[0] == applied.rawValue
        if isCurrent {
            lastEntryOfEtcd = LogIndex(numbers.dropFirst(7).first ?? 0)
            lineage = Lineage(
                id: LineageID(text: words[0]), idIndex: LogIndex(numbers[1]),
                term: Term(numbers[2]),
                awaitsMark: numbers[3] != 0)
        }
        lineage.branch = LineageBranch(UInt32(clamping: numbers[4]), index: numbers[5])
        isCopy = numbers[6] != 0
    }

    init() {}

    /// Adds the record to the next commit, whose applied index is `applied`.
    func write(at applied: LogIndex, in backend: Backend) {
        let numbers: [UInt64] = [
            applied.rawValue, lineage.idIndex.rawValue, lineage.term.rawValue,
            lineage.awaitsMark ? 1 : 0, UInt64(lineage.branch.value), lineage.branch.index,
            isCopy ? 1 : 0, lastEntryOfEtcd.rawValue,
        ]
        let text = ([lineage.id.text] + numbers.map { "\($0)" }).joined(separator: " ")
        backend.put(DatabaseRecords.meta, key: Lineage.key, value: Bytes(text))
    }

    /// Marks a database as received from a peer. The mark is durable with the next commit.
    package static func markCopy(_ backend: Backend) {
        var record = LineageRecord(in: backend)
        record.isCopy = true
        record.write(at: DatabaseRecords.appliedIndex(in: backend), in: backend)
    }
}

/// A member's request to set the lineage ID, to begin a backup line, or to compare the members'
/// state. A request with none of these only adds an entry.
///
/// In the Raft log, it is encoded as a read without a key, which no client can send and which etcd
/// ignores.
package struct LineageChange: Hashable {
    /// The lineage ID's value, for members that lack it; 0 for no change.
    var id: UInt64 = 0
    /// The last entry that the sender of `id` had applied.
    var known = LogIndex(0)
    var branch: LineageBranch?
    /// Whether the members compare their state as of this entry.
    var compares = false
    /// Whether the v2 index is raised, because the cluster may have lost its last writes.
    package var raisesV2Index = false

    package static var comparison: LineageChange {
        var change = LineageChange()
        change.compares = true
        return change
    }

    package init(id: UInt64 = 0, known: LogIndex = 0, branch: LineageBranch? = nil) {
        self.id = id
        self.known = known
        self.branch = branch
    }

    package var request: InternalRaftRequest.Kind {
        var range = RangeRequest(key: .empty, rangeEnd: Lineage.key)
        range.keysOnly = compares
        range.serializable = raisesV2Index
        range.minModRevision = Int64(clamping: id)
        range.maxModRevision = Int64(clamping: known.rawValue)
        if let branch {
            range.limit = Int64(branch.value)
            range.revision = Int64(clamping: branch.index)
            range.countOnly = true
        }
        return .range(range)
    }
}

extension LineageChange {
    /// Decodes the change from a range request; `nil` if that is an ordinary read.
    package init?(_ range: RangeRequest) {
        guard range.key.isEmpty, range.rangeEnd == Lineage.key else { return nil }
        self.init()
        compares = range.keysOnly
        raisesV2Index = range.serializable
        id = UInt64(clamping: range.minModRevision)
        known = LogIndex(UInt64(clamping: range.maxModRevision))
        guard range.countOnly else { return }
        branch = LineageBranch(
            UInt32(clamping: range.limit), index: UInt64(clamping: range.revision))
    }

    fileprivate init?(_ entry: Entry) {
        guard entry.hasRequest,
            case .internalRequest(let request)? = try? EntryPayload.decode(entry.data),
            case .range(let range) = request.kind
        else { return nil }
        self.init(range)
    }
}

extension Entry {
    /// Whether the entry contains a request. False for membership changes, and for the empty entry
    /// of a new leader.
    package var hasRequest: Bool { kind == .normal && !data.isEmpty }
}

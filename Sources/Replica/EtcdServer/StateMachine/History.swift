//  The history to which a member's state belongs, in the log and in the database (History.md).

import EtcdAuth
import EtcdBackend
import EtcdBackupPolicy
import EtcdLease
import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore

/// The identity of a history, and the branch of it that names its backups.
struct History: Sendable, Hashable {
    static let key = Bytes("history")
    /// The `HistoryID.origin` of a cluster that began without data: the digest of an empty state.
    static let emptyOrigin: UInt64 = 1
    private static let keysPerRead: Int64 = 100

    var id = HistoryID.unknown
    /// Its index is that of the entry that has set it.
    var branch = HistoryBranch(0, index: 0)

    /// Returns an id for a history whose beginning no member has seen. Such ids are odd.
    static func assignedID(from seed: Bytes) -> UInt64 { derivedID(from: seed) | 1 }

    /// Returns an even id that is not 0, and fits into a field of a request.
    private static func derivedID(from request: Bytes) -> UInt64 {
        (request.withUnsafeBytes { FNV1a.hash($0) } >> 3) << 2 | 2
    }

    // MARK: Entries

    /// Whether the next entry with a request gives the history its id.
    var awaitsFirstRequest: Bool { id.origin != 0 && id.value == 0 }

    /// Derives the id from the first entry with a request, whose own id contains the time.
    mutating func begin(with first: Entry) {
        id.value = Self.derivedID(from: first.data)
        if branch.index > 0 { return }
        branch = HistoryBranch(UInt32(truncatingIfNeeded: id.value), index: first.index.rawValue)
    }

    /// - Parameter applied: the applied index of the database, which a replay is behind.
    mutating func apply(_ change: HistoryChange, at entry: LogIndex, applied: LogIndex) {
        // A replay of the whole log derives an id, although the cluster has assigned another one.
        if id.value == 0 || id.value.isMultiple(of: 2) && !change.id.isMultiple(of: 2) {
            id.value = change.id
        }
        guard let new = change.branch else { return }
        // The first of concurrent requests wins, and a replayed one has no effect. A branch with a
        // higher index is that of another log.
        if branch.index > new.index, branch.index <= max(entry, applied).rawValue { return }
        branch = HistoryBranch(new.value, index: entry.rawValue)
    }

    /// Completes the record of a database from its log, so that peers learn the id before a replay.
    ///
    /// - Parameter committed: the committed entries after `snapshot`.
    mutating func complete(
        from committed: ArraySlice<Entry>, after snapshot: SnapshotMetadata, _ state: V3State
    ) throws(MVCCError) {
        // No leader has the term 1, so that such a snapshot precedes all requests.
        let hasBeginning = snapshot.term <= 1 && (snapshot.index > 0 || !committed.isEmpty)
        let first = committed.first(where: \.hasRequest)
        let initialEnd = first?.index ?? (committed.last?.index ?? snapshot.index).next
        if hasBeginning, state.appliedIndex < initialEnd {
            // After a restore by any tool, the record is that of the backup.
            self = History(id: HistoryID(origin: try Self.digest(of: state), value: 0))
        }
        guard id.value == 0 else { return }
        if hasBeginning, let first { begin(with: first) }
        for entry in committed {
            guard let change = HistoryChange(entry), change.id != 0 else { continue }
            apply(change, at: entry.index, applied: state.appliedIndex)
        }
    }

    /// Returns a digest of the revision, the current keys, the leases, the users and the roles. It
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
        for bucket in [Lessor.bucket, AuthStore.users, AuthStore.roles] {
            state.backend.scan(bucket, from: .empty, to: nil) { key, _ in
                sum = CRC32C.extend(sum, with: key)
                return true
            }
        }
        let revision = UInt32(truncatingIfNeeded: state.store.reader.currentRevision)
        return UInt64(sum) << 32 | UInt64(revision)
    }
}

/// The record in the database. It is written with every commit, and names the applied index.
struct HistoryRecord {
    var history = History()
    /// Whether the database has come from a peer, and no comparison has confirmed it since.
    var isCopy = false

    /// Reads the record. Its id is unknown if the applied index has changed without it: etcd has
    /// then used the database, and may have restored it or missed a change.
    init(in backend: Backend) {
        let text = backend.get(DatabaseRecords.meta, key: History.key)?.text ?? ""
        let numbers = text.split(separator: " ").compactMap { UInt64($0) }
        guard numbers.count == 6 else { return }
        if numbers[0] == DatabaseRecords.appliedIndex(in: backend).rawValue {
            history.id = HistoryID(origin: numbers[1], value: numbers[2])
        }
        history.branch = HistoryBranch(UInt32(clamping: numbers[3]), index: numbers[4])
        isCopy = numbers[5] != 0
    }

    init(_ history: History = History(), isCopy: Bool = false) {
        (self.history, self.isCopy) = (history, isCopy)
    }

    /// Adds the record to the next commit, whose applied index is `applied`.
    func write(at applied: LogIndex, in backend: Backend) {
        let (id, branch) = (history.id, history.branch)
        let text =
            "\(applied) \(id.origin) \(id.value) \(branch.value) \(branch.index) \(isCopy ? 1 : 0)"
        backend.put(DatabaseRecords.meta, key: History.key, value: Bytes(text))
    }

    /// Marks a database that has come from a peer, with its next commit.
    static func markCopy(_ backend: Backend) {
        HistoryRecord(HistoryRecord(in: backend).history, isCopy: true)
            .write(at: DatabaseRecords.appliedIndex(in: backend), in: backend)
    }
}

/// A request of a member about the history. Without an id and a branch, it only adds an entry.
///
/// In the log, it is a read without a key, which no client can send and members of etcd ignore.
struct HistoryChange: Hashable {
    /// The id for the members that know none; 0 for no change.
    var id: UInt64 = 0
    var branch: HistoryBranch?

    var request: InternalRaftRequest.Kind {
        var range = RangeRequest(key: .empty, rangeEnd: History.key)
        range.minModRevision = Int64(clamping: id)
        if let branch {
            (range.limit, range.revision) = (Int64(branch.value), Int64(clamping: branch.index))
            range.countOnly = true
        }
        return .range(range)
    }
}

extension HistoryChange {
    /// `nil` for other reads.
    init?(_ range: RangeRequest) {
        guard range.key.isEmpty, range.rangeEnd == History.key else { return nil }
        id = UInt64(clamping: range.minModRevision)
        guard range.countOnly else { return }
        branch = HistoryBranch(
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
    /// False for changes of the membership, and for the empty entry of a new leader.
    var hasRequest: Bool { kind == .normal && !data.isEmpty }
}

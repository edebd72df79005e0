//  Decides when the apply role saves a snapshot of the state to disk. After a snapshot, the older
//  entries of the WAL are no longer needed.

import EtcdMembership
import EtcdStateMachine
import Raft
import RuntimeCore

/// Tracks the entries and bytes applied since the last snapshot, and tells when the next one is
/// due.
struct SnapshotSchedule {
    /// Little memory never shortens the interval below etcd's longest default.
    private static let entriesMin = 100_000

    /// The number of entries that are applied between two snapshots.
    private let interval: UInt64
    /// The most entries between two snapshots, because a start keeps index and term of each.
    private let entriesMax: Int
    /// The last entry of the newest snapshot.
    private(set) var last: LogIndex
    /// Whether the newest snapshot contains v2 keys, which etcd from 3.6 on rejects.
    private var containsV2Keys: Bool
    /// Whether the next snapshot is due at once. That is the case when the cluster version has been
    /// lowered (so that the WAL no longer requires a newer release), when a downgrade has begun,
    /// and when the newest snapshot file is empty or corrupted.
    private(set) var isForced = false
    /// The size of the entries applied after `last`.
    private var logBytes = 0

    init(
        interval: UInt64, last: LogIndex, members: MemberDirectory,
        memory: MemoryShares = .unlimited
    ) {
        self.interval = interval
        entriesMax = max(Self.entriesMin, memory.unappliedBytes / MemoryLayout<Entry>.stride)
        self.last = last
        containsV2Keys = last > 0 && !members.clusterRelease.hasV2KeysEntries
    }

    mutating func force() { isForced = true }

    mutating func applied(bytes: Int) { logBytes += bytes }

    mutating func saved(_ index: LogIndex, containsV2Keys: Bool) {
        last = index
        self.containsV2Keys = containsV2Keys
        isForced = false
        logBytes = 0
    }

    /// Returns the last entry whose v2 keys have a format that members of the current cluster
    /// version may be unable to read. Returns `nil` if neither the Raft log nor the newest snapshot
    /// contains such keys (Ordering.md, *closed log*).
    func unreadableEntry(_ v2State: V2State, _ members: MemberDirectory) -> LogIndex? {
        let bare = v2State.lastBareRequest
        if members.clusterRelease.hasV2KeysEntries {
            return containsV2Keys || bare > last ? bare : nil
        }
        let entry = max(v2State.lastKeysEntry, v2State.rejectsBareRequests ? bare : 0)
        // A lower version forces a snapshot. Entries before the last one may still be in memory.
        return entry > (isForced ? 0 : last) ? entry : nil
    }

    /// Returns whether a snapshot should be saved at the applied index `index`.
    ///
    /// - Parameter v2Bytes: the size of the v2 keys in its file.
    func isDue(at index: LogIndex, v2Bytes: Int) -> Bool {
        // Writing a large v2 store takes as long as applying many entries.
        let entries = v2Bytes > 1 << 20 ? max(interval, UInt64(v2Bytes / 256)) : interval
        return isForced || index - last > min(Int(clamping: entries), entriesMax)
            || logBytes > max(Limits.snapshotLogBytes, v2Bytes)
    }
}

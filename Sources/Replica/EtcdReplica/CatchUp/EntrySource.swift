//  Reads entries for a follower from the WAL, unless the follower must get a snapshot instead.

import EtcdBackend
import EtcdMembership
import EtcdProto
import EtcdStateMachine
package import EtcdWAL
package import Raft
package import RuntimeCore

/// One read of entries for a follower, which travels to the reading thread and back.
package struct EntryRead: Sendable {
    /// Why a follower gets a snapshot instead of entries.
    package enum Refusal: Error, Sendable, Equatable {
        case wal(WALEntryReader.Failure)
        case emptyLog
        /// The follower might apply one of the entries with another result than this member.
        case closed
        case snapshotIsSmaller
        /// The follower lacks more entries than `--snapshot-catchup-entries`.
        case tooManyEntries
    }

    /// A multiple of the size of a snapshot, plus a number of bytes.
    typealias SizeLimit = (snapshots: Int, plusBytes: Int)

    package let request: EntriesRequest
    var reader: WALEntryReader
    /// The follower gets a snapshot if it lacks more of the WAL; `nil` if the size does not matter.
    let limit: SizeLimit?
}

/// Performs `EntryRead`s. Thread-safe, and waits for the disk.
package struct EntrySource: Sendable {
    private let replica: Replica
    private let files: any FileSystem & Sendable
    /// Returns whether an entry must not be sent.
    package var isClosed: @Sendable (Entry) -> Bool

    package init(_ replica: Replica, files: any FileSystem & Sendable) {
        self.replica = replica
        self.files = files
        isClosed = { replica.isClosed($0) }
    }

    /// Returns the message for the consensus role.
    package func perform(_ read: EntryRead) -> ConsensusInput {
        var read = read
        let result = entries(&read)
        return .entriesRead(read, result)
    }

    private func entries(_ read: inout EntryRead) -> Result<StoredEntries, EntryRead.Refusal> {
        guard let log = replica.status.durableWAL else { return .failure(.wal(.missing)) }
        let stored: StoredEntries
        do throws(WALEntryReader.Failure) {
            stored = try read.reader.read(read.request, from: log, in: files)
        } catch {
            return .failure(.wal(error))
        }
        if stored.entries.contains(where: isClosed) { return .failure(.closed) }
        let snapshotBytes = replica.v3.backend.sizeBytes + replica.v2State.savedBytes
        if let limit = read.limit,
            read.reader.remainingBytes > limit.snapshots * snapshotBytes + limit.plusBytes
        {
            return .failure(.snapshotIsSmaller)
        }
        return .success(stored)
    }
}

extension Replica {
    /// Returns whether a follower might apply an entry of the WAL with another result than this
    /// member has (Ordering.md, *closed log*, *entries of etcd*).
    ///
    /// It looks at the entry itself, because the WAL has entries from before the last snapshot,
    /// which this process has never applied.
    fileprivate func isClosed(_ entry: Entry) -> Bool {
        // The entries of term 1 add the first members. In a restored cluster, they lack the keys of
        // the backup.
        if entry.term == 1 || entry.index <= v3.lastEntryOfEtcd { return true }
        guard entry.kind == .normal else { return false }
        let hasV2KeysEntries = members.clusterRelease.hasV2KeysEntries
        let closesBareRequests = hasV2KeysEntries || v2State.rejectsBareRequests
        switch try? EntryPayload.decode(entry.data) {
        case .v2: return closesBareRequests
        case .internalRequest(let request):
            if case .v2 = request.kind { return closesBareRequests }
            if case .v2Keys = request.kind { return !hasV2KeysEntries }
            return false
        case .empty, nil: return false
        }
    }
}

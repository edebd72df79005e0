//  Keeps the copy of the v2 keys in the database up to date. Snapshot files of clusters from
//  version 3.6 on do not contain the keys, and backups consist of the database alone (V2Keys.md,
//  "The copy in the database"). etcd ignores the bucket.

package import EtcdBackend
import EtcdMembership
import EtcdV2Store
package import Raft
import RuntimeCore

/// Appends the changes of the v2 store to its copy in the database, and replaces the image of that
/// copy in steps. The work of a call does not depend on the size of the store, except in `finish`.
/// Use on the thread of the backend.
package struct V2KeysRecords {
    package struct Settings: Sendable {
        /// How much of an image is added to one commit.
        package var stepBytes: Int
        /// A new image is due when the copy is this many times as large as the store. With 2, an
        /// image costs at most as much as the changes or deletes since the last one.
        let growthFactor: Int

        package init(stepBytes: Int = 512 << 10, growthFactor: Int = 2) {
            self.stepBytes = stepBytes
            self.growthFactor = growthFactor
        }
    }

    static let bucket = Bucket(name: Bytes("v2_keys"), number: 10)
    /// The size of a commit of `finish`, for which no client waits. A commit copies its writes.
    private static let commitBytes = 2 << 20

    private let backend: Backend
    private let settings: Settings
    /// What the database contains.
    private var header = V2KeysHeader()
    /// Whether the changes of the store continue that copy. If not, the store needs a new image.
    private var isInStep = false
    /// The copy that is being written, and the rest of its image.
    private var next: (header: V2KeysHeader, parts: V2Image.Parts)?
    /// The keys of the records that are deleted, unless a copy contains them.
    private var unused: [Bytes] = []
    /// The size of the changes since the last step, or since the beginning of the new copy.
    private var appendedBytes = 0
    /// The size of all chunks in the bucket.
    package private(set) var bytes = 0

    package init(in backend: Backend, settings: Settings = Settings()) {
        self.backend = backend
        self.settings = settings
        if let record = backend.get(Self.bucket, key: V2KeysHeader.key) {
            header = (try? V2KeysHeader(decoding: record)) ?? header
        }
        backend.scan(Self.bucket, from: .empty, to: nil) { key, value in
            let key = Bytes(Array(key))
            if !header.contains(key) { unused.append(key) }
            if key != V2KeysHeader.key { bytes += value.count }
            return true
        }
    }

    /// Returns whether the database has the only copy of the v2 keys, because snapshots contain
    /// none from version 3.6 on. The schema version is checked, too, because a restored cluster has
    /// the cluster version 3.0 until all members have run.
    package static func areOnlyCopy(in backend: Backend) -> Bool {
        DatabaseRecords.clusterVersion(in: backend).hasV2KeysEntries
            || DatabaseRecords.schemaVersion(in: backend).hasV2KeysEntries
    }

    /// Whether a new image is being written.
    package var isSaving: Bool { next != nil }

    private var chunkBytes: Int { min(settings.stepBytes, V2KeysHeader.chunkBytes) }

    /// Continues the copy in the database, from which the store has just been loaded.
    package mutating func follow(_ v2State: V2State) {
        v2State.change { $0.recordChanges() }
        isInStep = true
    }

    /// Brings the copy up to the last applied entry with the next commit.
    ///
    /// - Returns: false if that needs a new image first, which `step` then writes.
    package mutating func update(_ v2State: V2State, at index: LogIndex, _ term: Term) -> Bool {
        append(from: v2State, at: index, term)
        if !isInStep, next == nil {
            begin(v2State, at: index, term)
            writeStep()
        }
        return isInStep
    }

    /// Does the work that is due. Call it after each run of the apply role, and commit when the
    /// backend requests it.
    package mutating func step(_ v2State: V2State, at index: LogIndex, _ term: Term) {
        if v2State.changedBytes >= chunkBytes { append(from: v2State, at: index, term) }
        guard !backend.isCommitRequested, !backend.isOutOfSpace else { return }
        // Until a new image is needed, a bucket that is not in step stays as it is.
        if next == nil, !isInStep || unused.isEmpty {
            let size = isInStep ? header.image.bytes + header.changedBytes : bytes
            guard size > settings.growthFactor * v2State.savedBytes + settings.stepBytes,
                isInStep ? header.changedBytes + v2State.changedBytes > 0 : v2State.isCurrent
            else { return }
            begin(v2State, at: index, term)
        }
        // A new copy must not be older than the one that it replaces.
        append(from: v2State, at: index, term)
        writeStep()
        backend.requestCommit()
    }

    /// Completes the new image if the store has no copy without it, and deletes the old one. Makes
    /// all commits but the last.
    package mutating func finish() throws(BackendError) {
        if isInStep { return }
        while next != nil || !unused.isEmpty {
            if backend.pendingBytes >= min(Self.commitBytes, backend.settings.batchBytesMax) {
                try backend.commit()
            }
            writeStep()
        }
    }

    /// Begins a new copy.
    mutating func begin(_ copy: SavedV2Keys) {
        appendedBytes = 0
        // Tools take a bucket that has chunks but no header for a corrupted one.
        if backend.get(Self.bucket, key: V2KeysHeader.key) == nil { putHeader() }
        next = (
            V2KeysHeader(
                status: copy.status, image: header.image.next, changes: header.changes.next),
            copy.image.parts(bytes: chunkBytes)
        )
    }

    private mutating func begin(_ v2State: V2State, at index: LogIndex, _ term: Term) {
        append(from: v2State, at: index, term)
        v2State.change { $0.recordChanges() }
        begin(v2State.copy(at: index, term))
    }

    /// Adds the latest changes of the store, and its status, to the present and the next copy.
    private mutating func append(from v2State: V2State, at index: LogIndex, _ term: Term) {
        guard let changes = v2State.takeChanges() else {
            // The store has been replaced.
            if let next { unused += Array(next.header.image.keys) + next.header.changes.keys }
            isInStep = false
            next = nil
            return
        }
        guard isInStep || next != nil else { return }
        let before = header
        var chunk: [UInt8] = []
        for position in changes.indices {
            changes[position].encode(into: &chunk)
            guard chunk.count >= chunkBytes || position == changes.count - 1 else { continue }
            let value = Bytes(exchange(&chunk, with: []))
            var key = Bytes.empty
            updateHeaders { key = $0.changes.append(value) }
            put(value, at: key)
            appendedBytes += value.count
        }
        let changedBytes = changes.reduce(0) { $0 + $1.bytes }
        let status = v2State.status(at: index, term)
        let counters = v2State.statistics.counters
        updateHeaders {
            $0.changedBytes += changedBytes
            // Reads change the counters, but are no reason for a commit.
            if $0.status != status || !changes.isEmpty { $0.counters = counters }
            $0.status = status
        }
        if header != before { putHeader() }
    }

    private mutating func updateHeaders(_ body: (inout V2KeysHeader) -> Void) {
        if isInStep { body(&header) }
        if next != nil { body(&next!.header) }
    }

    /// Deletes some unused records, and writes a part of the new image. Its last part makes the
    /// new copy the present one, in the same commit.
    private mutating func writeStep() {
        // A step outweighs the changes since the last one, so that any load lets the work end.
        let size = settings.stepBytes + exchange(&appendedBytes, with: 0)
        let goal = bytes - 4 * size
        while bytes > goal, let key = unused.popLast() {
            if !header.contains(key), next?.header.contains(key) != true { put(nil, at: key) }
        }
        var written = 0
        while written < size, let part = next?.parts.next() {
            put(Bytes(part), at: next!.header.image.append(Bytes(part)))
            written += part.count
        }
        guard let (finished, parts) = next, parts.isFinished else { return }
        unused += Array(header.image.keys) + header.changes.keys
        header = finished
        isInStep = true
        next = nil
        putHeader()
    }

    private mutating func put(_ chunk: Bytes?, at key: Bytes) {
        bytes += (chunk?.count ?? 0) - (backend.get(Self.bucket, key: key)?.count ?? 0)
        guard let chunk else { return backend.delete(Self.bucket, key: key) }
        backend.put(Self.bucket, key: key, value: chunk)
    }

    private func putHeader() {
        backend.put(Self.bucket, key: V2KeysHeader.key, value: header.encoded)
    }
}

@available(*, unavailable)
extension V2KeysRecords: Sendable {}

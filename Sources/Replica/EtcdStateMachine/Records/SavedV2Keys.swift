//  Reads and writes the whole copy of the v2 keys in a database: for startup, snapshots and tools.

import Bolt
package import EtcdBackend
package import EtcdProto
package import EtcdV2Store
import Protobuf
import Raft
package import RuntimeCore

/// The v2 keys of a member as of one entry.
package struct SavedV2Keys: Sendable {
    package var status: V2KeysStatus
    package let image: V2Image

    // MARK: reading

    /// Returns the copy in the database; `nil` if there is none. Reads one chunk at a time.
    package static func load(from backend: Backend) throws(V2KeysCorruption) -> SavedV2Keys? {
        try load(memory: backend.settings.memory) { backend.get(V2KeysRecords.bucket, key: $0) }
    }

    /// Like `load(from:)`, for a database that a member may be using. Fails if the member replaces
    /// the image during the call.
    package static func load(unlocked path: String, in fileSystem: any FileSystem) throws
        -> SavedV2Keys?
    {
        let bucket = try UnlockedReader.contents(
            ofBucket: V2KeysRecords.bucket.name, path: path, in: fileSystem)
        if bucket[V2KeysHeader.key] == nil, !bucket.isEmpty || !bucket.isComplete {
            throw V2KeysCorruption(description: "the saved v2 keys have no status")
        }
        return try load(memory: .unlimited) { bucket[$0] }
    }

    /// Returns the status of the copy in the database, after it has verified the checksums of the
    /// copy; `nil` if there is none.
    package static func status(in backend: Backend) throws(V2KeysCorruption) -> V2KeysStatus? {
        try status { backend.get(V2KeysRecords.bucket, key: $0) }
    }

    /// Why the v2 keys in the database cannot be used; `nil` if they can, or if there are none.
    package static func corruption(in backend: Backend) -> V2KeysCorruption? {
        do throws(V2KeysCorruption) {
            _ = try status(in: backend)
            return nil
        } catch {
            return error
        }
    }

    private static func load(memory: MemoryShares, _ value: @escaping (Bytes) -> Bytes?)
        throws(V2KeysCorruption) -> SavedV2Keys?
    {
        guard let header = try header(value) else { return nil }
        do {
            let store = V2Store(
                try V2Image(memory: memory, parts: header.image.makeReader(value)), memory: memory)
            let next = header.changes.makeReader(value)
            while let chunk = try next() {
                var reader = ProtobufReader(chunk)
                while let change = try V2Change(from: &reader) { try store.redo(change) }
                while store.hasDeleted { store.releaseDeleted() }
            }
            var image = store.image
            image.statistics.counters = header.counters
            return SavedV2Keys(status: header.status, image: image)
        } catch {
            // A wrong checksum explains any other error.
            _ = try status(value)
            throw V2KeysCorruption(description: "the saved v2 keys cannot be read: \(error)")
        }
    }

    private static func status(_ value: @escaping (Bytes) -> Bytes?) throws(V2KeysCorruption)
        -> V2KeysStatus?
    {
        guard let header = try header(value) else { return nil }
        for chunks in [header.image, header.changes] {
            let next = chunks.makeReader(value)
            while try next() != nil {}
        }
        return header.status
    }

    private static func header(_ value: (Bytes) -> Bytes?) throws(V2KeysCorruption) -> V2KeysHeader?
    {
        guard let record = value(V2KeysHeader.key) else { return nil }
        do throws(ProtobufError) {
            let header = try V2KeysHeader(decoding: record)
            return header.image.count > 0 ? header : nil
        } catch {
            throw V2KeysCorruption(
                description: "the status of the saved v2 keys is corrupted: \(error)")
        }
    }

    /// Returns the store in the database; `nil` if there is none.
    ///
    /// - Throws: if the keys are corrupted, or are not those of the database's applied index.
    package static func currentStore(in backend: Backend) throws -> V2Store? {
        guard let copy = try load(from: backend) else { return nil }
        guard copy.status.isCurrent, copy.status.index == DatabaseRecords.appliedIndex(in: backend)
        else {
            throw V2KeysCorruption(
                description: "the v2 keys in this file may be older than the rest of it, because "
                    + "its member had no current copy or had not saved it; use another backup")
        }
        return V2Store(copy.image)
    }

    /// Returns the clients' keys in `currentStore` as key-value pairs. The key of a directory ends
    /// with a slash. The `lease` field of a pair is 1 if the node or a directory above it has a
    /// TTL.
    package static func keys(in backend: Backend) throws -> [KeyValue]? {
        guard let store = try currentStore(in: backend) else { return nil }
        let namespace = Bytes("/1")
        let root = store.tree(at: namespace, now: WallTime(unixNanoseconds: 0))
        var open = (root?.nodes ?? []).map { (node: $0, expires: false) }
        var pairs: [KeyValue] = []
        while let next = open.popLast() {
            let expires = next.expires || next.node.expiration != nil
            var key = next.node.key.dropFirst(namespace.count).array
            if next.node.isDirectory { key.append(UInt8(ascii: "/")) }
            pairs.append(
                KeyValue(key: Bytes(key), value: next.node.value ?? .empty, lease: expires ? 1 : 0))
            open += next.node.nodes.map { (node: $0, expires: expires) }
        }
        return pairs
    }

    // MARK: writing

    /// Replaces the copy in a database. A large copy takes several commits, and the caller makes
    /// the last one. A crash leaves either the old copy or this one.
    package func save(in backend: Backend) throws(BackendError) {
        var records = V2KeysRecords(in: backend)
        records.begin(self)
        try records.finish()
    }

    /// Writes this copy into the received database at `path`, unless that database has newer v2
    /// keys. The received database is about to replace the `current` one, whose keys may be the
    /// only complete copy in the cluster. A later startup uses them as a copy that is not current.
    package func keep(in path: String, replacing current: Backend) throws(BackendError) {
        try Self.keep(status, in: path, replacing: current) { self }
    }

    /// Like `keep(in:replacing:)` for the copy in `current`, if it is readable. Loads it only if
    /// the received database needs it.
    package static func keep(of current: Backend, in path: String) throws(BackendError) {
        guard let status = try? status(in: current), current.views.corruption == nil else { return }
        try keep(status, in: path, replacing: current) { try? load(from: current) }
    }

    private static func keep(
        _ status: V2KeysStatus, in path: String, replacing current: Backend,
        copy: () -> SavedV2Keys?
    ) throws(BackendError) {
        if status.lastChange == 0 { return }
        let received = try current.openReceived(path)
        defer { received.close() }
        if let other = try? Self.status(in: received) {
            let applied = DatabaseRecords.appliedIndex(in: received)
            let isComplete = other.isCurrent && other.index >= applied
            if isComplete || other.lastChange >= status.lastChange { return }
        }
        try copy()?.save(in: received)
        try received.commit()
    }
}

/// The error for v2 keys in the database that cannot be read.
package struct V2KeysCorruption: Error, Sendable, CustomStringConvertible {
    package static let notCurrent = V2KeysCorruption(
        description: "the member that has made this backup had no current copy of them, so any v2 "
            + "keys are outdated or missing; if you need them, use a backup of another member")

    package let description: String

    package init(description: String) { self.description = description }
}

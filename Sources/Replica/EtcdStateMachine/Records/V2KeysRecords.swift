//  The v2 keys in the database. Snapshot files of clusters from version 3.6 on do not contain them,
//  and backups consist of the database alone (V2Keys.md). etcd ignores the bucket.

import Bolt
package import EtcdBackend
import EtcdMembership
package import EtcdProto
import EtcdV2Store
import Protobuf
package import Raft
package import RuntimeCore

/// Saves and loads the copy of the v2 store in the database. The copy consists of a header with its
/// status, and chunks of equal size.
package struct V2KeysRecords {
    static let bucket = Bucket(name: Bytes("v2_keys"), number: 10)
    private static let headerKey = Bytes("status")
    /// The size of a chunk. It is small, so that the database easily finds enough consecutive free
    /// pages.
    private static let chunkBytes = 1 << 16

    package init() {}

    /// The size and the checksum of a saved store.
    private struct Extent: Hashable {
        var count: Int
        var checksum: UInt32
    }

    /// What was last written to the database. If the store index and the last change are still the
    /// same, only the statistics can differ, so the store need not be written again.
    private var written: (storeIndex: UInt64, status: V2KeysStatus, extent: Extent)?

    /// The size of the saved store; 0 before the first `save`.
    package var savedBytes: Int { written?.extent.count ?? 0 }

    /// Adds the v2 store and its status to the next commit. The store is skipped if the database
    /// already contains it. `index` must be the last applied entry.
    ///
    /// - Parameter saved: the encoded store, if the caller has it.
    package mutating func save(
        _ v2State: V2State, as saved: Bytes? = nil, at index: LogIndex, _ term: Term,
        in backend: Backend
    ) {
        var (status, storeIndex) = v2State.statusAndStoreIndex
        status.index = index
        status.term = term
        status.lastBareRequest = v2State.lastBareRequest
        v2State.noteSaved()
        let extent: Extent
        if let written, written.storeIndex == storeIndex,
            written.status.lastChange == status.lastChange
        {
            if written.status == status { return }
            extent = written.extent
        } else {
            extent = V2KeysRecords.put(saved ?? Bytes(v2State.save()), in: backend)
        }
        V2KeysRecords.put(status, extent, in: backend)
        written = (storeIndex, status, extent)
    }

    /// Returns whether the database has the only copy of the v2 keys, because snapshots contain
    /// none from version 3.6 on. The schema version is checked, too, because a restored cluster has
    /// the cluster version 3.0 until all members have run.
    package static func areOnlyCopy(in backend: Backend) -> Bool {
        DatabaseRecords.clusterVersion(in: backend).hasV2KeysEntries
            || DatabaseRecords.schemaVersion(in: backend).hasV2KeysEntries
    }

    /// Forgets what was written. Call it when the database or the store has been replaced.
    package mutating func reset() { written = nil }

    // MARK: received databases

    /// Writes this member's v2 keys into the received database at `path`, unless that database has
    /// newer v2 keys. The received database is about to replace the member's own, whose keys may be
    /// the only complete copy in the cluster. A later startup uses them as a copy that is not
    /// current.
    package static func keep(
        _ status: V2KeysStatus, _ store: () -> Bytes, of current: Backend, in path: String
    ) throws(BackendError) {
        if status.lastChange == 0 { return }
        let received = try current.openReceived(path)
        defer { received.close() }
        if let (other, _) = try? header({ received.get(bucket, key: $0) }) {
            let applied = DatabaseRecords.appliedIndex(in: received)
            let isComplete = other.isCurrent && other.index >= applied
            if isComplete || other.lastChange >= status.lastChange { return }
        }
        put((status: status, store: store()), in: received)
        try received.commit()
    }

    /// Writes the v2 keys that are saved in the `current` database into the received database at
    /// `path`, unless that has newer ones.
    package static func keep(of current: Backend, in path: String) throws(BackendError) {
        guard let (status, store) = try? load(from: current) else { return }
        try keep(status, { store }, of: current, in: path)
    }

    // MARK: format

    /// Adds the result of `load` to the next commit of another database.
    package static func put(_ record: (status: V2KeysStatus, store: Bytes), in backend: Backend) {
        put(record.status, put(record.store, in: backend), in: backend)
    }

    private static func put(_ store: Bytes, in backend: Backend) -> Extent {
        var number = 0
        while number * chunkBytes < store.count {
            let start = number * chunkBytes
            let end = min(start + chunkBytes, store.count)
            backend.put(bucket, key: key(number), value: Bytes(store[start..<end].array))
            number += 1
        }
        while backend.get(bucket, key: key(number)) != nil {
            backend.delete(bucket, key: key(number))
            number += 1
        }
        return Extent(count: store.count, checksum: CRC32C.checksum(store))
    }

    private static func key(_ number: Int) -> Bytes {
        withUnsafeBytes(of: UInt32(number).bigEndian) { Bytes(Array($0)) }
    }

    private static func put(_ status: V2KeysStatus, _ extent: Extent, in backend: Backend) {
        var fields: [UInt8] = []
        fields.appendField(1, status.index.rawValue)
        fields.appendField(2, status.term.rawValue)
        if let suspension = status.suspension { fields.appendField(3, suspension) }
        fields.appendField(4, status.isCurrent)
        fields.appendField(5, status.lastChange.rawValue)
        fields.appendField(6, status.lastBareRequest.rawValue)
        fields.appendField(7, UInt64(extent.count))
        fields.appendField(8, UInt64(extent.checksum))
        var header: [UInt8] = []
        header.appendField(1, UInt64(CRC32C.checksum(Bytes(fields))))
        header.appendField(2, Bytes(fields))
        backend.put(bucket, key: headerKey, value: Bytes(header))
    }

    /// Why the v2 keys in the database cannot be used; `nil` if they can, or if there are none.
    package static func corruption(in backend: Backend) -> V2KeysCorruption? {
        do throws(V2KeysCorruption) {
            _ = try load(from: backend)
            return nil
        } catch {
            return error
        }
    }

    /// Returns the clients' v2 keys in the database as key-value pairs; `nil` if it has no saved
    /// store. The key of a directory ends with a slash. The `lease` field of a pair is 1 if the
    /// node or a directory above it has a TTL.
    ///
    /// - Throws: if the keys are corrupted, or are not those of the database's applied index.
    package static func keys(in backend: Backend) throws -> [KeyValue]? {
        guard let record = try load(from: backend) else { return nil }
        guard record.status.isCurrent,
            record.status.index == DatabaseRecords.appliedIndex(in: backend)
        else {
            throw V2KeysCorruption(
                description: "the v2 keys in this file may be older than the rest of it, because "
                    + "its member had no current copy or had not saved it; use another backup")
        }
        let store = V2Store()
        try store.recover(record.store)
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

    /// Returns the status and the encoded store in the database; `nil` if there are none.
    package static func load(from backend: Backend) throws(V2KeysCorruption) -> (
        status: V2KeysStatus, store: Bytes
    )? {
        try load(bytesMax: backend.views.sizeBytes) { backend.get(bucket, key: $0) }
    }

    /// Like `load(from:)`, for a database that a member may be using. Fails if the member saves its
    /// keys during the call.
    package static func load(unlocked path: String, in fileSystem: any FileSystem) throws -> (
        status: V2KeysStatus, store: Bytes
    )? {
        let values = try UnlockedReader.contents(ofBucket: bucket.name, path: path, in: fileSystem)
        if values[headerKey] == nil, !values.isEmpty {
            throw V2KeysCorruption(description: "the saved v2 keys have no status")
        }
        return try load(bytesMax: values.count * chunkBytes) { values[$0] }
    }

    private static func load(bytesMax: Int, _ value: (Bytes) -> Bytes?) throws(V2KeysCorruption)
        -> (
            status: V2KeysStatus, store: Bytes
        )?
    {
        guard let (status, extent) = try header(value) else { return nil }
        var store: [UInt8] = []
        store.reserveCapacity(min(extent.count, bytesMax))
        var number = 0
        while store.count < extent.count, let chunk = value(key(number)) {
            store.append(contentsOf: chunk)
            number += 1
        }
        let content = Bytes(store)
        guard content.count == extent.count, CRC32C.checksum(content) == extent.checksum else {
            throw V2KeysCorruption(
                description: "the saved v2 keys have \(content.count) bytes of \(extent.count), or "
                    + "a wrong checksum")
        }
        return (status, content)
    }

    private static func header(_ value: (Bytes) -> Bytes?) throws(V2KeysCorruption) -> (
        status: V2KeysStatus, extent: Extent
    )? {
        guard let header = value(headerKey) else { return nil }
        do throws(ProtobufError) {
            var checksum: UInt64 = 0
            var fields = Bytes.empty
            var reader = ProtobufReader(header)
            while let field = try reader.next() {
                switch field {
                case 1: checksum = try reader.unsigned()
                case 2: fields = try reader.bytes()
                default: try reader.skip()
                }
            }
            guard checksum == UInt64(CRC32C.checksum(fields)) else {
                throw .invalidValue(field: 1, checksum)
            }
            return try status(from: fields)
        } catch {
            throw V2KeysCorruption(
                description: "the status of the saved v2 keys is corrupted: \(error)")
        }
    }

    private static func status(from fields: Bytes) throws(ProtobufError) -> (V2KeysStatus, Extent) {
        var status = V2KeysStatus()
        var extent = Extent(count: 0, checksum: 0)
        var reader = ProtobufReader(fields)
        while let field = try reader.next() {
            switch field {
            case 1: status.index = LogIndex(try reader.unsigned())
            case 2: status.term = Term(try reader.unsigned())
            case 3: status.suspension = try reader.text()
            case 4: status.isCurrent = try reader.bool()
            case 5: status.lastChange = LogIndex(try reader.unsigned())
            case 6: status.lastBareRequest = LogIndex(try reader.unsigned())
            case 7: extent.count = Int(clamping: try reader.unsigned())
            case 8: extent.checksum = UInt32(truncatingIfNeeded: try reader.unsigned())
            default: try reader.skip()
            }
        }
        return (status, extent)
    }
}

/// The error for v2 keys in the database that cannot be read.
package struct V2KeysCorruption: Error, Sendable, CustomStringConvertible {
    package let description: String

    package init(description: String) { self.description = description }
}

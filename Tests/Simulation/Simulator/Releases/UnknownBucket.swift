//  The bucket of the v2 keys in the database of an etcd member. etcd does not know this bucket, so
//  its records stay unchanged and have no effect, also in a received database.

import EtcdBackend
import EtcdStateMachine
import Raft
import RuntimeCore
import TestSupport

/// The records that production code in an etcd member neither finds nor changes.
final class UnknownBucket {
    /// The records of a database file.
    struct Content {
        var rows: [Bytes: Bytes] = [:]
        /// The last entry in the database.
        var applied: LogIndex = 0
    }

    private static let bucket = V3State.buckets.first { $0.name == Bytes("v2_keys") }!

    private var rows: [Bytes: Bytes]

    /// - Parameter rows: written back at once, without other changes, and with every later commit.
    init(_ rows: [Bytes: Bytes], in backend: Backend) throws(BackendError) {
        self.rows = rows
        let mark = backend.beforeCommit
        backend.beforeCommit = nil
        restore(in: backend)
        try backend.commit()
        backend.beforeCommit = { [unowned backend] in
            mark?()
            self.restore(in: backend)
        }
    }

    /// From the next commit on, keeps these records.
    func replace(by rows: [Bytes: Bytes]) { self.rows = rows }

    private func restore(in backend: Backend) {
        let found = UnknownBucket.rows(in: backend)
        for key in Set(found.keys).union(rows.keys).sorted() where found[key] != rows[key] {
            if let value = rows[key] {
                backend.put(UnknownBucket.bucket, key: key, value: value)
            } else {
                backend.delete(UnknownBucket.bucket, key: key)
            }
        }
    }

    /// Deletes the records from a database file, so that production code does not find them.
    ///
    /// - Returns: `nil` if there is no file.
    static func take(from path: String, on disk: SimulatedDisk) throws -> Content? {
        guard try disk.info(path) != nil else { return nil }
        let backend = try Backend.open(
            path: path, in: disk, buckets: V3State.buckets, settings: Backend.Settings())
        defer { backend.close() }
        let content = Content(
            rows: rows(in: backend), applied: DatabaseRecords.appliedIndex(in: backend))
        for key in content.rows.keys.sorted() { backend.delete(bucket, key: key) }
        try backend.commit()
        return content
    }

    private static func rows(in backend: Backend) -> [Bytes: Bytes] {
        var rows: [Bytes: Bytes] = [:]
        backend.scan(bucket, from: .empty, to: nil) { key, value in
            rows[Bytes(Array(key))] = Bytes(Array(value))
            return true
        }
        return rows
    }
}

//  The starts of members in the history of a database, by which backups prove their descent.

package import EtcdBackend
package import RuntimeCore

/// The log entry by which a member published its attributes after a start.
///
/// Two histories can only diverge where a process starts: on an empty directory, a copy or a
/// restored database. The id of this entry contains the member and the millisecond of that start.
/// Therefore these entries distinguish histories, even those with the same cluster id and member
/// ids (Backups.md, *lines of history*).
package struct MemberStart: Sendable, Hashable {
    private static let key = Bytes("memberStarts")
    private static let byteCount = 24
    private static let countMax = 128

    /// The id of the request; 0 for a forced new cluster.
    package let id: UInt64
    package let index: UInt64
    /// At least the revision at `index`.
    package let revision: Int64

    package init(id: UInt64, index: UInt64, revision: Int64) {
        self.id = id
        self.index = index
        self.revision = revision
    }

    /// Whether the member's clock showed a later time than `time` at this start.
    package func isAfter(_ time: WallTime) -> Bool {
        // The id has the low 40 bits of the milliseconds (`RequestIDs`).
        let milliseconds = UInt64(max(0, time.unixNanoseconds) / 1_000_000)
        return id != 0 && ((id >> 8) &- milliseconds) & (1 << 39) == 0
    }

    /// Returns the latest starts, oldest first. Empty if the database comes from a member of etcd.
    package static func all(in view: ReadView) -> [MemberStart] {
        decode(view.get(DatabaseRecords.meta, key: key))
    }

    /// Appends this start, unless it is known.
    ///
    /// - Parameter isReplayed: whether the database contained the entry before. Its start may be
    ///   missing nevertheless, if another program has applied it.
    func record(in backend: Backend, isReplayed: Bool) {
        var starts = Self.decode(backend.get(DatabaseRecords.meta, key: Self.key))
        if let last = starts.last, index <= last.index {
            if isReplayed { return }
            // The log has begun again, as after a restore by etcd's tool.
            starts = []
        }
        if id == 0 { starts = [] }
        // A member repeats its request until it has been applied.
        if starts.contains(where: { $0.id == id }) { return }
        let numbers = (starts + [self]).suffix(Self.countMax).flatMap {
            [$0.id, $0.index, UInt64(bitPattern: $0.revision)]
        }
        backend.put(
            DatabaseRecords.meta, key: Self.key,
            value: Bytes(numbers.flatMap { withUnsafeBytes(of: $0.bigEndian) { Array($0) } }))
    }

    /// Begins a new history.
    static func removeAll(from backend: Backend) { backend.delete(DatabaseRecords.meta, key: key) }

    static func isRecord(_ key: Bytes) -> Bool { key == Self.key }

    private static func decode(_ record: Bytes?) -> [MemberStart] {
        guard let bytes = record?.array, bytes.count % byteCount == 0 else { return [] }
        func number(at offset: Int) -> UInt64 {
            bytes[offset..<offset + 8].reduce(0) { $0 << 8 | UInt64($1) }
        }
        return stride(from: 0, to: bytes.count, by: byteCount).map {
            MemberStart(
                id: number(at: $0), index: number(at: $0 + 8),
                revision: Int64(bitPattern: number(at: $0 + 16)))
        }
    }
}

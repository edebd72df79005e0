//  The changes that watchers receive.

package import EtcdProto
package import RuntimeCore

/// One change of one key.
package struct StoreEvent: Sendable, Hashable {
    package let isDelete: Bool
    package let key: Bytes
    /// The encoded KeyValue as it is stored. For a put it is complete. For a deletion it contains
    /// only the key, so `modRevision` must be added when the event is sent.
    package let record: StoredBytes
    package let modRevision: Int64
    /// Position among the changes of `modRevision`.
    package let sub: Int64
    /// The revision at which the key was created; 0 for a deletion. It equals `modRevision` if the
    /// key did not exist before, and there is then no previous value.
    package let createRevision: Int64

    package init(
        isDelete: Bool, key: Bytes, record: StoredBytes, modRevision: Int64, sub: Int64,
        createRevision: Int64
    ) {
        self.isDelete = isDelete
        self.key = key
        self.record = record
        self.modRevision = modRevision
        self.sub = sub
        self.createRevision = createRevision
    }
}

//  The watchers' interface to the store.

package import EtcdProto
package import RuntimeCore

/// The past revisions of the store, as watchers need them. `WatchHub` reads them on the apply
/// thread.
package protocol WatchHistory: AnyObject {
    /// The revision of the newest write.
    var currentRevision: Int64 { get }
    /// The revision below which no events are available; -1 if the store has never been compacted.
    var compactRevision: Int64 { get }
    /// Whether a read has met corruption, so that its result may have been incomplete. Watchers
    /// then receive no more events, and their clients resume at another member.
    var isCorrupted: Bool { get }

    /// Calls `body` with the events of the revisions `from...through`, in order. Stops after
    /// `maxRevisions` revisions that have events, but never within a revision. Returns the last
    /// revision that it has covered. If `body` returns false, it stops at once, and returns the
    /// revision of that event.
    func events(
        from: Int64, through: Int64, maxRevisions: Int, _ body: (StoreEvent) -> Bool
    ) -> Int64

    /// The encoded KeyValue of `key` before `revision`; `nil` if the key did not exist, or if the
    /// record can no longer be read.
    func previousValue(of key: Bytes, before revision: Int64) -> StoredBytes?
}

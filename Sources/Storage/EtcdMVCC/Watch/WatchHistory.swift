//  The watchers' interface to the store.

package import RuntimeCore

/// The history of the store. The hub reads it on the apply thread.
package protocol WatchHistory: AnyObject {
    /// The revision of the newest write.
    var currentRevision: Int64 { get }
    /// Events below it are not available; -1 if the store has never been compacted.
    var compactRevision: Int64 { get }
    /// Whether a result may have been incomplete because of damage. Watchers then receive no more
    /// events, and resume at another member.
    var isCorrupted: Bool { get }

    /// Calls `body` with the events of revisions `from...through` in order, but of at most
    /// `maxRevisions` revisions that have any. Returns the last revision covered; never stops
    /// within a revision.
    func events(
        from: Int64, through: Int64, maxRevisions: Int, _ body: (StoreEvent) -> Void
    ) -> Int64

    /// The encoded KeyValue of `key` before `revision`; `nil` if the key did not exist, or if the
    /// record can no longer be read.
    func previousValue(of key: Bytes, before revision: Int64) -> Bytes?
}

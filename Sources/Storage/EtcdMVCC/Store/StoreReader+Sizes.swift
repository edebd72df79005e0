//  The sizes of the current keys.

import EtcdBackend
package import RuntimeCore

extension StoreReader {
    /// Passes the keys from `start` on to `body`, each with the size of its value, until that
    /// returns false. Reads the record of each key; call it on a background thread.
    ///
    /// - Returns: where to continue, also after a compaction has interfered; `nil` at the end.
    package func measure(from start: Bytes, _ body: (UnsafeRawBufferPointer, Int) -> Bool) -> Bytes?
    {
        let state = currentView()
        let keys = RevisionView.KeyQuery(
            range: KeyRange(start: start, end: .unbounded), main: state.revision, limit: .max,
            isDescending: false)
        var lookup = state.view.lookup(in: StoreBuckets.key)
        var last: [UInt8] = []
        var revisions: [Revision] = []
        // The keys lead to the same pages again and again, so these stay mapped until the end.
        defer { state.view.releaseResidentPages() }
        do throws(MVCCError) {
            try state.visit(keys, into: &revisions, { $0.revision }) { piece throws(MVCCError) in
                for revision in piece {
                    let place = try state.find(revision, at: state.revision, &lookup)
                    let goesOn = place.withUnsafeBytes { record in
                        guard let fields = KeyValueFields(record) else { return true }
                        let key = UnsafeRawBufferPointer(rebasing: record[fields.key])
                        last.removeAll(keepingCapacity: true)
                        last.append(contentsOf: key)
                        return body(key, fields.value.count)
                    }
                    if !goesOn { throw .unavailable }
                }
                piece.removeAll(keepingCapacity: true)
            }
            return nil
        } catch {
            return last.isEmpty ? start : Bytes(last + [0])
        }
    }
}

//  Records commits during a defragmentation.

import RuntimeCore

/// A queue of the writes that were committed during a defragmentation. The writer of the database
/// adds them, and the thread that updates the copy takes them out.
final class DefragmentJournal: Sendable {
    /// The writes of one commit.
    struct Entry: Sendable {
        let buffer: WriteBuffer
        /// The memory of the writes.
        let bytes: Int
    }

    private struct State {
        var entries: [Entry] = []
        var bytes = 0
        var isOverfull = false
    }

    private let bytesMax: Int
    private let state = Locked(State())

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Adds the writes of a commit. If the queue then exceeds `bytesMax`, all entries are dropped
    /// and `take` fails from now on.
    func append(_ buffer: WriteBuffer, bytes: Int) {
        state.withLock { state in
            if state.isOverfull { return }
            state.entries.append(Entry(buffer: buffer, bytes: bytes))
            state.bytes += bytes
            if state.bytes > bytesMax {
                state.isOverfull = true
                state.entries = []
            }
        }
    }

    var isEmpty: Bool { state.withLock { $0.entries.isEmpty && !$0.isOverfull } }

    /// Removes and returns all entries.
    func take() throws(BackendError) -> [Entry] {
        let (entries, isOverfull) = state.withLock { state in
            let entries = state.entries
            state.entries = []
            state.bytes = 0
            return (entries, state.isOverfull)
        }
        if isOverfull {
            throw .defragmentationAbandoned(
                "more than \(bytesMax) bytes were written while it ran; retry when there are "
                    + "fewer writes")
        }
        return entries
    }

    func removeAll() { state.withLock { $0.entries = [] } }
}

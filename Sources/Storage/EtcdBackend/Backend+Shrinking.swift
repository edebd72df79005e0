//  Returns unused space of the database file to the file system, while reads and writes continue.

import Bolt
import RuntimeCore

/// Pages at the end of the file that the next commit moves to free pages before them.
package struct PageMoves: Sendable {
    let pages: [TailPage]

    package var count: Int { pages.count }
}

extension Backend {
    /// Returns a function that searches for the pages that should move away from the end of the
    /// file. It can run on any thread. Pass its result to `move`.
    ///
    /// There is a search if the free space exceeds both `freeBytesMax` and a quarter of the file,
    /// or if the end of the file only needs to be truncated. Otherwise, and during a
    /// defragmentation, the result is `nil`.
    package func shrinkingStep() -> (@Sendable () -> PageMoves)? {
        guard job == nil else { return nil }
        let size = database.highWaterBytes
        let free = database.freeBytes
        let isSparse = free > size / 4 && free > settings.freeBytesMax
        guard isSparse || database.isTruncatable else { return nil }
        // Aim for a size that leaves some free pages, so that the next commits need not extend the
        // file.
        let target = isSparse ? (size - free) * 9 / 8 : size
        let views = views
        return {
            // The snapshot is taken only when the search runs, because it keeps pages from being
            // reused.
            let snapshot = views.view().snapshot
            let count = Limits.movedBytesMax / snapshot.pageSize
            return PageMoves(pages: snapshot.findTail(from: target, count: count))
        }
    }

    /// Makes the next commit move these pages. That commit happens even if nothing has been
    /// written.
    ///
    /// - Returns: false if no commit can make the file smaller now. Views of older states may still
    ///   need the end of the file, or the free pages may be too scattered to hold the large values
    ///   that are stored there.
    package func move(_ moves: PageMoves) -> Bool {
        guard moves.count > 0 || database.canShrink else { return false }
        self.moves = moves
        return true
    }
}

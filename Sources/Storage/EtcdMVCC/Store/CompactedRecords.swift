//  The records that a compaction has to delete, in the order of the database.

/// The revisions whose records a compaction must delete. They are added in the order of their keys,
/// and returned in ascending order of revision, because deleting adjacent records is much faster
/// than deleting scattered ones.
///
/// The revisions are divided into ranges. Each range is sorted only when `take` reaches it, so that
/// no call takes long.
struct CompactedRecords {
    /// The revisions up to the previous compaction are divided into this many ranges, and so are
    /// the later revisions.
    private static let portions: Int64 = 512

    private let earlier: Int64
    private let earlierWidth: Int64
    private let laterWidth: Int64
    private var parts: [[PastRevision]]
    /// The index of the next range to sort. The range at `next - 1` is already sorted, in
    /// descending order, and `take` removes revisions from its end.
    private var next = 0
    private(set) var count = 0

    /// Creates an empty list for a compaction at revision `main`. The previous compaction was at
    /// `previous`.
    init(previous: Int64, main: Int64) {
        earlier = max(previous, 0)
        earlierWidth = earlier / Self.portions + 1
        laterWidth = (main - earlier) / Self.portions + 1
        parts = Array(repeating: [], count: Int(Self.portions) * 2)
    }

    /// Frees the memory of a list from which all revisions were taken, and allows `append` again.
    mutating func reopen() {
        precondition(count == 0)
        parts = Array(repeating: [], count: parts.count)
        next = 0
    }

    /// Adds a revision. After `take`, it needs a call of `reopen`.
    mutating func append(_ key: RevisionKey) {
        precondition(next == 0)
        let main = key.revision.main
        let part =
            main <= earlier
            ? main / earlierWidth : Self.portions + (main - earlier - 1) / laterWidth
        parts[Int(part)].append(
            PastRevision(
                main: main, sub: UInt32(key.revision.sub), isTombstone: key.isTombstone))
        count += 1
    }

    /// Returns the next `limit` revisions; fewer only at the end.
    mutating func take(_ limit: Int) -> [RevisionKey] {
        var taken: [RevisionKey] = []
        while taken.count < limit, count > 0 {
            if next > 0, let past = parts[next - 1].popLast() {
                taken.append(RevisionKey(past.revision, isTombstone: past.isTombstone))
                count -= 1
            } else {
                parts[next].sort { $0.revision > $1.revision }
                next += 1
            }
        }
        return taken
    }
}

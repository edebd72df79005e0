//  The freed pages that readers of older states may still need.

/// The pages that commits have freed, and that cannot be reused yet.
///
/// A page is part of the states from the commit that wrote it up to the commit before the one that
/// freed it. It is reusable once no reader has one of those states. So a reader keeps at most the
/// pages of its own state, however long it lasts and however much is written meanwhile.
struct PendingPages {
    private struct Freed {
        let run: PageRun
        /// The IDs of the states that may contain the pages.
        let states: Range<UInt64>
    }

    /// The pages of the commits since the last `release`.
    private var recent: [Freed] = []
    /// The other pages and their number, by the oldest reader that needs them.
    private var kept: [UInt64: (runs: [Freed], count: Int)] = [:]
    /// The commit that has written each page. A page without an entry counts as older than all
    /// readers.
    private var writers: [PageRun: UInt64] = [:]
    /// The size of `writers` after its useless entries were last removed.
    private var prunedCount = 0
    /// The number of all pending pages.
    private(set) var count = 0

    var runs: [PageRun] { (recent + kept.values.flatMap(\.runs)).map(\.run) }

    /// The number of pages that are kept for each reader, as of the last `release`.
    var countsByReader: [UInt64: Int] { kept.mapValues(\.count) }

    mutating func committed(_ transaction: UInt64, written: [PageRun], freed: [PageRun]) {
        for run in freed {
            let writer = writers.removeValue(forKey: run) ?? 0
            recent.append(Freed(run: run, states: writer..<transaction))
            count += run.count
        }
        for run in written { writers[run] = transaction }
    }

    /// Returns the pages that `release` would free.
    func releasable(readers: [UInt64]) -> [PageRun] {
        undecided(readers).filter { !readers.contains(where: $0.states.contains) }.map(\.run)
    }

    /// Moves the pages that no reader needs to `free`.
    ///
    /// - Parameter readers: the IDs of all states in use, in ascending order.
    mutating func release(readers: [UInt64], to free: inout FreePages) {
        let undecided = undecided(readers)
        recent = []
        kept = kept.filter { readers.contains($0.key) }
        for freed in undecided {
            if let reader = readers.first(where: freed.states.contains) {
                kept[reader, default: ([], 0)].runs.append(freed)
                kept[reader]?.count += freed.run.count
            } else {
                free.insert(freed.run)
                count -= freed.run.count
            }
        }
        if let oldest = readers.first, readers.count == 1 || writers.count > 2 * prunedCount {
            writers = writers.filter { $0.value > oldest }
            prunedCount = writers.count
        }
    }

    /// The pages that are not known to be needed by one of `readers`.
    private func undecided(_ readers: [UInt64]) -> [Freed] {
        recent + kept.filter { !readers.contains($0.key) }.flatMap(\.value.runs)
    }
}

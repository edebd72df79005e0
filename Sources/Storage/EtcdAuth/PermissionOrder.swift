//  The order in which etcd keeps the permissions of a role (ApplyHistory.md, "Users and roles").

import EtcdProto
import RuntimeCore

extension [Permission] {
    /// Adds a permission to a list that is sorted by key, and arranges those with the same key as
    /// etcd does. That order decides which permission a later grant replaces.
    ///
    /// etcd appends the permission, and calls the unstable sort of Go. From Go 1.19 on, that is
    /// pattern-defeating quicksort, which keeps the order of such a list unless it has 13 to 49
    /// items. Its random swaps after a lopsided split differ between releases, and are left out.
    mutating func addInOrderOfEtcd(_ permission: Permission) {
        append(permission)
        if count < 50 { quicksort(indices) } else { sortStably(indices) }
    }

    private mutating func sortStably(_ range: Range<Int>) {
        self[range].sort { $0.key < $1.key }
    }

    private mutating func quicksort(_ range: Range<Int>, mayBeSorted: Bool = true) {
        guard range.count > 12 else { return sortStably(range) }
        let (start, end) = (range.lowerBound, range.upperBound)
        if mayBeSorted, range.dropFirst().allSatisfy({ self[$0 - 1].key <= self[$0].key }) {
            return
        }
        let samples: [Int] = (1...3).map { start + range.count / 4 * $0 }
        swapAt(start, samples.sorted { self[$0].key < self[$1].key }[1])
        let pivot: Bytes = self[start].key
        if start > 0, self[start - 1].key == pivot {
            let rest: Int = split(start + 1..<end) { $0 <= pivot }.boundary
            return quicksort(rest..<end, mayBeSorted: mayBeSorted)
        }
        let (boundary, hasSwapped) = split(start + 1..<end) { $0 < pivot }
        swapAt(start, boundary - 1)
        let (left, right) = (start..<boundary - 1, boundary..<end)
        let (short, long) = left.count <= right.count ? (left, right) : (right, left)
        quicksort(short)
        quicksort(long, mayBeSorted: !hasSwapped)
    }

    /// Moves the permissions whose keys satisfy `isLow` to the front, by swaps from both ends.
    private mutating func split(_ range: Range<Int>, isLow: (Bytes) -> Bool)
        -> (boundary: Int, hasSwapped: Bool)
    {
        var (low, high, hasSwapped) = (range.lowerBound, range.upperBound - 1, false)
        while low <= high {
            if isLow(self[low].key) {
                low += 1
            } else if !isLow(self[high].key) {
                high -= 1
            } else {
                swapAt(low, high)
                hasSwapped = true
            }
        }
        return (low, hasSwapped)
    }
}

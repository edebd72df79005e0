//  Finds the lines in which two values differ.

import RuntimeCore

/// The difference of two values by lines.
///
/// The time of Swift's `difference` grows with the square of the number of changes. So the lines
/// that occur once in each value are matched first, as in git's patience diff, and `difference`
/// gets only short parts of the gaps between them.
struct LineDiff {
    /// Adjacent old lines that are replaced by adjacent new lines. One side may be empty.
    struct Edit {
        let old: Range<Int>
        let new: Range<Int>
    }

    /// A line of each value with the same content, as their positions.
    private typealias Match = (old: Int, new: Int)

    /// The most lines of each value that `difference` gets at once.
    private static let windowLines = 256

    /// The lines, each with its line feed, which the last one may lack.
    let old: [Bytes]
    let new: [Bytes]
    private(set) var edits: [Edit] = []

    var removedCount: Int { edits.reduce(0) { $0 + $1.old.count } }
    var addedCount: Int { edits.reduce(0) { $0 + $1.new.count } }

    init(from oldValue: Bytes, to newValue: Bytes) {
        old = Self.lines(of: oldValue)
        new = Self.lines(of: newValue)
        var next: Match = (0, 0)
        for match in Self.matches(old, new) + [(old.count, new.count)] {
            if match != next {
                edits.append(Edit(old: next.old..<match.old, new: next.new..<match.new))
            }
            next = (match.old + 1, match.new + 1)
        }
    }

    private static func lines(of value: Bytes) -> [Bytes] {
        var lines: [Bytes] = []
        var start = 0
        while start < value.count {
            let end = value.firstIndex(of: UInt8(ascii: "\n"), from: start).map { $0 + 1 }
            lines.append(value[start..<(end ?? value.count)])
            start = end ?? value.count
        }
        return lines
    }

    private static func matches(_ old: [Bytes], _ new: [Bytes]) -> [Match] {
        if old.isEmpty || new.isEmpty { return [] }
        var numbers: [Bytes: Int] = [:]
        func number(_ line: Bytes) -> Int {
            if let known = numbers[line] { return known }
            numbers[line] = numbers.count
            return numbers.count - 1
        }
        let oldNumbers = old.map(number)
        let newNumbers = new.map(number)
        var counts = [Match](repeating: (0, 0), count: numbers.count)
        for line in oldNumbers { counts[line].old += 1 }
        for line in newNumbers { counts[line].new += 1 }
        // A line that the other value lacks cannot match.
        let oldPlaces = old.indices.filter { counts[oldNumbers[$0]].new > 0 }
        let newPlaces = new.indices.filter { counts[newNumbers[$0]].old > 0 }
        let left = oldPlaces.map { oldNumbers[$0] }
        let right = newPlaces.map { newNumbers[$0] }
        var places = [Int](repeating: 0, count: numbers.count)
        for place in right.indices { places[right[place]] = place }
        let unique: [Match] = left.indices.filter { counts[left[$0]] == (1, 1) }
            .map { ($0, places[left[$0]]) }
        var found: [Match] = []
        var next: Match = (0, 0)
        for anchor in longestAscending(unique) {
            match(left[next.old..<anchor.old], right[next.new..<anchor.new], into: &found)
            found.append(anchor)
            next = (anchor.old + 1, anchor.new + 1)
        }
        match(left[next.old...], right[next.new...], into: &found)
        return found.map { (oldPlaces[$0.old], newPlaces[$0.new]) }
    }

    /// Returns the most matches that have the same order in both values.
    private static func longestAscending(_ matches: [Match]) -> [Match] {
        // For each length, the last match of the best series so far.
        var ends: [Int] = []
        var previous: [Int?] = []
        for (place, match) in matches.enumerated() {
            var low = 0
            var high = ends.count
            while low < high {
                let middle = (low + high) / 2
                if matches[ends[middle]].new < match.new { low = middle + 1 } else { high = middle }
            }
            previous.append(low > 0 ? ends[low - 1] : nil)
            if low == ends.count { ends.append(place) } else { ends[low] = place }
        }
        guard let last = ends.last else { return [] }
        return sequence(first: last) { previous[$0] }.reversed().map { matches[$0] }
    }

    /// Appends the matches within a gap.
    private static func match(
        _ oldGap: ArraySlice<Int>, _ newGap: ArraySlice<Int>, into found: inout [Match]
    ) {
        let tail = zip(oldGap.reversed(), newGap.reversed()).prefix { $0 == $1 }.count
        var old = oldGap.dropLast(tail)
        var new = newGap.dropLast(tail)
        while !old.isEmpty, !new.isEmpty {
            var next: Match = (old.startIndex, new.startIndex)
            var window: [Match] = [next]
            if old.first != new.first {
                window = difference(old.prefix(windowLines), new.prefix(windowLines))
                // Matches in the second half of a window may be wrong, because it is cut off.
                let middle: Match = (next.old + windowLines / 2, next.new + windowLines / 2)
                if let late = window.firstIndex(where: {
                    $0.old >= middle.old || $0.new >= middle.new
                }) {
                    window.removeLast(window.count - late - 1)
                } else {
                    next = (min(middle.old, old.endIndex), min(middle.new, new.endIndex))
                }
            }
            found += window
            let last: Match = window.last ?? (-1, -1)
            old = old[max(next.old, last.old + 1)...]
            new = new[max(next.new, last.new + 1)...]
        }
        found += zip(oldGap.indices.suffix(tail), newGap.indices.suffix(tail)).map { ($0, $1) }
    }

    private static func difference(_ old: ArraySlice<Int>, _ new: ArraySlice<Int>) -> [Match] {
        var oldPlaces: [Int?] = Array(old.indices)
        var newPlaces: [Int?] = Array(new.indices)
        for change in Array(new).difference(from: Array(old)) {
            switch change {
            case .remove(let offset, _, _): oldPlaces[offset] = nil
            case .insert(let offset, _, _): newPlaces[offset] = nil
            }
        }
        return zip(oldPlaces.compactMap(\.self), newPlaces.compactMap(\.self)).map { ($0, $1) }
    }
}

//  The free pages, as a bit map.

/// The set of the free pages of a database file.
///
/// Each transaction begins its search at the lowest page, so that the end of the file tends to
/// become free. Each further search continues after the last result, so that pages which are
/// written together are adjacent.
struct FreePages {
    private var words: [UInt64] = []
    private(set) var count = 0
    /// The start of the next search.
    private var hint = 0
    /// A length for which a search has found no adjacent free pages, so that searches for this
    /// length or more can fail at once. It is reset when a page is freed.
    private var missingRun = Int.max

    /// Marks a range as free; some of its pages may be free already.
    mutating func insert(_ run: PageRun) {
        precondition(run.first >= Format.firstTreePage && run.count > 0)
        let end = Int(run.end)
        if words.count * 64 < end {
            words += [UInt64](repeating: 0, count: (end + 63) / 64 - words.count)
        }
        for page in Int(run.first)..<end {
            let bit = UInt64(1) << UInt64(page & 63)
            if words[page >> 6] & bit == 0 {
                words[page >> 6] |= bit
                count += 1
            }
        }
        missingRun = Int.max
    }

    func contains(_ page: UInt64) -> Bool {
        Int(page >> 6) < words.count && words[Int(page >> 6)] >> (page & 63) & 1 == 1
    }

    /// Lets the next search begin at the lowest page.
    mutating func rewind() { hint = 0 }

    /// Allocates `number` adjacent pages, and returns the first one; `nil` if there are no such
    /// pages.
    ///
    /// - Parameter limit: the number of a page in use. Only pages before it are allocated.
    mutating func take(_ number: Int, before limit: UInt64 = .max) -> UInt64? {
        precondition(number > 0)
        guard count >= number, number < missingRun else { return nil }
        let end = min(words.count * 64, Int(clamping: limit))
        let start = min(hint, end)
        guard
            let first = findRun(number, from: start, to: end)
                ?? findRun(number, from: 0, to: min(end, start + number))
        else {
            if limit == .max { missingRun = number }
            return nil
        }
        remove(PageRun(first: UInt64(first), count: number))
        hint = first + number
        return UInt64(first)
    }

    /// Takes all adjacent pages directly before `end`; nil if there are none.
    mutating func takeTail(before end: UInt64) -> PageRun? {
        var first = end
        while first > 0, contains(first - 1) { first -= 1 }
        guard first < end else { return nil }
        let run = PageRun(first: first, count: Int(end - first))
        remove(run)
        return run
    }

    private mutating func remove(_ run: PageRun) {
        for page in Int(run.first)..<Int(run.end) {
            words[page >> 6] &= ~(UInt64(1) << UInt64(page & 63))
        }
        count -= run.count
    }

    private func findRun(_ number: Int, from start: Int, to end: Int) -> Int? {
        var position = start
        while position < end {
            let first = next(isFree: true, from: position)
            guard first < end else { return nil }
            if number == 1 { return first }
            let last = next(isFree: false, from: first)
            if last - first >= number { return first }
            position = last
        }
        return nil
    }

    /// Returns the first free or used page from `position` on, or the end if there is none.
    private func next(isFree: Bool, from position: Int) -> Int {
        var index = position >> 6
        guard index < words.count else { return words.count * 64 }
        var word = (isFree ? words[index] : ~words[index]) >> UInt64(position & 63)
        if word != 0 { return position + word.trailingZeroBitCount }
        index += 1
        while index < words.count {
            word = isFree ? words[index] : ~words[index]
            if word != 0 { return index * 64 + word.trailingZeroBitCount }
            index += 1
        }
        return words.count * 64
    }
}

/// The set of pages that a walk has visited.
struct PageSet {
    private var words: [UInt64]

    init(highWater: UInt64) {
        words = [UInt64](repeating: 0, count: Int(highWater >> 6) + 1)
    }

    /// Adds adjacent pages. Returns false if one of them was already in the set.
    mutating func insert(_ run: PageRun) -> Bool {
        var isNew = true
        for page in Int(run.first)..<Int(run.end) {
            let bit = UInt64(1) << UInt64(page & 63)
            if words[page >> 6] & bit != 0 { isNew = false }
            words[page >> 6] |= bit
        }
        return isNew
    }

    func contains(_ page: UInt64) -> Bool { words[Int(page >> 6)] >> (page & 63) & 1 == 1 }
}

//  Sorts by keys and values without comparing them. A comparison of two texts follows two pointers
//  and passes their common prefix again; here each part of a text is read once.

/// A value whose order is that of a sequence of words.
package protocol RadixKey: Comparable {
    /// Returns the word at `level`. It is asked only for a level that the value reaches.
    func word(at level: Int) -> UInt64
    /// Returns whether a value with this word has a further one.
    static func continues(after word: UInt64) -> Bool
}

extension Int64: RadixKey {
    package func word(at level: Int) -> UInt64 { UInt64(bitPattern: self ^ .min) }
    package static func continues(after word: UInt64) -> Bool { false }
}

extension Bytes: RadixKey {
    package func word(at level: Int) -> UInt64 { withUnsafeBytes { Self.word(of: $0, at: level) } }

    /// Returns seven bytes of `text`, followed by the number of the remaining ones up to eight.
    package static func word(of text: UnsafeRawBufferPointer, at level: Int) -> UInt64 {
        KeyOrder.prefix(text, from: 7 * level) & ~0xFF | UInt64(min(text.count - 7 * level, 8))
    }

    package static func continues(after word: UInt64) -> Bool { word & 0xFF == 8 }
}

extension Array {
    /// Returns the elements in the order of their keys. Those with equal keys keep their order.
    /// Takes `RadixSort.bytesPerElement` beside the result.
    package func sorted<Key: RadixKey>(byKey key: (Element) -> Key, isDescending: Bool = false)
        -> [Element]
    {
        let mask: UInt64 = isDescending ? .max : 0
        return withUnsafeBufferPointer { elements in
            RadixSort.order(count: count) { position, level in
                key(elements[position]).word(at: level) ^ mask
            } continues: {
                Key.continues(after: $0 ^ mask)
            }.map { elements[$0.position] }
        }
    }
}

extension Sequence where Element: RadixKey {
    /// Has the result of `sorted()`, and is several times faster for many elements.
    package func radixSorted() -> [Element] { Array(self).sorted(byKey: { $0 }) }
}

/// A stable radix sort that begins with the most significant digit.
package enum RadixSort {
    struct Item {
        var word: UInt64
        let position: Int
    }

    private typealias Items = UnsafeMutableBufferPointer<Item>

    package static var bytesPerElement: Int { 2 * MemoryLayout<Item>.stride }
    /// Up to this many items are sorted by insertion.
    private static var fewItems: Int { 24 }

    /// Returns the positions `0..<count` in the order of their words.
    static func order(
        count: Int, word: (_ position: Int, _ level: Int) -> UInt64, continues: (UInt64) -> Bool
    ) -> [Item] {
        var result = (0..<count).map { Item(word: 0, position: $0) }
        let spare = Items.allocate(capacity: count)
        defer { spare.deallocate() }
        result.withUnsafeMutableBufferPointer { all in
            // Long equal values have too many levels for recursion.
            var open = [(range: 0..<count, level: 0)]
            while let (range, level) = open.popLast() {
                let items = Items(rebasing: all[range])
                for place in items.indices {
                    items[place].word = word(items[place].position, level)
                }
                sort(items, spare: spare)
                var start = range.lowerBound
                while start < range.upperBound {
                    var end = start + 1
                    while end < range.upperBound, all[end].word == all[start].word { end += 1 }
                    if end - start > 1, continues(all[start].word) {
                        open.append((start..<end, level + 1))
                    }
                    start = end
                }
            }
        }
        return result
    }

    /// Sorts by the words. Each call takes the highest eight bits in which they differ.
    private static func sort(_ items: Items, spare: Items) {
        guard items.count > fewItems else { return sortByInsertion(items) }
        var differences: UInt64 = 0
        for item in items { differences |= item.word ^ items[0].word }
        if differences == 0 { return }
        let shift = UInt64(max(0, 56 - differences.leadingZeroBitCount))
        func digit(_ item: Item) -> Int { Int(truncatingIfNeeded: item.word &>> shift) & 0xFF }
        var ends = [Int](repeating: 0, count: 256)
        ends.withUnsafeMutableBufferPointer { ends in
            for item in items { ends[digit(item)] &+= 1 }
            var sum = 0
            for place in ends.indices { (ends[place], sum) = (sum, sum &+ ends[place]) }
            for item in items {
                spare.initializeElement(at: ends[digit(item)], to: item)
                ends[digit(item)] &+= 1
            }
        }
        _ = items.update(fromContentsOf: Items(rebasing: spare[..<items.count]))
        var start = 0
        for end in ends where end > start {
            if end - start > 1 { sort(Items(rebasing: items[start..<end]), spare: spare) }
            start = end
        }
    }

    private static func sortByInsertion(_ items: Items) {
        for next in items.indices.dropFirst() {
            let item = items[next]
            var place = next
            while place > 0, items[place - 1].word > item.word {
                items[place] = items[place - 1]
                place -= 1
            }
            items[place] = item
        }
    }
}

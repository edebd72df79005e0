//  Sorts by keys and values without comparing them. A comparison of two texts follows two pointers
//  and passes their common prefix again; here each part of a text is read once.

/// A value whose order is that of a sequence of words.
@usableFromInline
package protocol RadixKey: Comparable {
    /// Returns the word at `level`. It is asked only for a level that the value reaches.
    func word(at level: Int) -> UInt64
    /// Returns whether a value with this word has a further one.
    static func continues(after word: UInt64) -> Bool
}

extension Int64: RadixKey {
    @inlinable
    package func word(at level: Int) -> UInt64 { UInt64(bitPattern: self ^ .min) }
    @inlinable
    package static func continues(after word: UInt64) -> Bool { false }
}

extension Bytes: RadixKey {
    @inlinable
    package func word(at level: Int) -> UInt64 { withUnsafeBytes { Self.word(of: $0, at: level) } }

    /// Returns seven bytes of `text`, followed by the number of the remaining ones up to eight.
    @inlinable
    package static func word(of text: UnsafeRawBufferPointer, at level: Int) -> UInt64 {
        KeyOrder.prefix(text, from: 7 * level) & ~0xFF | UInt64(min(text.count - 7 * level, 8))
    }

    @inlinable
    package static func continues(after word: UInt64) -> Bool { word & 0xFF == 8 }
}

extension Array {
    /// Sorts the elements by their keys. Those with equal keys keep their order. Needs
    /// `RadixSort.bytesPerElement` of further memory.
    @inlinable
    package mutating func sort<Key: RadixKey>(
        byKey key: (Element) -> Key, isDescending: Bool = false
    ) {
        let mask: UInt64 = isDescending ? .max : 0
        withUnsafeMutableBufferPointer { elements in
            var order = RadixSort.order(count: elements.count) { [elements] items, level in
                for place in items.indices {
                    items[place].word = key(elements[items[place].position]).word(at: level) ^ mask
                }
            } continues: {
                Key.continues(after: $0 ^ mask)
            } precedes: { [elements] in
                key(elements[isDescending ? $1 : $0]) < key(elements[isDescending ? $0 : $1])
            }
            // Follows each cycle of the order. Copying the elements would count their references.
            for start in order.indices {
                var place = start
                while case let source = order[place].position, source != place {
                    order[place].position = place
                    if source == start { break }
                    elements.swapAt(place, source)
                    place = source
                }
            }
        }
    }
}

extension Sequence {
    /// Returns the elements in the order of `Array.sort(byKey:)`.
    @inlinable
    package func sorted(byKey key: (Element) -> some RadixKey) -> [Element] {
        var elements = Array(self)
        elements.sort(byKey: key)
        return elements
    }
}

extension Sequence<Bytes> {
    /// Has the result of `sorted()`, and is several times faster for many elements.
    @inlinable
    package func radixSorted() -> [Bytes] { sorted(byKey: { $0 }) }
}

/// A stable radix sort that begins with the most significant digit.
@usableFromInline
package enum RadixSort {
    @usableFromInline
    struct Item {
        @usableFromInline var word: UInt64
        @usableFromInline var position: Int
    }

    @usableFromInline
    typealias Items = UnsafeMutableBufferPointer<Item>

    package static var bytesPerElement: Int { 2 * MemoryLayout<Item>.stride }
    /// Values that are equal in this many words are compared, which passes long runs faster.
    private static var levelsMax: Int { 12 }
    /// Up to this many items are sorted by insertion.
    private static var fewItems: Int { 24 }

    /// Returns the positions `0..<count` in the order of their words.
    ///
    /// - Parameters:
    ///   - load: gives some items their words of a level.
    ///   - precedes: compares the elements at two positions.
    @usableFromInline
    static func order(
        count: Int, load: (Items, _ level: Int) -> Void, continues: (UInt64) -> Bool,
        precedes: (Int, Int) -> Bool
    ) -> [Item] {
        var result = (0..<count).map { Item(word: 0, position: $0) }
        let spare = Items.allocate(capacity: count)
        defer { spare.deallocate() }
        result.withUnsafeMutableBufferPointer { all in
            var open = [(range: 0..<count, level: 0)]
            while let (range, level) = open.popLast() {
                var items = Items(rebasing: all[range])
                guard level < levelsMax else {
                    items.sort { precedes($0.position, $1.position) }
                    continue
                }
                load(items, level)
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
            for place in ends.indices {
                let count = ends[place]
                ends[place] = sum
                sum &+= count
            }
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

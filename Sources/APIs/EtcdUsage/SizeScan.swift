//  Finds the largest keys and prefixes.

import EtcdProto
import RuntimeCore

/// Sums up keys that arrive in order, in a bounded memory.
struct SizeScan: Sendable {
    private static let levelsMax = 3

    /// The largest sizes so far, and some that have been overtaken.
    private struct Ranking {
        private var sizes: [KeySize] = []
        /// A size up to this one cannot be among the largest.
        private var bar: Int64 = 0

        mutating func add(_ key: @autoclosure () -> UsedKeys, bytes: Int64, count: Int64) {
            guard bytes > bar else { return }
            var size = KeySize()
            size.keys = key().shortened
            size.bytes = bytes
            size.count = count
            sizes.append(size)
            guard sizes.count >= 2 * UsageReport.rowsMax else { return }
            sizes = largest(UsageReport.rowsMax)
            bar = sizes.last?.bytes ?? 0
        }

        func largest(_ count: Int) -> [KeySize] {
            Array(sizes.sorted { $0.bytes > $1.bytes }.prefix(count))
        }
    }

    /// The next v3 key; `nil` after the last.
    var position: Bytes? = .empty
    private var keys = Ranking()
    private var prefixes = Ranking()
    private var count: Int64 = 0
    /// The prefixes of the last key, the shortest first.
    private var levels: [(length: Int, bytes: Int64, count: Int64)] = []
    /// The longest of these prefixes.
    private var path: [UInt8] = []
    /// The text before the number in the last key without slashes, and the sums of such keys.
    private var word: (text: [UInt8], bytes: Int64, count: Int64) = ([], 0, 0)
    private var isV2 = false

    mutating func add(_ key: UnsafeRawBufferPointer, valueBytes: Int, isV2: Bool) {
        if isV2 != self.isV2 { closeAll() }
        self.isV2 = isV2
        let bytes = Int64(key.count + valueBytes)
        count += 1
        keys.add(UsedKeys(Bytes(Array(key)), isV2: isV2), bytes: bytes, count: 1)
        var start = 0
        var level = 0
        while level < Self.levelsMax {
            let end = RangeEnd.prefixLength(in: key, after: start)
            guard end > start, end <= key.count else { break }
            guard key[end - 1] == UInt8(ascii: "/") else {
                if level == 0, end < key.count { add(word: key[..<end], bytes: bytes) }
                break
            }
            if level >= levels.count || levels[level].length != end
                || !path[start..<end].elementsEqual(key[start..<end])
            {
                close(from: level)
                path += key[start..<end]
                levels.append((end, 0, 0))
            }
            levels[level].bytes += bytes
            levels[level].count += 1
            level += 1
            start = end
        }
    }

    private mutating func add(word text: Slice<UnsafeRawBufferPointer>, bytes: Int64) {
        if !word.text.elementsEqual(text) { beginWord(Array(text)) }
        word.bytes += bytes
        word.count += 1
    }

    private mutating func beginWord(_ text: [UInt8]) {
        let last = exchange(&word, with: (text, 0, 0))
        prefixes.add(UsedKeys(Bytes(last.text), isV2: isV2), bytes: last.bytes, count: last.count)
    }

    private mutating func closeAll() {
        close(from: 0)
        beginWord([])
    }

    private mutating func close(from level: Int) {
        while levels.count > level, let last = levels.popLast() {
            prefixes.add(UsedKeys(Bytes(path), isV2: isV2), bytes: last.bytes, count: last.count)
            path.removeLast(last.length - (levels.last?.length ?? 0))
        }
    }

    func sizes(limit: Int) -> KeySizes {
        var scan = self
        scan.closeAll()
        var sizes = KeySizes()
        sizes.keys = keys.largest(limit)
        sizes.prefixes = scan.prefixes.largest(limit)
        sizes.measuredCount = count
        sizes.isPartial = position != nil
        return sizes
    }
}

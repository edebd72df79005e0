//  Key values that are copied from the database to responses without decoding them.

import Protobuf
package import RuntimeCore

/// A list of `KeyValue` in encoded form.
package struct KeyValueList: Sendable {
    /// The encoded elements, each with its length and the tag of field 2. That is the list's field
    /// number in `RangeResponse`, where most lists are used.
    private var frames: Bytes { shared ?? Bytes(appended) }
    private var appended: [UInt8] = []
    /// Replaces `appended` in a list that is a slice of a decoded message.
    private var shared: Bytes?
    /// The elements after those of `frames`.
    private var rest: Rest?
    package private(set) var count = 0

    private final class Rest: Sendable {
        let records: StoredRecords

        init(_ records: StoredRecords) { self.records = records }
    }

    private static let field = 2
    private static let tag: UInt8 = 2 << 3 | 2

    package init() {}

    /// Creates a list without a copy. `frames` must be `count` valid elements of field 2, each with
    /// a tag of one byte.
    init(sharing frames: Bytes, count: Int) {
        shared = frames
        self.count = count
    }

    private var frameBytes: Int { shared?.count ?? appended.count }

    package var isEmpty: Bool { count == 0 }

    /// The size of all elements with tag and length.
    package var encodedBytes: Int { frameBytes + (rest?.records.encodedBytes ?? 0) }

    /// The heap memory that the list retains.
    package var memoryBytes: Int { frameBytes + (rest?.records.memoryBytes ?? 0) }

    /// Whether some elements are still in the database.
    package var isInPlace: Bool { rest != nil }

    /// Reserves room for elements of this total size, including their tags and lengths.
    package mutating func reserve(bytes: Int) { appended.reserveCapacity(bytes) }

    /// Appends an encoded `KeyValue`, which must be valid: readers get an empty element for an
    /// invalid one.
    package mutating func append(record: UnsafeRawBufferPointer) {
        beginElement()
        appended.appendVarint(UInt64(record.count))
        appended.append(contentsOf: record)
        count += 1
    }

    package mutating func append(_ keyValue: KeyValue) {
        beginElement()
        appended.appendVarint(UInt64(keyValue.encodedSize))
        keyValue.encode(into: &appended)
        count += 1
    }

    private mutating func beginElement() {
        if let slice = shared.take() { appended = slice.array }
        appended.append(Self.tag)
    }

    /// Appends records that are not copied. They must be the last ones of the list.
    package mutating func append(_ records: StoredRecords) {
        precondition(rest == nil, "the list is complete")
        count += records.count
        rest = Rest(records)
    }

    /// Passes the encoded elements to `body`, in order.
    package func forEachRecord(_ body: (Bytes) -> Void) {
        var iterator = makeIterator()
        while let record = iterator.nextRecord() { body(record.bytes) }
    }

    /// The bounds of the element at `position`, without tag and length.
    private func recordBounds(at position: Int) -> (start: Int, end: Int) {
        let frames = frames
        var length = 0
        var shift = 0
        var start = position + 1
        while true {
            let byte = frames[start]
            start += 1
            length |= Int(byte & 0x7F) << shift
            if byte < 0x80 { return (start, start + length) }
            shift += 7
        }
    }

    // MARK: encoding

    func framedSize(field: Int) -> Int {
        precondition(field < 16, "the tag takes one byte")
        return encodedBytes
    }

    /// Returns `frames` with the tag of `field`.
    private func frames(field: Int) -> Bytes {
        if field == Self.field { return frames }
        var frames = frames.array
        var position = 0
        while position < frames.count {
            frames[position] = UInt8(field << 3 | 2)
            position = recordBounds(at: position).end
        }
        return Bytes(frames)
    }

    /// Passes all elements to `body`, in parts, with the tag of `field`.
    func withFrames(field: Int, _ body: (UnsafeRawBufferPointer) -> Void) {
        frames(field: field).withUnsafeBytes { body($0) }
        guard let records = rest?.records else { return }
        for index in 0..<records.count {
            records.withRecord(index) { record in
                FrameHead(field: field, count: record.count).withUnsafeBytes(body)
                body(record)
            }
        }
    }

    /// Encodes the elements as a field of a response, in parts.
    package struct Reader: Sendable {
        private var list: KeyValueList
        private let field: Int
        private var framesRead = 0
        /// The next stored record, and how much of it has been read.
        private var index = 0
        private var recordRead = 0

        package init(_ list: KeyValueList, field: Int) {
            self.list = list
            self.field = field
            self.list.shared = list.frames(field: field)
            self.list.appended = []
        }

        package var isAtEnd: Bool {
            framesRead == list.frames.count && index == (list.rest?.records.count ?? 0)
        }

        /// Appends the next bytes: at most a few more than `limit`.
        package mutating func read(into output: inout [UInt8], limit: Int) {
            let end = output.count + limit
            let frames = list.frames.dropFirst(framesRead).prefix(limit)
            output.append(contentsOf: frames)
            framesRead += frames.count
            guard let records = list.rest?.records else { return }
            while output.count < end, index < records.count {
                let isRead = records.withRecord(index) { record in
                    if recordRead == 0 {
                        FrameHead(field: field, count: record.count)
                            .withUnsafeBytes { output.append(contentsOf: $0) }
                    }
                    // At least one byte, because 0 means that the head has not been written.
                    let part = record[recordRead...].prefix(Swift.max(1, end - output.count))
                    output.append(contentsOf: UnsafeRawBufferPointer(rebasing: part))
                    recordRead += part.count
                    return recordRead == record.count
                }
                guard isRead else { return }
                index += 1
                recordRead = 0
            }
        }
    }
}

extension KeyValueList: Hashable {
    package static func == (left: KeyValueList, right: KeyValueList) -> Bool {
        left.allFrames == right.allFrames
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(allFrames) }

    private var allFrames: [UInt8] {
        guard rest != nil else { return frames.array }
        var output: [UInt8] = []
        withFrames(field: Self.field) { output.append(contentsOf: $0) }
        return output
    }
}

extension KeyValueList: Sequence, ExpressibleByArrayLiteral {
    package init(arrayLiteral elements: KeyValue...) { self.init(elements) }

    package init(_ elements: some Sequence<KeyValue>) {
        self.init()
        for element in elements { append(element) }
    }

    package var underestimatedCount: Int { count }

    package func makeIterator() -> Iterator { Iterator(self) }

    /// Decodes the elements one by one.
    package struct Iterator: IteratorProtocol, Sendable {
        private let list: KeyValueList
        private let bytes: Bytes
        private var position = 0
        private var index = 0

        fileprivate init(_ list: KeyValueList) {
            self.list = list
            bytes = list.frames
        }

        package mutating func next() -> KeyValue? {
            nextRecord().map { (try? KeyValue(decoding: $0.bytes)) ?? KeyValue() }
        }

        /// Returns the next element without decoding or copying it.
        package mutating func nextRecord() -> StoredBytes? {
            if position < bytes.count {
                let (start, end) = list.recordBounds(at: position)
                position = end
                return .heap(bytes[start..<end])
            }
            guard let records = list.rest?.records, index < records.count else { return nil }
            index += 1
            return records[index - 1]
        }
    }

    package var first: KeyValue? {
        var iterator = makeIterator()
        return iterator.next()
    }

    /// The last element. The other elements are not decoded.
    package var last: KeyValue? {
        var last: Bytes?
        if let records = rest?.records, records.count > 0 {
            last = records.withRecord(records.count - 1) { Bytes(Array($0)) }
        } else {
            forEachRecord { last = $0 }
        }
        return last.map { (try? KeyValue(decoding: $0)) ?? KeyValue() }
    }
}

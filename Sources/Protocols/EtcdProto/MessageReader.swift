//  The visitor that reads protobuf's wire format.

import Protobuf
package import RuntimeCore

/// Decodes the fields of a message and of its nested messages with a `ProtobufReader`. Stores the
/// first error instead of throwing it, as `FieldVisitor` requires.
///
/// The message's `visit` method offers its fields to the reader one by one. The reader decodes the
/// current field of the input when it is offered the field with the same number. All encoders write
/// fields in ascending order, so one call of `visit` normally decodes the whole message.
package struct MessageReader: FieldVisitor {
    /// How strictly text and nesting are checked.
    enum Strictness {
        /// For messages from clients and peers.
        case strict
        /// For data that a member has already written to its WAL or database, and that must be
        /// accepted. etcd accepts any bytes as text, and tells such names apart, so strings are
        /// `ExactText`.
        case stored
    }

    /// The maximum depth of nested messages. A nested transaction adds two levels. The default
    /// limit of operations allows 128 nested transactions. A higher setting allows more, but only
    /// up to this depth, because deeper nesting could overflow the stack.
    package static let depthMax = 300
    /// The maximum depth in stored data. It is higher, because a Raft entry adds a level to each
    /// request, and etcd may have accepted deeper requests.
    private static let storedDepthMax = 1_000

    private var reader: ProtobufReader
    /// The number of the current field; 0 at the end of the message and after an error.
    private(set) var number = 0
    private var depth = 0
    private let strictness: Strictness
    /// The first error. Nothing is read after it.
    private(set) var failure: ProtobufError?

    init(_ bytes: Bytes, _ strictness: Strictness = .strict) {
        self.strictness = strictness
        reader = ProtobufReader(bytes)
    }

    /// Reads all remaining fields into the message.
    mutating func fill<M: ProtobufMessage>(_ message: inout M) {
        next()
        while number != 0 {
            let before = reader.offset
            message.visit(&self)
            // The message has not read the field, so it is unknown: skip it.
            if reader.offset == before, number != 0 { skip() }
        }
    }

    // MARK: fields

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout Int64) {
        while self.number == number { value = Int64(bitPattern: takeVarint()) }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt64) {
        while self.number == number { value = takeVarint() }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout UInt32) {
        while self.number == number { value = UInt32(truncatingIfNeeded: takeVarint()) }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bool) {
        while self.number == number { value = takeVarint() != 0 }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout String) {
        while self.number == number { value = takeText() }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ value: inout Bytes) {
        while self.number == number { value = takeBytes() }
    }

    package mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ value: inout E
    ) {
        while self.number == number { value = Self.decode(takeVarint()) }
    }

    /// Reads a nested message. If the field occurs again, its content is merged into the message.
    package mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: inout M?
    ) {
        while self.number == number {
            var message = value ?? M()
            take(&message)
            value = message
        }
    }

    // MARK: repeated fields

    package mutating func field(_ number: Int, _ name: StaticString, _ list: inout [String]) {
        while self.number == number { list.append(takeText()) }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ list: inout [Bytes]) {
        while self.number == number { list.append(takeBytes()) }
    }

    /// Reads a repeated enum field, packed or not.
    package mutating func field<E: OpenEnum>(
        _ number: Int, _ name: StaticString, _ list: inout [E]
    ) {
        while self.number == number {
            do {
                try reader.forEachUnsigned { list.append(Self.decode($0)) }
            } catch {
                fail(error)
            }
            next()
        }
    }

    package mutating func field<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ list: inout [M]
    ) {
        while self.number == number {
            var message = M()
            take(&message)
            list.append(message)
        }
    }

    package mutating func field(_ number: Int, _ name: StaticString, _ list: inout KeyValueList) {
        if self.number == number, number == 2, list.isEmpty { list = takeSharedList() }
        // The list is most of its message. Growing it step by step would take thrice its size.
        if self.number == number, list.isEmpty { list.reserve(bytes: reader.bytesLeft + 1) }
        while self.number == number {
            let record = takeBytes()
            do throws(ProtobufError) {
                _ = try KeyValue(decoding: record)
                record.withUnsafeBytes { list.append(record: $0) }
            } catch {
                fail(error)
            }
        }
    }

    /// Reads elements of field 2 as a slice of the input, so that a long list is not held twice.
    /// Stops before an element that is invalid, or whose tag or length is longer than necessary.
    private mutating func takeSharedList() -> KeyValueList {
        var frames = Bytes.empty
        var count = 0
        while number == 2 {
            var rest = self
            let record = rest.takeBytes()
            guard rest.failure == nil, (try? KeyValue(decoding: record)) != nil else { break }
            let head = FrameHead(field: 2, count: record.count)
            let start = record.start - head.count
            guard start >= 0, count == 0 || start == frames.end,
                head.withUnsafeBytes({ $0.elementsEqual(record.storage[start..<record.start]) })
            else { break }
            frames = Bytes(record.storage)[(count == 0 ? start : frames.start)..<record.end]
            count += 1
            self = rest
        }
        return count == 0 ? KeyValueList() : KeyValueList(sharing: frames, count: count)
    }

    // MARK: oneofs

    package mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Int64?, _ set: (Int64) -> Void
    ) {
        while self.number == number { set(Int64(bitPattern: takeVarint())) }
    }

    package mutating func choice(
        _ number: Int, _ name: StaticString, _ value: Bytes?, _ set: (Bytes) -> Void
    ) {
        while self.number == number { set(takeBytes()) }
    }

    package mutating func choice<M: ProtobufMessage>(
        _ number: Int, _ name: StaticString, _ value: M?, _ set: (M) -> Void
    ) {
        while self.number == number {
            var message = M()
            take(&message)
            set(message)
        }
    }

    // MARK: values of the current field; each call advances to the next field

    private mutating func takeVarint() -> UInt64 {
        var value: UInt64 = 0
        do { value = try reader.unsigned() } catch { fail(error) }
        next()
        return value
    }

    mutating func takeBytes() -> Bytes {
        do {
            let content = try reader.bytes()
            next()
            return content
        } catch {
            fail(error)
            return .empty
        }
    }

    private mutating func takeText() -> String {
        let field = number
        let content = takeBytes()
        if let text = content.withUnsafeBytes({ String(validating: $0, as: UTF8.self) }) {
            if strictness != .stored || !ExactText.hasEscape(text) { return text }
        }
        if strictness == .stored { return ExactText.text(content.array) }
        fail(.invalidText(field: field))
        return ""
    }

    private mutating func take<M: ProtobufMessage>(_ message: inout M) {
        let outerEnd: Int
        do { outerEnd = try reader.enter() } catch { return fail(error) }
        guard depth < depthMax else { return fail(.nestedTooDeeply) }
        depth += 1
        message.merge(&self)
        depth -= 1
        reader.leave(outerEnd)
        next()
    }

    private var depthMax: Int {
        strictness == .strict ? MessageReader.depthMax : MessageReader.storedDepthMax
    }

    mutating func takeMessage<M: ProtobufMessage>(_ type: M.Type) -> M {
        var message = M()
        take(&message)
        return message
    }

    private static func decode<E: OpenEnum>(_ value: UInt64) -> E {
        E(rawValue: Int32(truncatingIfNeeded: value))
    }

    // MARK: from field to field

    /// Stores the error and ends the message and all enclosing ones.
    @inline(never)
    private mutating func fail(_ error: ProtobufError) {
        if failure == nil { failure = error }
        number = 0
    }

    /// Advances to the next field of the message, unless an error has occurred.
    mutating func next() {
        guard failure == nil else { return }
        do { number = try reader.next() ?? 0 } catch { fail(error) }
    }

    private mutating func skip() {
        do { try reader.skip() } catch { fail(error) }
        next()
    }
}

//  The parts of watch responses that members and proxies share.

import Protobuf
package import RuntimeCore

/// An `Event` whose key values are encoded already.
package struct EncodedEvent: Sendable {
    package let isDelete: Bool
    /// The encoded KeyValue, without `addedRevision`.
    let record: StoredBytes
    /// The `mod_revision` that follows the record, which lacks it if it is that of a deletion.
    /// Otherwise it is 0.
    let addedRevision: Int64
    package let previous: StoredBytes?

    package init(
        isDelete: Bool, kv: StoredBytes, addedRevision: Int64 = 0, previous: StoredBytes? = nil
    ) {
        self.isDelete = isDelete
        record = kv
        self.addedRevision = addedRevision
        self.previous = previous
    }

    /// The encoded KeyValue.
    package var kv: StoredBytes {
        if addedRevision == 0 { return record }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(kvBytes)
        appendKV(to: &bytes)
        return .heap(Bytes(bytes))
    }

    private var kvBytes: Int {
        record.count + (addedRevision == 0 ? 0 : ProtobufSize.field(3, UInt64(addedRevision)))
    }

    private func appendKV(to output: inout [UInt8]) {
        record.append(to: &output)
        if addedRevision != 0 { output.appendField(3, signed: addedRevision) }
    }

    /// The size of the `Event`.
    package var messageBytes: Int {
        (isDelete ? ProtobufSize.field(1, 1) : 0) + ProtobufSize.field(2, count: kvBytes)
            + (previous.map { ProtobufSize.field(3, count: $0.count) } ?? 0)
    }

    /// The size as an element of `WatchResponse.events`, with tag and length.
    package var byteCount: Int { ProtobufSize.field(11, count: messageBytes) }

    /// The memory that the event takes in a list.
    package var memoryBytes: Int {
        MemoryLayout<Self>.stride + record.memoryBytes + (previous?.memoryBytes ?? 0)
    }

    var isInPlace: Bool { record.isInPlace || previous?.isInPlace == true }

    /// The same event, without references to the database.
    package var copied: EncodedEvent {
        EncodedEvent(
            isDelete: isDelete, kv: .heap(record.bytes), addedRevision: addedRevision,
            previous: previous.map { .heap($0.bytes) })
    }

    func append(to output: inout [UInt8]) {
        output.appendHeader(11, count: messageBytes)
        if isDelete { output.appendField(1, 1) }
        output.appendHeader(2, count: kvBytes)
        appendKV(to: &output)
        guard let previous else { return }
        output.appendHeader(3, count: previous.count)
        previous.append(to: &output)
    }
}

/// The events of one watch response. A response consists of its other fields, followed by the
/// events in order; it may be fragmented between any two events.
///
/// The object is immutable, so all watchers that receive the same events share it. It counts
/// against the memory budget once, until the last of them has sent it.
package final class EncodedEvents: Sendable {
    private let events: EventList
    private let budget: MemoryBudget?
    /// The encoded size of all events.
    package var byteCount: Int { events.byteCount }
    package var memoryBytes: Int { events.memoryBytes }
    /// Whether some records are still in the database.
    package var isInPlace: Bool { events.isInPlace }

    /// Creates a list, which must not be empty. A short list copies its records out of the
    /// database, so that an event loop can send it without waiting for the disk.
    package init(_ events: EventList, budget: MemoryBudget? = nil) {
        precondition(events.count > 0)
        let copies = events.isInPlace && events.byteCount <= Limits.copiedResponseBytesMax
        self.events = copies ? EventList((0..<events.count).map { events[$0].copied }) : events
        self.budget = budget
        budget?.add(memoryBytes, .events)
    }

    package convenience init(_ events: [EncodedEvent], budget: MemoryBudget? = nil) {
        self.init(EventList(events), budget: budget)
    }

    deinit { budget?.add(-memoryBytes, .events) }

    package var count: Int { events.count }

    package subscript(position: Int) -> EncodedEvent { events[position] }

    /// Appends events as field 11 of `WatchResponse`.
    package func append(_ range: Range<Int>, to output: inout [UInt8]) {
        for position in range { events[position].append(to: &output) }
    }

    /// Divides the events into fragments of less than `bytes`; a larger event is a fragment of its
    /// own.
    package func fragments(below bytes: Int) -> [Range<Int>] {
        if byteCount < bytes { return [0..<count] }
        var fragments: [Range<Int>] = []
        var start = 0
        var size = 0
        for position in 0..<count {
            let next = self[position].byteCount
            if position > start, size + next >= bytes {
                fragments.append(start..<position)
                start = position
                size = 0
            }
            size += next
        }
        fragments.append(start..<count)
        return fragments
    }
}

/// Why a watcher could not be created, with the same text as etcd.
package enum WatchCancelReason {
    package static let emptyRange = "mvcc: watcher range is empty"
    package static let duplicateID = "mvcc: duplicate watch ID provided on the WatchStream"
    package static let compacted = "etcdserver: mvcc: required revision has been compacted"
}

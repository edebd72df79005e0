//  Encodes events once for all watchers that receive them.

import EtcdProto
import Protobuf
import RuntimeCore

extension StoreEvent {
    /// Returns this event encoded as one element of `WatchResponse.events`. `previous` is the
    /// encoded KeyValue for its field `prev_kv`.
    func frame(previous: Bytes? = nil) -> Bytes {
        // The stored record of a deletion contains only the key; its event also needs the revision.
        let kvSize =
            isDelete
            ? ProtobufSize.field(1, count: key.count)
                + ProtobufSize.field(3, UInt64(bitPattern: modRevision)) : record.count
        var size = ProtobufSize.field(2, count: kvSize)
        if isDelete { size += ProtobufSize.field(1, 1) }
        if let previous { size += ProtobufSize.field(3, count: previous.count) }
        var frame: [UInt8] = []
        frame.reserveCapacity(ProtobufSize.field(11, count: size))
        frame.appendHeader(11, count: size)
        if isDelete { frame.appendField(1, 1) }
        frame.appendHeader(2, count: kvSize)
        if isDelete {
            frame.appendField(1, key)
            frame.appendField(3, signed: modRevision)
        } else {
            frame.append(contentsOf: record)
        }
        if let previous { frame.appendField(3, previous) }
        return Bytes(frame)
    }

    /// Whether the key may have had a value before; false for the first put of a key.
    var mayHavePrevious: Bool { isDelete || createRevision != modRevision }
}

/// Encodes one event for many watchers. Each of its two forms, with and without the previous value,
/// is encoded only once, when the first watcher needs it.
struct EventEncoder {
    let event: StoreEvent
    private var plain: EncodedEvents?
    private var withPrevious: EncodedEvents?

    init(_ event: StoreEvent) { self.event = event }

    mutating func encoded(previousFrom history: (any WatchHistory)?) -> EncodedEvents {
        guard let history, event.mayHavePrevious else {
            if let plain { return plain }
            let made = EncodedEvents(event.frame())
            plain = made
            return made
        }
        if let withPrevious { return withPrevious }
        let made: EncodedEvents
        if let previous = history.previousValue(of: event.key, before: event.modRevision) {
            made = EncodedEvents(event.frame(previous: previous))
        } else {
            made = encoded(previousFrom: nil)
        }
        withPrevious = made
        return made
    }
}

/// Encodes the events of one revision, of which each watcher may receive a different subset.
struct RevisionEncoder {
    private var events: [EventEncoder]
    private var allPlain: EncodedEvents?
    private var allWithPrevious: EncodedEvents?

    init(_ events: [StoreEvent]) { self.events = events.map { EventEncoder($0) } }

    subscript(position: Int32) -> StoreEvent { events[Int(position)].event }

    /// Returns the encoded events at `positions`, which must be ascending and not empty. They
    /// include their previous values if `history` is given.
    mutating func encoded(
        _ positions: [Int32], previousFrom history: (any WatchHistory)?
    ) -> EncodedEvents {
        if positions.count == 1 {
            return events[Int(positions[0])].encoded(previousFrom: history)
        }
        let isAll = positions.count == events.count
        if isAll, let made = history == nil ? allPlain : allWithPrevious { return made }
        let made = EncodedEvents(
            positions.map { events[Int($0)].encoded(previousFrom: history)[0] })
        if isAll {
            if history == nil { allPlain = made } else { allWithPrevious = made }
        }
        return made
    }
}

//  The events of one response of a member, encoded once for all clients that receive them.

import EtcdProto
import Protobuf
import RuntimeCore

struct SharedEvents: Sendable {
    let header: ResponseHeader
    /// The revision and the type of each event.
    private let events: [(revision: Int64, type: Event.EventType)]
    private let complete: EncodedEvents
    /// The same events as in `complete`, but without their previous values.
    private let plain: EncodedEvents

    /// `events` must not be empty, and must be in the order of their revisions.
    init(_ events: [Event], header: ResponseHeader) {
        self.header = header
        self.events = events.map { ($0.kv?.modRevision ?? 0, $0.type) }
        complete = EncodedEvents(events.map(SharedEvents.frame))
        if events.contains(where: { $0.prevKV != nil }) {
            plain = EncodedEvents(
                events.map { SharedEvents.frame(Event(type: $0.type, kv: $0.kv)) })
        } else {
            plain = complete
        }
    }

    /// An element of `WatchResponse.events` with tag and length.
    private static func frame(_ event: Event) -> Bytes {
        var frame: [UInt8] = []
        let size = event.encodedSize
        frame.appendHeader(11, count: size)
        event.encode(into: &frame, size: size)
        return Bytes(frame)
    }

    /// The revision after these events.
    var next: Int64 { (events.last?.revision ?? 0) + 1 }

    /// Returns the events that a client has requested; `nil` if there are none.
    ///
    /// - Parameters:
    ///   - revision: earlier events are left out.
    ///   - hidden: types that are left out.
    func encoded(
        from revision: Int64, without hidden: [Event.EventType], hasPrevious: Bool
    ) -> EncodedEvents? {
        let all = hasPrevious ? complete : plain
        let wanted = events.indices.filter {
            events[$0].revision >= revision && !hidden.contains(events[$0].type)
        }
        if wanted.count == events.count { return all }
        return wanted.isEmpty ? nil : EncodedEvents(wanted.map { all[$0] })
    }
}

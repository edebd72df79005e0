//  The events of one response of a member, encoded once for all clients that receive them.

import EtcdProto
import RuntimeCore

struct SharedEvents: Sendable {
    let header: ResponseHeader
    /// The revision and the type of each event.
    private let events: [(revision: Int64, type: Event.EventType)]
    private let complete: EncodedEvents
    /// The same events as in `complete`, but without their previous values.
    private let plain: EncodedEvents
    private let budget: MemoryBudget?

    /// `events` must not be empty, and must be in the order of their revisions.
    init(_ events: some Collection<Event>, header: ResponseHeader, budget: MemoryBudget? = nil) {
        self.header = header
        self.budget = budget
        self.events = events.map { ($0.kv?.modRevision ?? 0, $0.type) }
        let encoded = events.map { event in
            EncodedEvent(
                isDelete: event.type == .delete, kv: Self.record(event.kv ?? KeyValue()),
                previous: event.prevKV.map(Self.record))
        }
        complete = EncodedEvents(encoded, budget: budget)
        if events.contains(where: { $0.prevKV != nil }) {
            plain = EncodedEvents(
                encoded.map { EncodedEvent(isDelete: $0.isDelete, kv: $0.kv) }, budget: budget)
        } else {
            plain = complete
        }
    }

    /// Returns about how much memory a response takes while its events are being encoded: it is
    /// held as received and as encoded, and each event also in decoded form.
    static func peakBytes(of response: WatchResponse) -> Int {
        2 * response.measure() + 450 * response.events.count
    }

    private static func record(_ keyValue: KeyValue) -> StoredBytes {
        var bytes: [UInt8] = []
        keyValue.encode(into: &bytes)
        return .heap(Bytes(bytes))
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
        return wanted.isEmpty ? nil : EncodedEvents(wanted.map { all[$0] }, budget: budget)
    }
}

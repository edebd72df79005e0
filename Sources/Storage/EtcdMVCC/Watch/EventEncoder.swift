//  Encodes events once for all watchers that receive them.

import EtcdProto
import RuntimeCore

extension StoreEvent {
    /// Returns this event as watchers receive it. `previous` is the encoded KeyValue for its field
    /// `prev_kv`.
    func encoded(previous: StoredBytes? = nil) -> EncodedEvent {
        EncodedEvent(
            isDelete: isDelete, kv: record, addedRevision: isDelete ? modRevision : 0,
            previous: previous)
    }

    /// Returns the record that this event has replaced; `nil` for the first put of a key.
    func previous(in history: any WatchHistory) -> StoredBytes? {
        guard isDelete || createRevision != modRevision else { return nil }
        return history.previousValue(of: key, before: modRevision)
    }
}

/// Encodes one event for many watchers. Each of its two forms, with and without the previous value,
/// is encoded only once, when the first watcher needs it.
struct EventEncoder {
    let event: StoreEvent
    private var plain: EncodedEvent?
    private var withPrevious: EncodedEvent?

    init(_ event: StoreEvent) { self.event = event }

    mutating func encoded(previousFrom history: (any WatchHistory)?) -> EncodedEvent {
        if let made = history == nil ? plain : withPrevious { return made }
        let made = event.encoded(previous: history.flatMap(event.previous))
        if history == nil { plain = made } else { withPrevious = made }
        return made
    }
}

/// Encodes the events of a new revision, of which each watcher may receive a different subset.
struct RevisionEncoder {
    private let events: [StoreEvent]
    private let budget: MemoryBudget
    /// The previous values that have been read, by the position of their event.
    private var previous: [StoredBytes??] = []
    /// The results of `all`, once they are known.
    private var allPlain: EncodedEvents??
    private var allWithPrevious: EncodedEvents??
    /// The results for single events, which the watchers of many ranges often have in common.
    private var singles: [Single: EncodedEvents] = [:]

    private struct Single: Hashable {
        let position: Int32
        let hasPrevious: Bool
    }

    init(_ events: [StoreEvent], budget: MemoryBudget) {
        self.events = events
        self.budget = budget
    }

    subscript(position: Int32) -> StoreEvent { events[position] }

    /// Returns the events at `positions`, which must be ascending and not empty. They include their
    /// previous values if `history` is given. Returns `nil` if the budget has no room for them.
    mutating func encoded(
        _ positions: [Int32], previousFrom history: (any WatchHistory)?
    ) -> EncodedEvents? {
        if positions.count == events.count { return all(previousFrom: history) }
        if positions.count > 1 { return admitted(positions.map { encoded(Int($0), history) }) }
        let single = Single(position: positions[0], hasPrevious: history != nil)
        if let made = singles[single] { return made }
        let made = admitted([encoded(Int(single.position), history)])
        singles[single] = made
        return made
    }

    /// Like `encoded`, for all events.
    mutating func all(previousFrom history: (any WatchHistory)?) -> EncodedEvents? {
        if let made = history == nil ? allPlain : allWithPrevious { return made }
        let made = admitted(events.indices.map { encoded($0, history) })
        if history == nil { allPlain = .some(made) } else { allWithPrevious = .some(made) }
        return made
    }

    private mutating func encoded(_ position: Int, _ history: (any WatchHistory)?) -> EncodedEvent {
        let event = events[position]
        guard let history else { return event.encoded() }
        // A single event is copied, so that a full outbox keeps no states of the database.
        if events.count == 1 { return event.encoded(previous: event.previous(in: history)).copied }
        if previous.isEmpty { previous = Array(repeating: nil, count: events.count) }
        if case .some(let known) = previous[position] { return event.encoded(previous: known) }
        let record = event.previous(in: history)
        previous[position] = .some(record)
        return event.encoded(previous: record)
    }

    private func admitted(_ events: [EncodedEvent]) -> EncodedEvents? {
        let list = EventList(events)
        return budget.admits(list.memoryBytes, .events) ? EncodedEvents(list, budget: budget) : nil
    }
}

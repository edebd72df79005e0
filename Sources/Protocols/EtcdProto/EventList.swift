//  The events of a watch response, which must hold all events of a revision, however many they are.

/// A list of events in which a large deletion takes 24 bytes for each key.
///
/// It packs each full block of deletions whose records are in the database. An `EncodedEvent` takes
/// more than three times that size.
package struct EventList: Sendable {
    /// With the header of its array, a packed block of this many events takes 24 KiB.
    private static let blockCount = 1_022

    private enum Block: Sendable {
        case events([EncodedEvent])
        case deletions(PackedDeletions)
    }

    private var blocks: [Block] = []
    /// The events after those of the blocks.
    private var rest: [EncodedEvent] = []
    /// The encoded size of all events.
    package private(set) var byteCount = 0
    package private(set) var memoryBytes = 0
    /// Whether some records are still in the database.
    private(set) var isInPlace = false

    package init(_ events: [EncodedEvent] = []) {
        rest = events
        for event in events { note(event) }
    }

    package var count: Int { blocks.count * Self.blockCount + rest.count }

    subscript(position: Int) -> EncodedEvent {
        let packed = blocks.count * Self.blockCount
        if position >= packed { return rest[position - packed] }
        switch blocks[position / Self.blockCount] {
        case .events(let events): return events[position % Self.blockCount]
        case .deletions(let deletions): return deletions[position % Self.blockCount]
        }
    }

    package mutating func append(_ event: EncodedEvent) {
        rest.append(event)
        note(event)
        guard rest.count == Self.blockCount else { return }
        if let deletions = PackedDeletions(rest) {
            blocks.append(.deletions(deletions))
            memoryBytes += deletions.memoryBytes - rest.reduce(0) { $0 + $1.memoryBytes }
        } else {
            blocks.append(.events(rest))
        }
        rest = []
    }

    private mutating func note(_ event: EncodedEvent) {
        byteCount += event.byteCount
        memoryBytes += event.memoryBytes
        if event.isInPlace { isInPlace = true }
    }
}

/// Deletions of one revision, whose records and previous values are in the memory of one owner.
private struct PackedDeletions: Sendable {
    /// The addresses and sizes of an event's record and previous value. Without a previous value,
    /// its address is 0.
    private struct Place {
        var record: UInt = 0
        var previous: UInt = 0
        var recordCount: UInt32 = 0
        var previousCount: UInt32 = 0
    }

    private let owner: any AnyObject & Sendable
    private let revision: Int64
    private var places: [Place] = []

    /// Returns `nil` for any other events.
    init?(_ events: [EncodedEvent]) {
        guard case .inPlace(let owner, _, _) = events[0].record else { return nil }
        self.owner = owner
        revision = events[0].addedRevision
        func locate(_ bytes: StoredBytes?) -> (address: UInt, count: UInt32)? {
            switch bytes {
            case nil: (0, 0)
            case .inPlace(let other, let address, let count)? where other === owner:
                (address, UInt32(count))
            default: nil
            }
        }
        places.reserveCapacity(events.count)
        for event in events {
            guard event.isDelete, event.addedRevision == revision,
                let record = locate(event.record), let previous = locate(event.previous)
            else { return nil }
            places.append(
                Place(
                    record: record.address, previous: previous.address, recordCount: record.count,
                    previousCount: previous.count))
        }
    }

    var memoryBytes: Int { places.capacity * MemoryLayout<Place>.stride }

    subscript(position: Int) -> EncodedEvent {
        let place = places[position]
        return EncodedEvent(
            isDelete: true,
            kv: .inPlace(owner: owner, address: place.record, count: Int(place.recordCount)),
            addedRevision: revision,
            previous: place.previous == 0
                ? nil
                : .inPlace(owner: owner, address: place.previous, count: Int(place.previousCount)))
    }
}

//  The applied entries that a member keeps in memory until they are in the archive.

import DequeModule
package import Raft
package import RuntimeCore

/// The queue from the apply role to the archive. If it is full, it drops its oldest entries, so the
/// apply role never waits for the store. Usable from any thread.
package final class ArchiveBuffer: Sendable {
    package static let standardBytes = Limits.archiveBufferBytesMax
    /// However little memory there is, the buffer has room for a request of the default size.
    private static let roomMin = 2 << 20

    package struct Item: Sendable {
        let archived: ArchivedEntry
        /// When the entry was applied; `nil` if it changed nothing, and so needs no upload of its
        /// own.
        let changedAt: Instant?

        package init(_ archived: ArchivedEntry, changedAt: Instant?) {
            self.archived = archived
            self.changedAt = changedAt
        }

        /// The memory of the item, with an estimate for the queue's and the allocator's part.
        var bytes: Int { archived.entry.data.count + 192 }
    }

    /// What the buffer holds.
    package struct Extent: Sendable {
        /// The index of the entry before the first one.
        package fileprivate(set) var start: UInt64 = 0
        package fileprivate(set) var bytes = 0
        /// The time of the oldest change that was not discarded, even if it was dropped.
        package fileprivate(set) var waitingSince: Instant?
    }

    private struct State {
        /// The size beyond which entries are dropped.
        var room: Int
        var items = Deque<Item>()
        var extent = Extent()
        var rules = ArchiveSegment.Rules()
        /// The entry at `extent.start`, if it is known.
        var previous: Entry?

        var segmentBytes: Int { room / 16 }

        mutating func removeFirst() {
            let item = items.removeFirst()
            previous = item.archived.entry
            extent.start += 1
            extent.bytes -= item.bytes
        }
    }

    private let bytesMax: Int
    private let state: Locked<State>

    package init(bytesMax: Int = standardBytes) {
        self.bytesMax = bytesMax
        state = Locked(State(room: bytesMax))
    }

    package var extent: Extent { state.withLock { $0.extent } }

    /// The size at which a segment is full.
    var segmentBytes: Int { state.withLock { $0.segmentBytes } }

    // MARK: Apply role

    /// Empties the buffer, because the member continues after a snapshot at `index`.
    package func restart(after index: LogIndex, rules: ArchiveSegment.Rules, now: Instant) {
        state.withLock {
            let extent = Extent(start: index.rawValue, waitingSince: $0.extent.waitingSince ?? now)
            $0 = State(room: $0.room, extent: extent, rules: rules)
        }
    }

    /// Adds the next entries of the Raft log.
    ///
    /// - Parameter share: the memory that the buffer may use from now on, up to its own maximum.
    package func append(_ items: [Item], share: Int = .max) {
        state.withLock { state in
            state.room = min(bytesMax, max(Self.roomMin, share))
            state.items.append(contentsOf: items)
            for item in items {
                state.extent.bytes += item.bytes
                state.extent.waitingSince = state.extent.waitingSince ?? item.changedAt
            }
            while state.extent.bytes > state.room { state.removeFirst() }
        }
    }

    // MARK: Uploads

    /// Removes the entries up to `index`, which need no upload any more.
    func discard(through index: UInt64) {
        state.withLock { state in
            if index < state.extent.start { return }
            while state.extent.start < index, !state.items.isEmpty { state.removeFirst() }
            state.extent.waitingSince = state.items.first { $0.changedAt != nil }?.changedAt
        }
    }

    /// Returns the mark of this member's entry at `index`; `nil` if the buffer does not have it.
    func mark(at index: UInt64) -> EntryMark? {
        state.withLock { state -> Entry? in
            let position = Int(index) - Int(state.extent.start) - 1
            if position == -1 { return state.previous }
            return state.items.indices.contains(position)
                ? state.items[position].archived.entry : nil
        }.map(EntryMark.init)
    }

    /// Returns the oldest entries as a segment, without removing them; `nil` if there are none. The
    /// segment ends when it is full, or where the clock went back.
    func segment(of line: String) -> ArchiveSegment? {
        state.withLock { state in
            var segment = ArchiveSegment(
                line: line, rules: state.rules, previous: state.previous.map(EntryMark.init))
            var bytes = 0
            for item in state.items {
                let time = item.archived.time
                if bytes >= state.segmentBytes || time < segment.entries.last?.time ?? time {
                    break
                }
                segment.entries.append(item.archived)
                bytes += item.bytes
            }
            return segment.entries.isEmpty ? nil : segment
        }
    }
}

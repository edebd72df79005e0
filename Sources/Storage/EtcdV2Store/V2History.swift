//  The latest events of the whole store, for watches that start at an earlier index.

import RuntimeCore

/// The latest events of the v2 store, in a ring buffer with the layout that etcd saves. `slots`
/// grows up to the capacity, and then wraps around.
struct V2History: Sendable {
    static let capacity = Limits.v2EventHistoryMax
    /// The size up to which the event of a TTL refresh keeps its values, as in etcd.
    private static let refreshBytesMax = 2 << 10

    private(set) var slots: [V2Event?] = []
    /// The store index and the saved size of the event in each slot.
    private var summaries = [(index: UInt64, bytes: Int)](repeating: (0, 0), count: capacity)
    /// The slot of the oldest event.
    private(set) var front = 0
    /// The slot of the next event.
    private(set) var back = 0
    private(set) var count = 0
    /// The approximate size of the saved events.
    private(set) var bytes = 0
    /// The store index of the oldest event. If there is none, it is the index of the next event, or
    /// 0 if there has never been one.
    private(set) var startIndex: UInt64 = 0
    /// The index of the latest event; 0 if there is none.
    private(set) var lastIndex: UInt64 = 0

    init() {}

    /// Restores a saved ring: `count` events in `slots` from `front` on, wrapped. Returns `nil` if
    /// events are missing. A ring of another capacity is converted and may lose its oldest events.
    init?(slots: [V2Event?], front: Int, count: Int) {
        guard count <= slots.count, front < max(slots.count, 1) else { return nil }
        let events = (0..<count).compactMap { slots[(front + $0) % slots.count] }
        guard events.count == count else { return nil }
        if slots.count == Self.capacity {
            self.slots = slots
            self.front = front
            self.count = count
        } else {
            self.slots = events.suffix(Self.capacity)
            self.count = self.slots.count
        }
        back = (self.front + self.count) % Self.capacity
        for offset in 0..<self.count {
            let slot = (self.front + offset) % Self.capacity
            summaries[slot] =
                self.slots[slot].map { ($0.node.modifiedIndex, $0.savedBytes) } ?? (0, 0)
            bytes += summaries[slot].bytes
        }
        startIndex = summaries[self.front].index
        lastIndex = events.last?.node.modifiedIndex ?? 0
    }

    /// Restores `startIndex` for a saved history that is empty because all its events were too
    /// large to be saved.
    mutating func noteRemoved(before index: UInt64) {
        if count == 0, index > 0 {
            startIndex = index
            lastIndex = index - 1
        }
    }

    /// - Parameters:
    ///   - savedBytes: that of the event, which would take long to count again.
    ///   - bytesMax: the total size beyond which the oldest events are removed.
    mutating func append(_ event: V2Event, savedBytes: Int, bytesMax: Int) {
        var (event, size) = (event, savedBytes)
        // A large refresh is stored without its values. No watcher receives it, and a short request
        // would otherwise add two copies of a long value.
        if event.isRefresh, size > Self.refreshBytesMax {
            event.node.value = nil
            event.previous = nil
            size = event.savedBytes
        }
        while count == Self.capacity || count > 0 && bytes + size > bytesMax { removeOldest() }
        if back < slots.count {
            slots[back] = event
        } else {
            slots.append(event)
        }
        summaries[back] = (event.node.modifiedIndex, size)
        back = back + 1 == Self.capacity ? 0 : back + 1
        count += 1
        bytes += size
        lastIndex = event.node.modifiedIndex
        startIndex = summaries[front].index
    }

    /// Returns the history with the newest events that fit into `bytesMax`.
    func limited(to bytesMax: Int) -> V2History {
        var history = self
        while history.bytes > bytesMax { history.removeOldest() }
        return history
    }

    private mutating func removeOldest() {
        bytes -= summaries[front].bytes
        slots[front] = nil
        front = front + 1 == Self.capacity ? 0 : front + 1
        count -= 1
        startIndex = count > 0 ? summaries[front].index : lastIndex + 1
    }

    /// Returns the event at `offset` after the oldest; `offset` must be less than `count`.
    private subscript(offset: Int) -> V2Event? { slots[(front + offset) % Self.capacity] }

    /// Returns the events with `index` or later for a watch, oldest first.
    ///
    /// - Returns: `nil` if events of that age are no longer stored.
    func events(since index: UInt64, path: Bytes, recursive: Bool, limit: Int) -> [V2Event]? {
        guard index >= startIndex else { return nil }
        guard index <= lastIndex else { return [] }
        // Indexes are contiguous, except possibly in a file from another program.
        var offset = Int(min(index - startIndex, UInt64(count)))
        if offset == count || self[offset]?.node.modifiedIndex != index { offset = 0 }
        var matches: [V2Event] = []
        while offset < count, matches.count < limit {
            if let event = self[offset], event.node.modifiedIndex >= index,
                event.concerns(path, recursive: recursive)
            {
                matches.append(event)
            }
            offset += 1
        }
        return matches
    }
}

extension V2Event {
    /// Returns whether a watch that starts in the past receives this event.
    ///
    /// As in etcd, such a watch also receives the deletion of a directory whose path is merely a
    /// string prefix of `path`: a watch of `/ab` gets the deletion of `/a`. A live watch does not.
    fileprivate func concerns(_ path: Bytes, recursive: Bool) -> Bool {
        if isRefresh { return false }
        if node.key.hasSameContent(path) { return true }
        // As in etcd, it also receives hidden keys, unlike a live watch.
        if recursive, node.key.isBelow(path) { return true }
        return (action == .delete || action == .expire) && (previous?.isDirectory ?? false)
            && path.hasPrefix(node.key)
    }
}

extension Bytes {
    /// Returns whether this path is inside the directory `path`. Both must be clean paths.
    fileprivate func isBelow(_ path: Bytes) -> Bool {
        if path.count == 1 { return count > 1 }
        return count > path.count && self[path.count] == V2Path.slash
            && hasPrefix(path)
    }
}

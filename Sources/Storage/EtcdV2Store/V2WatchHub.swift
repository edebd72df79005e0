//  The active watches in a tree of their paths: an event finds its watchers by following its key,
//  the removal of a directory by following both trees in parallel.

import RuntimeCore

/// The registered watches of the v2 store, and their pending notifications.
struct V2WatchHub {
    private struct Watcher {
        let isRecursive: Bool
        let isStream: Bool
        let since: UInt64
    }

    /// A node in the tree of watched paths: a watched path, or a parent of one.
    private final class Place {
        var watchers: [V2WatchID: Watcher] = [:]
        var places: [V2Name: Place] = [:]

        var isEmpty: Bool { watchers.isEmpty && places.isEmpty }
    }

    private let root = Place()
    private var paths: [V2WatchID: V2Path] = [:]
    private var lastID: UInt64 = 0
    private var deliveries: [V2Delivery] = []

    var count: Int { paths.count }

    mutating func takeDeliveries() -> [V2Delivery] {
        if deliveries.isEmpty { return [] }
        defer { deliveries = [] }
        return deliveries
    }

    // MARK: Registration

    mutating func add(_ path: V2Path, recursive: Bool, stream: Bool, since: UInt64) -> V2WatchID {
        lastID += 1
        let id = V2WatchID(rawValue: lastID)
        paths[id] = V2Path(path.bytes.compacted)
        // No node can be that deep, so there are no events and no tree entry is needed.
        guard path.depth <= V2Store.depthMax else { return id }
        var place = root
        for name in paths[id]!.components {
            if let next = place.places[name] {
                place = next
            } else {
                let next = Place()
                place.places[name] = next
                place = next
            }
        }
        place.watchers[id] = Watcher(isRecursive: recursive, isStream: stream, since: since)
        return id
    }

    /// Removes a watch. Ignores an unknown ID, because the watch may have ended in the meantime.
    mutating func remove(_ id: V2WatchID) {
        guard let path = paths.removeValue(forKey: id) else { return }
        var way: [(place: Place, name: V2Name)] = []
        var place = root
        for name in path.components {
            guard let next = place.places[name] else { return }
            way.append((place, name))
            place = next
        }
        place.watchers[id] = nil
        while place.isEmpty, let (parent, name) = way.popLast() {
            parent.places[name] = nil
            place = parent
        }
    }

    /// Ends all watches and notifies them.
    mutating func dropAll() {
        for id in paths.keys.sorted() {
            remove(id)
            deliveries.append(V2Delivery(watch: id, event: nil, isLast: true))
        }
    }

    // MARK: Events

    /// Notifies the watchers of `event`; `removed` is the directory that it deleted, if any.
    mutating func notify(_ event: V2Event, removed: V2Node?) {
        if paths.isEmpty { return }
        var hits: [(id: V2WatchID, isStream: Bool)] = []
        var components = V2PathComponents(event.node.key)
        // A recursive watch does not receive events below a hidden component inside its directory.
        let visibleFrom = Self.lastHiddenDepth(event.node.key)
        var place = root
        var depth = 0
        while let name = components.next() {
            if depth >= visibleFrom {
                Self.collect(from: place, event, recursiveOnly: true, &hits)
            }
            guard let next = place.places[name] else {
                deliver(event, to: hits)
                return
            }
            place = next
            depth += 1
        }
        Self.collect(from: place, event, recursiveOnly: false, &hits)
        if let removed { Self.collectInside(place, removed, event, &hits) }
        deliver(event, to: hits)
    }

    /// Returns the depth of the last hidden component; 0 if there is none.
    private static func lastHiddenDepth(_ path: Bytes) -> Int {
        var depth = 0
        var hidden = 0
        for name in V2PathComponents(path) {
            depth += 1
            if name.isHidden { hidden = depth }
        }
        return hidden
    }

    private static func collect(
        from place: Place, _ event: V2Event, recursiveOnly: Bool,
        _ hits: inout [(id: V2WatchID, isStream: Bool)]
    ) {
        for (id, watcher) in place.watchers
        where event.node.modifiedIndex >= watcher.since
            && (watcher.isRecursive || !recursiveOnly)
        {
            hits.append((id, watcher.isStream))
        }
    }

    /// Adds to `hits` the watchers of the nodes inside the deleted directory `removed`.
    private static func collectInside(
        _ place: Place, _ removed: V2Node, _ event: V2Event,
        _ hits: inout [(id: V2WatchID, isStream: Bool)]
    ) {
        for (name, inner) in place.places {
            guard let child = removed.child(name) else { continue }
            collect(from: inner, event, recursiveOnly: false, &hits)
            collectInside(inner, child, event, &hits)
        }
    }

    private mutating func deliver(
        _ event: V2Event, to hits: [(id: V2WatchID, isStream: Bool)]
    ) {
        // Sorted, because the order of dictionaries differs between runs.
        for hit in hits.sorted(by: { $0.id < $1.id }) {
            if !hit.isStream { remove(hit.id) }
            deliveries.append(V2Delivery(watch: hit.id, event: event, isLast: !hit.isStream))
        }
    }
}

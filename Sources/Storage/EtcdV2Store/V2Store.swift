//  The v2 store: reads, watches, expiration. Writes: V2Store+Writes.swift.

import JSON
package import RuntimeCore

/// The store of the v2 API: a tree of directories and files, with a history of the latest events,
/// and watches. Protocol/http-v2.md 2 to 4 describes its behavior.
///
/// It is a deterministic state machine: equal stores that apply equal operations with equal times
/// stay equal, including errors and the order of events. Paths are absolute, such as `/1/message`,
/// and are cleaned here. Expired nodes stay visible until `deleteExpired`.
///
/// Several threads may call the methods under "Reads" at the same time. All other
/// methods need exclusive access.
package final class V2Store {
    /// The maximum number of components in a path. etcd has no such limit, but stores every prefix
    /// of every path and runs out of memory first; this implementation would run out of stack.
    package static let depthMax = 1_000
    /// As in etcd, times before 2000-01-01T00:00:00Z mean no expiration.
    static let expirationMin = WallTime(unixNanoseconds: 946_684_800_000_000_000)

    var root = V2Node(path: Bytes("/"), value: nil, index: 0)
    /// Paths that cannot be written: the root and the namespaces.
    let readOnlyPaths: [V2Path]
    /// The store index: the number of changes so far.
    package internal(set) var currentIndex: UInt64 = 0
    /// The statistics. They need a lock, because concurrent reads update them, too.
    private let counts = Locked(V2Statistics())
    var history = V2History()
    /// The most bytes of `history`. Its events keep overwritten values in memory.
    private(set) var historyBytesMax = Limits.v2HistoryBytesMax
    var hub = V2WatchHub()
    /// The changes that `takeChanges` has not returned yet; `nil` while they are not recorded.
    var changes: [V2Change]?
    /// The approximate size of `changes`.
    package internal(set) var changedBytes = 0
    /// Deleted directories whose memory `releaseDeleted` has not freed yet.
    var deleted: [V2Node] = []

    /// Creates an empty store with a directory for each namespace, all with index 0.
    package init(namespaces: [String] = ["/0", "/1"]) {
        let paths = namespaces.map { V2Path(Bytes($0)) }
        readOnlyPaths = paths + [V2Path(Bytes("/"))]
        for path in paths where !path.isRoot {
            root.put(V2Node(path: path.bytes, value: nil, index: 0), at: path.bytes)
        }
    }

    /// Creates a store with the content of `image`, or an empty one.
    package convenience init(_ image: V2Image?, memory: MemoryShares = .unlimited) {
        self.init()
        historyBytesMax = memory.v2HistoryBytes
        if let image { replace(by: image) }
    }

    /// Replaces the content, ends all watches, and stops recording the changes.
    package func replace(by image: V2Image) {
        deleted.append(exchange(&root, with: image.root))
        currentIndex = image.currentIndex
        statistics = image.statistics
        history = image.history.limited(to: historyBytesMax)
        changes = nil
        changedBytes = 0
        hub.dropAll()
    }

    /// Frees the clients' keys and the history at once, to make room for the store that is about to
    /// replace them. It keeps the users and the membership, and notifies no watcher.
    package func releaseKeys() {
        let path = Bytes("/1")
        root.put(V2Node(path: path, value: nil, index: 0), at: path)
        history = history.limited(to: 0)
        changes = nil
        changedBytes = 0
        deleted = []
    }

    package internal(set) var statistics: V2Statistics {
        get { counts.withLock { $0 } }
        set { counts.withLock { $0 = newValue } }
    }

    package var watcherCount: Int { hub.count }
    package var hasDeleted: Bool { !deleted.isEmpty }

    /// Frees the memory of some deleted nodes, in about a millisecond. Freeing a large directory at
    /// once would take as long as creating it.
    package func releaseDeleted() {
        for _ in 0..<4_096 {
            guard let node = deleted.popLast() else { return }
            deleted += node.items
        }
    }

    // MARK: Reads

    package var image: V2Image {
        V2Image(root: root, history: history, currentIndex: currentIndex, statistics: statistics)
    }

    package var nextExpiration: WallTime? { root.nextExpiration }

    /// The sum of the checksums of the paths and values of the clients' keys (`/1`) and users
    /// (`/2`). Raft entries contain it, so its computation must never change.
    package var checksum: UInt32 {
        ["1", "2"].reduce(0) { $0 &+ (root.child(V2Name(Bytes($1)))?.totals.checksum ?? 0) }
    }

    /// A checksum of the same nodes, for the comparison between members. It covers all that
    /// survives a snapshot of etcd, and nothing else.
    package var meaningChecksum: UInt32 {
        ["1", "2"].reduce(0) { $0 &+ (root.child(V2Name(Bytes($1)))?.totals.meaning ?? 0) }
    }

    /// Returns the node at `path` as it is now.
    ///
    /// - Throws: `keyNotFound` with the first missing path; `notADirectory` if a parent is a file.
    package func find(_ path: Bytes, recursive: Bool) throws(V2Error) -> V2Listing {
        do throws(V2Error) {
            let node = try existing(V2Path(path))
            counts.withLock { counts in
                counts.getsSuccess += 1
                if recursive { counts.recursiveGetsSuccess += 1 }
            }
            return V2Listing(node: node, levels: recursive ? .max : 1, storeIndex: currentIndex)
        } catch {
            counts.withLock { counts in
                counts.getsFail += 1
                if recursive { counts.recursiveGetsFail += 1 }
            }
            throw error
        }
    }

    /// Like `find`, but returns the response. Children of directories are always sorted, regardless
    /// of `sorted`.
    package func get(_ path: Bytes, recursive: Bool, sorted: Bool, now: WallTime) throws(V2Error)
        -> V2Event
    {
        try find(path, recursive: recursive).event(now: now)
    }

    /// Returns the value and the modified index of a file, or `nil` if there is no such file. It is
    /// for the server's own use, and is not counted in the statistics.
    package func peek(_ path: Bytes) -> (value: Bytes, modifiedIndex: UInt64)? {
        guard let node = lookUp(V2Path(path)).node, !node.isDirectory else { return nil }
        return (node.value, node.modifiedIndex)
    }

    /// Returns the node at `path` with all nodes below it, hidden ones included. Not counted in the
    /// statistics.
    package func tree(at path: Bytes, now: WallTime) -> V2NodeView? {
        lookUp(V2Path(path)).node?.view(now: now, levels: .max, showsHidden: true)
    }

    /// Whether there is a directory at `path`. Not counted in the statistics.
    package func isDirectory(_ path: Bytes) -> Bool {
        lookUp(V2Path(path)).node?.isDirectory == true
    }

    /// Whether there is a directory at `path` with at least one node, hidden ones included. Not
    /// counted in the statistics.
    package func hasNodes(below path: Bytes) -> Bool {
        lookUp(V2Path(path)).node?.items.isEmpty == false
    }

    // MARK: Watches

    /// Starts a watch for events with index `since` or later; 0 means from now on.
    ///
    /// If the watch is not a stream and the history has a matching event, returns that event at
    /// once. A stream that starts in the past gets the missed events as its backlog, and stays
    /// registered (etcd would end it after one event).
    /// - Throws: `eventIndexCleared` if the history no longer reaches back to `since`.
    package func watch(_ path: Bytes, recursive: Bool, stream: Bool, since: UInt64)
        throws(V2Error) -> V2WatchStart
    {
        statistics.watchRequests += 1
        let path = V2Path(path)
        let since = since == 0 ? currentIndex + 1 : since
        guard
            var missed = history.events(
                since: since, path: path.bytes, recursive: recursive, limit: stream ? .max : 1)
        else {
            throw V2Error(
                .eventIndexCleared,
                cause: "the requested history has been cleared [\(history.startIndex)/\(since)]",
                index: currentIndex)
        }
        for position in missed.indices { missed[position].storeIndex = currentIndex }
        if !stream, let event = missed.first { return .fired(event) }
        let id = hub.add(path, recursive: recursive, stream: stream, since: since)
        return .waiting(id, backlog: missed)
    }

    /// Ends a watch, if it has not ended yet.
    package func cancelWatch(_ id: V2WatchID) { hub.remove(id) }

    /// Returns the notifications for watches since the last call, in the order of events.
    package func takeDeliveries() -> [V2Delivery] { hub.takeDeliveries() }

    /// Appends the body of `/v2/stats/store`, without a line feed at the end.
    package func writeStatisticsJSON(into bytes: inout [UInt8]) {
        statistics.watchers = UInt64(hub.count)
        statistics.writeJSON(into: &bytes)
    }

    // MARK: Lookup

    /// The result of a path lookup. It has no parent of the node, because a write would then have
    /// to copy the parent's children.
    struct Lookup {
        /// The requested node, if it exists.
        var node: V2Node?
        /// The length of the path of the last existing node on the way.
        let end: Int
        /// Whether that node is a file, although the path continues.
        var isBelowFile = false
    }

    func lookUp(_ path: V2Path) -> Lookup {
        var node = root
        var components = path.components
        var end = components.end
        while let name = components.next() {
            guard let child = node.child(name) else {
                return Lookup(end: end, isBelowFile: !node.isDirectory)
            }
            node = child
            end = components.end
        }
        return Lookup(node: node, end: end)
    }

    /// Returns the error for a `lookup` of `path` that has found no node.
    func absence(_ path: V2Path, _ lookup: Lookup) -> V2Error {
        if lookup.isBelowFile { return failure(.notADirectory, path.bytes.prefix(lookup.end)) }
        var end = lookup.end + 1
        while end < path.bytes.count, path.bytes[end] != V2Path.slash { end += 1 }
        return failure(.keyNotFound, path.bytes.prefix(end))
    }

    func existing(_ path: V2Path) throws(V2Error) -> V2Node {
        let lookup = lookUp(path)
        guard let node = lookup.node else { throw absence(path, lookup) }
        return node
    }

    func failure(_ code: V2Error.Code, _ cause: Bytes) -> V2Error {
        V2Error(code, cause: UTF8Text.repaired(cause), index: currentIndex)
    }

    /// Returns the seconds until `expiration`, rounded up. The result is zero or negative for an
    /// expired node that still exists.
    static func secondsLeft(until expiration: WallTime, from now: WallTime) -> Int64 {
        let (difference, overflow) = expiration.unixNanoseconds.subtractingReportingOverflow(
            now.unixNanoseconds)
        if overflow { return (expiration < now ? Int64.min : Int64.max) / 1_000_000_000 }
        let (seconds, rest) = difference.quotientAndRemainder(dividingBy: 1_000_000_000)
        return rest > 0 ? seconds + 1 : seconds
    }
}

/// A node that a read has found. It is independent of the store, so a long list is made without
/// delaying writes.
package struct V2Listing: Sendable {
    let node: V2Node
    let levels: Int
    let storeIndex: UInt64

    /// Returns the response, which has the children of a directory unless `isShallow`.
    package func event(now: WallTime, isShallow: Bool = false) -> V2Event {
        V2Event(
            action: .get, node: node.view(now: now, levels: isShallow ? 0 : levels),
            storeIndex: storeIndex)
    }
}

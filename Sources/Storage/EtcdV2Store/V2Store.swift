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
/// Several threads may call `save` and the methods under "Reads" at the same time. All other
/// methods need exclusive access.
package final class V2Store {
    /// The maximum number of components in a path. etcd has no such limit, but stores every prefix
    /// of every path and runs out of memory first; this implementation would run out of stack.
    package static let depthMax = 1_000
    /// As in etcd, times before 2000-01-01T00:00:00Z mean no expiration.
    static let expirationMin = WallTime(unixNanoseconds: 946_684_800_000_000_000)

    var root = V2Node(directoryAt: 0)
    /// Paths that cannot be written: the root and the namespaces.
    let readOnlyPaths: [V2Path]
    /// The store index: the number of changes so far.
    package internal(set) var currentIndex: UInt64 = 0
    /// The statistics. They need a lock, because concurrent reads update them, too.
    private let counts = Locked(V2Statistics())
    var history = V2History()
    var hub = V2WatchHub()
    var expiries = V2ExpiryHeap()
    /// The approximate size of the saved nodes below the root.
    var treeBytes = 0

    /// Creates an empty store with a directory for each namespace, all with index 0.
    package init(namespaces: [String] = ["/0", "/1"]) {
        let paths = namespaces.map { V2Path(Bytes($0)) }
        readOnlyPaths = paths + [V2Path(Bytes("/"))]
        for path in paths where !path.isRoot { _ = insert(path, lookUp(path), at: 0) }
    }

    package internal(set) var statistics: V2Statistics {
        get { counts.withLock { $0 } }
        set { counts.withLock { $0 = newValue } }
    }

    package var nextExpiration: WallTime? { expiries.first?.expiration }
    package var watcherCount: Int { hub.count }

    // MARK: Reads

    /// Returns the node at `path`. Children of directories are always sorted, regardless of
    /// `sorted`.
    ///
    /// - Throws: `keyNotFound` with the first missing path; `notADirectory` if a parent is a file.
    package func get(_ path: Bytes, recursive: Bool, sorted: Bool, now: WallTime) throws(V2Error)
        -> V2Event
    {
        let path = V2Path(path)
        do throws(V2Error) {
            let node = try existing(path)
            counts.withLock { counts in
                counts.getsSuccess += 1
                if recursive { counts.recursiveGetsSuccess += 1 }
            }
            let levels = recursive ? Int.max : 1
            return V2Event(
                action: .get, node: view(of: node, at: path, now: now, levels: levels),
                storeIndex: currentIndex)
        } catch {
            counts.withLock { counts in
                counts.getsFail += 1
                if recursive { counts.recursiveGetsFail += 1 }
            }
            throw error
        }
    }

    /// Returns the value and the modified index of a file, or `nil` if there is no such file. It is
    /// for the server's own use, and is not counted in the statistics.
    package func peek(_ path: Bytes) -> (value: Bytes, modifiedIndex: UInt64)? {
        let lookup = lookUp(V2Path(path))
        guard lookup.isComplete, !lookup.node.isDirectory else { return nil }
        return (lookup.node.value, lookup.node.modifiedIndex)
    }

    /// Returns the node at `path` with all nodes below it, hidden ones included. Not counted in the
    /// statistics.
    package func tree(at path: Bytes, now: WallTime) -> V2NodeView? {
        let path = V2Path(path)
        let lookup = lookUp(path)
        guard lookup.isComplete else { return nil }
        return view(of: lookup.node, at: path, now: now, levels: .max, showsHidden: true)
    }

    /// Whether there is a directory at `path`. Not counted in the statistics.
    package func isDirectory(_ path: Bytes) -> Bool {
        let lookup = lookUp(V2Path(path))
        return lookup.isComplete && lookup.node.isDirectory
    }

    /// Whether there is a directory at `path` with at least one node, hidden ones included. Not
    /// counted in the statistics.
    package func hasNodes(below path: Bytes) -> Bool {
        let lookup = lookUp(V2Path(path))
        return lookup.isComplete && lookup.node.children?.isEmpty == false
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

    /// The result of a path lookup.
    struct Lookup {
        /// The last existing node of the path.
        let node: V2Node
        /// The length of that node's path within the requested path.
        let end: Int
        /// Whether `node` is the requested one.
        let isComplete: Bool
    }

    func lookUp(_ path: V2Path) -> Lookup {
        var node = root
        var components = path.components
        var end = components.end
        while let name = components.next() {
            guard let child = node.child(name) else {
                return Lookup(node: node, end: end, isComplete: false)
            }
            node = child
            end = components.end
        }
        return Lookup(node: node, end: end, isComplete: true)
    }

    /// Returns the error for an incomplete `lookup` of `path`.
    func absence(_ path: V2Path, _ lookup: Lookup) -> V2Error {
        if !lookup.node.isDirectory { return fileInTheWay(path, lookup) }
        var end = lookup.end + 1
        while end < path.bytes.count, path.bytes[end] != V2Path.slash { end += 1 }
        return failure(.keyNotFound, path.bytes.prefix(end))
    }

    func fileInTheWay(_ path: V2Path, _ lookup: Lookup) -> V2Error {
        failure(.notADirectory, path.bytes.prefix(lookup.end))
    }

    func existing(_ path: V2Path) throws(V2Error) -> V2Node {
        let lookup = lookUp(path)
        guard lookup.isComplete else { throw absence(path, lookup) }
        return lookup.node
    }

    func failure(_ code: V2Error.Code, _ cause: Bytes) -> V2Error {
        V2Error(code, cause: UTF8Text.repaired(cause), index: currentIndex)
    }

    /// Creates a directory at `path` and missing parent directories, all with `index`.
    ///
    /// `lookup` of `path` must have ended at a directory. Names share the storage of `path`.
    func insert(_ path: V2Path, _ lookup: Lookup, at index: UInt64) -> V2Node {
        var node = lookup.node
        var missing = V2PathComponents(path.bytes, from: lookup.end)
        var pathBytes = path.bytes.prefix(lookup.end).escapedCount
        while let name = missing.next() {
            treeBytes += Self.size(ofChild: name, after: &pathBytes)
            let child = V2Node(directoryAt: index)
            node.children?[name] = child
            node = child
        }
        return node
    }

    // MARK: Views

    /// Returns `node` with its value and `levels` levels of visible children.
    func view(
        of node: V2Node, at path: V2Path, now: WallTime, levels: Int = 0, showsHidden: Bool = false
    ) -> V2NodeView {
        var view = V2NodeView(
            key: path.bytes, value: node.isDirectory ? nil : node.value,
            isDirectory: node.isDirectory, expiration: node.expiration,
            ttl: node.expiration.map { Self.secondsLeft(until: $0, from: now) } ?? 0,
            modifiedIndex: node.modifiedIndex, createdIndex: node.createdIndex)
        guard levels > 0, let children = node.children, !children.isEmpty else { return view }
        view.nodes.reserveCapacity(children.count)
        for (name, child) in node.sortedChildren where showsHidden || !name.isHidden {
            view.nodes.append(
                self.view(
                    of: child, at: path.appending(name), now: now, levels: levels - 1,
                    showsHidden: showsHidden))
        }
        return view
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

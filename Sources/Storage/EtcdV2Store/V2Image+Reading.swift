//  Loads a store in etcd's saved format.

import JSON
package import RuntimeCore

/// An error in a saved store, with its byte offset.
package struct V2FormatError: Error, Sendable, Hashable, CustomStringConvertible {
    package let offset: Int
    package let reason: String

    package var description: String { "saved v2 store, byte \(offset): \(reason)" }
}

extension V2Image {
    /// Reads a saved store, of which it holds one part at a time.
    ///
    /// - Parameters:
    ///   - memory: bounds the history, which can be far larger than the keys if etcd has saved it.
    ///   - next: returns the next part of the text; `nil` at its end.
    package init(memory: MemoryShares = .unlimited, parts next: @escaping () throws -> Bytes?)
        throws(V2FormatError)
    {
        self = try SavedStoreReader.read(next) { $0.historyBytesMax = memory.v2HistoryBytes }.image
    }

    package init(saved: LongBytes, memory: MemoryShares = .unlimited) throws(V2FormatError) {
        try self.init(memory: memory, parts: saved.makeReader())
    }

    /// Reads a saved store without the clients' keys and users, and without its history.
    package init(restOf saved: LongBytes) throws(V2FormatError) {
        self = try SavedStoreReader.read(saved.makeReader()) { $0.divert = { _ in } }.image
    }
}

/// How the clients' keys and users in a saved store relate to those of an earlier image.
package struct V2Succession: Sendable {
    /// The saved store without the clients' keys and users, and without its history.
    package private(set) var rest: V2Image
    /// Whether the saved store has any keys or users.
    package private(set) var hasKeys = false
    /// Whether it has a file of the earlier image that has not been set anew.
    package private(set) var sharesFile = false
    /// Whether it has any path of the earlier image.
    package private(set) var sharesPath = false
    /// The store index of a change that it has and the earlier image lacks, although that image has
    /// reached the index.
    package private(set) var difference: UInt64?

    /// Reads `saved` without building its tree, for which there may be no memory.
    package init(of saved: LongBytes, after earlier: V2Image) throws(V2FormatError) {
        var (sharesFile, sharesPath) = (false, false)
        var difference: UInt64?
        let compare = { (node: V2Node) in
            // A store that etcd has saved has lost the bytes that are not UTF-8.
            guard node.path.withBuffer({ $0.allSatisfy { $0 < 0x80 } }) else { return }
            let old = earlier.root.parent(of: node.path)?.child(node.name)
            if old != nil { sharesPath = true }
            guard node.createdIndex <= earlier.currentIndex else { return }
            let isUnchanged = !node.isDirectory && node.modifiedIndex <= earlier.currentIndex
            if old?.createdIndex != node.createdIndex
                || isUnchanged && old?.totals.checksum != node.totals.checksum
            {
                difference = node.createdIndex
            } else if !node.isDirectory {
                sharesFile = true
            }
        }
        (rest, hasKeys) = try SavedStoreReader.read(saved.makeReader()) { $0.divert = compare }
        self.sharesFile = sharesFile
        self.sharesPath = sharesPath
        self.difference = difference
    }
}

/// Builds the store while parsing the text, because a `JSONValue` would need many times the memory
/// of the store. Skips unknown members; missing ones keep their zero values, as in Go.
private struct SavedStoreReader {
    /// The highest valid store index in a saved store. It leaves room for future changes.
    private static let indexMax = UInt64(Int64.max)
    private static let noTime = Bytes("\(V2Image.noTime)")

    var json: TypedJSONReader
    var root: V2Node?
    var currentIndex: UInt64 = 0
    var statistics = V2Statistics()
    var history = V2History()
    /// If set, it receives the clients' keys and users instead of the tree, without their children.
    var divert: ((V2Node) -> Void)?
    var hasDiverted = false
    /// The size beyond which the oldest events are left out, and how many have been.
    var historyBytesMax = Int.max
    var omittedEvents = 0

    /// Reads the text that `next` returns, with a reader that `prepare` has set up.
    static func read(
        _ next: @escaping () throws -> Bytes?, prepare: (inout SavedStoreReader) -> Void
    ) throws(V2FormatError) -> (image: V2Image, hasDiverted: Bool) {
        var failure: (any Error)?
        let json = TypedJSONReader(.empty) {
            do { return try next() } catch { failure = error }
            return nil
        }
        var reader = SavedStoreReader(json: json)
        prepare(&reader)
        let result = Result { () throws(V2FormatError) in try reader.read() }
        if let failure { throw reader.json.error("\(failure)") }
        try result.get()
        guard let root = reader.root, root.isDirectory else { throw reader.json.error("no root") }
        let image = V2Image(
            root: root, history: reader.history, currentIndex: reader.currentIndex,
            statistics: reader.statistics)
        return (image, reader.hasDiverted)
    }

    private mutating func read() throws(V2FormatError) {
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "Root": reader.root = try reader.node(at: Bytes("/"), depth: 0)
            case "WatcherHub" where reader.divert == nil: try reader.watcherHub()
            case "CurrentIndex": reader.currentIndex = try reader.index()
            case "Stats": try reader.counters()
            default: try reader.json.skipValue()
            }
        }
        try json.end()
    }

    /// Reads a JSON object, and calls `member` with each name to read its value. `null` counts as
    /// an empty object.
    private mutating func object(
        _ member: (inout SavedStoreReader, String) throws(V2FormatError) -> Void
    ) throws(V2FormatError) {
        if try json.beginObject() { try members(member) }
    }

    /// Reads the rest of an object that has begun.
    private mutating func members(
        _ member: (inout SavedStoreReader, String) throws(V2FormatError) -> Void
    ) throws(V2FormatError) {
        while let name = try json.nextName() { try member(&self, name.text) }
    }

    private mutating func index() throws(V2FormatError) -> UInt64 {
        let index: UInt64 = try json.integer()
        if index > Self.indexMax { throw json.error("index too large") }
        return index
    }

    /// Reads a time. Returns `nil` for Go's zero time, which means that there is none.
    private mutating func time() throws(V2FormatError) -> WallTime? {
        let text = try json.string()
        if text == Self.noTime { return nil }
        guard let date = CivilDate(rfc3339: text.array) else { throw json.error("no time") }
        return date.wallTime
    }

    private mutating func counters() throws(V2FormatError) {
        try object { (reader, name) throws(V2FormatError) in
            guard let field = V2Statistics.fields.first(where: { "\($0.name)" == name }) else {
                return try reader.json.skipValue()
            }
            reader.statistics[keyPath: field.path] = try reader.index()
        }
    }

    // MARK: Tree

    private mutating func node(at path: Bytes, depth: Int) throws(V2FormatError) -> V2Node {
        if depth > V2Store.depthMax { throw json.error("nested too deeply") }
        var (createdIndex, modifiedIndex): (UInt64, UInt64) = (0, 0)
        var expiration: WallTime?
        var value = Bytes.empty
        var directory: V2Node?
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "CreatedIndex": createdIndex = try reader.index()
            case "ModifiedIndex": modifiedIndex = try reader.index()
            case "ExpireTime": expiration = try reader.time()
            case "Value": value = try reader.json.string().compacted
            case "Children": directory = try reader.directory(at: path, depth: depth)
            default: try reader.json.skipValue()
            }
        }
        var node = directory ?? V2Node(path: path, value: value, index: 0)
        node.createdIndex = createdIndex
        node.modifiedIndex = modifiedIndex
        if depth > 0 { node.expiration = expiration }
        return node
    }

    /// Reads the children of the node at `path`. Returns `nil` for a file, which has none.
    private mutating func directory(at path: Bytes, depth: Int) throws(V2FormatError) -> V2Node? {
        guard try json.beginObject() else { return nil }
        var directory = V2Node(path: path, value: nil, index: 0)
        let parent = V2Path(path)
        while let name = try json.nextName() {
            let isName = name.withBuffer {
                !$0.contains(V2Path.slash) && !V2Path.isRelative($0[...])
            }
            guard isName else { throw json.error("no name of a node") }
            let child = try node(at: parent.appending(V2Name(name)).bytes, depth: depth + 1)
            if let divert, depth > 0, path.prefix(2) != Bytes("/0") {
                hasDiverted = true
                divert(child)
                continue
            }
            // Names that are not valid UTF-8 may have become equal; as in Go, the last one is kept.
            directory.put(child, at: child.path)
        }
        return directory
    }

    // MARK: History

    private mutating func watcherHub() throws(V2FormatError) {
        try object { (reader, name) throws(V2FormatError) in
            guard name == "EventHistory" else { return try reader.json.skipValue() }
            try reader.object { (reader, name) throws(V2FormatError) in
                switch name {
                case "Queue": try reader.queue()
                case "StartIndex":
                    let index = try reader.index()
                    reader.history.noteRemoved(before: index)
                default: try reader.json.skipValue()
                }
            }
        }
    }

    private mutating func queue() throws(V2FormatError) {
        var slots: [V2Event?] = []
        var size = 0
        var front = 0
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "Events": slots = try reader.events()
            case "Size": size = try reader.json.integer()
            case "Front": front = try reader.json.integer()
            // The slot of the next event and the capacity are derived from the other values.
            default: try reader.json.skipValue()
            }
        }
        if omittedEvents > 0, front < slots.count, omittedEvents < size {
            front = (front + omittedEvents) % slots.count
            size -= omittedEvents
        }
        guard let history = V2History(slots: slots, front: front, count: size) else {
            throw json.error("an inconsistent event queue")
        }
        self.history = history
    }

    private mutating func events() throws(V2FormatError) -> [V2Event?] {
        var events: [V2Event?] = []
        var (bytes, lastOmitted) = (0, UInt64(0))
        guard try json.beginArray() else { return events }
        while true {
            switch try json.next(expecting: "{") {
            case .endArray: return events
            case .null: events.append(nil)
            case .beginObject: events.append(try event())
            default: throw json.error("no {")
            }
            bytes += events.last??.savedBytes ?? 0
            // In a ring that has wrapped around, older events follow the omitted ones.
            if let event = events.last ?? nil, event.node.modifiedIndex < lastOmitted {
                bytes -= events[events.count - 1].take()?.savedBytes ?? 0
                omittedEvents += 1
            }
            while bytes > historyBytesMax {
                // The front of the ring is not known yet, but its oldest events have low indexes.
                let held = events.indices.compactMap { slot in
                    events[slot].map { (index: $0.node.modifiedIndex, slot: slot) }
                }
                guard held.count > 1, let oldest = held.min(by: <) else { break }
                bytes -= events[oldest.slot].take()?.savedBytes ?? 0
                lastOmitted = oldest.index
                omittedEvents += 1
            }
        }
    }

    private mutating func event() throws(V2FormatError) -> V2Event {
        var action: V2Event.Action?
        var node: V2NodeView?
        var previous: V2NodeView?
        var isRefresh = false
        try members { (reader, name) throws(V2FormatError) in
            switch name {
            case "action": action = V2Event.Action(rawValue: try reader.json.string().text)
            case "node": node = try reader.view()
            case "prevNode": previous = try reader.view()
            case "refresh": isRefresh = try reader.json.bool()
            default: try reader.json.skipValue()
            }
        }
        guard let action, let node else { throw json.error("an incomplete event") }
        return V2Event(
            action: action, node: node, previous: previous, storeIndex: node.modifiedIndex,
            isRefresh: isRefresh)
    }

    private mutating func view() throws(V2FormatError) -> V2NodeView? {
        guard try json.beginObject() else { return nil }
        var view = V2NodeView(key: .empty, modifiedIndex: 0, createdIndex: 0)
        try members { (reader, name) throws(V2FormatError) in
            switch name {
            case "key": view.key = try reader.json.string().compacted
            case "value": view.value = try reader.json.string().compacted
            case "dir": view.isDirectory = try reader.json.bool()
            case "expiration": view.expiration = try reader.time()
            case "ttl": view.ttl = try reader.json.integer(isSigned: true)
            case "modifiedIndex": view.modifiedIndex = try reader.index()
            case "createdIndex": view.createdIndex = try reader.index()
            // Nodes of events have no children.
            default: try reader.json.skipValue()
            }
        }
        return view
    }
}

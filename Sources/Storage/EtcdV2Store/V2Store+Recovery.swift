//  Loads a store in etcd's saved format.

import JSON
package import RuntimeCore

/// An error in a saved store, with its byte offset.
package struct V2FormatError: Error, Sendable, Hashable, CustomStringConvertible {
    package let offset: Int
    package let reason: String

    package var description: String { "saved v2 store, byte \(offset): \(reason)" }
}

extension V2Store {
    /// Replaces the content by a saved store and ends all watches. Changes nothing on failure.
    package func recover(_ saved: Bytes) throws(V2FormatError) {
        var reader = SavedStoreReader(saved)
        try reader.read()
        guard let root = reader.root else { throw reader.json.error("no root") }
        self.root = root
        treeBytes = Self.size(ofContentOf: root, pathBytes: 0)
        currentIndex = reader.currentIndex
        statistics = reader.statistics
        history = reader.history
        expiries = reader.expiries
        hub.dropAll()
    }

    /// Replaces the content by that of `other`, which must not be used any more, and ends all
    /// watches.
    package func replace(by other: V2Store) {
        root = other.root
        treeBytes = other.treeBytes
        currentIndex = other.currentIndex
        statistics = other.statistics
        history = other.history
        expiries = other.expiries
        hub.dropAll()
    }
}

/// Builds the store while parsing the text, because a `JSONValue` would need many times the memory
/// of the store. Skips unknown members; missing ones keep their zero values, as in Go.
private struct SavedStoreReader {
    /// The highest valid store index in a saved store. It leaves room for future changes.
    private static let indexMax = UInt64(Int64.max)
    private static let noTime = Bytes("\(V2Store.noTime)")

    var json: TypedJSONReader
    var root: V2Node?
    var currentIndex: UInt64 = 0
    var statistics = V2Statistics()
    var history = V2History()
    var expiries = V2ExpiryHeap()
    /// The path of the current node.
    private var path: [UInt8] = []

    init(_ saved: Bytes) { json = TypedJSONReader(saved) }

    mutating func read() throws(V2FormatError) {
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "Root": reader.root = try reader.node(depth: 0)
            case "WatcherHub": try reader.watcherHub()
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

    private mutating func node(depth: Int) throws(V2FormatError) -> V2Node {
        if depth > V2Store.depthMax { throw json.error("nested too deeply") }
        let node = V2Node(value: .empty, index: 0)
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "CreatedIndex": node.createdIndex = try reader.index()
            case "ModifiedIndex": node.modifiedIndex = try reader.index()
            case "ExpireTime":
                guard let time = try reader.time() else { break }
                let place = reader.path.isEmpty ? [V2Path.slash] : reader.path
                reader.expiries.set(time, of: node, at: Bytes(place))
            case "Value": node.value = try reader.json.string().compacted
            case "Children": try reader.children(of: node, depth: depth)
            default: try reader.json.skipValue()
            }
        }
        return node
    }

    private mutating func children(of node: V2Node, depth: Int) throws(V2FormatError) {
        guard try json.beginObject() else { return }
        node.children = [:]
        let length = path.count
        while let name = try json.nextName()?.array {
            if name.isEmpty || name.contains(V2Path.slash) || name == Array(".".utf8)
                || name == Array("..".utf8)
            {
                throw json.error("no name of a node")
            }
            path.append(V2Path.slash)
            path.append(contentsOf: name)
            let child = try self.node(depth: depth + 1)
            path.removeLast(path.count - length)
            // Names that are not valid UTF-8 may have become equal; as in Go, the last one is kept.
            if let earlier = node.children?.updateValue(child, forKey: V2Name(Bytes(name))) {
                expiries.removeTree(earlier)
            }
        }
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
        guard let history = V2History(slots: slots, front: front, count: size) else {
            throw json.error("an inconsistent event queue")
        }
        self.history = history
    }

    private mutating func events() throws(V2FormatError) -> [V2Event?] {
        var events: [V2Event?] = []
        guard try json.beginArray() else { return events }
        while true {
            switch try json.next(expecting: "{") {
            case .endArray: return events
            case .null: events.append(nil)
            case .beginObject: events.append(try event())
            default: throw json.error("no {")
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

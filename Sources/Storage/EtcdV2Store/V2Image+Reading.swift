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
    /// Reads a saved store.
    ///
    /// - Parameter more: returns the next part of the text after `saved`; `nil` at its end.
    package init(saved: Bytes, more: (() -> Bytes?)? = nil) throws(V2FormatError) {
        var reader = SavedStoreReader(json: TypedJSONReader(saved, more: more))
        try reader.read()
        guard let root = reader.root, root.isDirectory else { throw reader.json.error("no root") }
        self.init(
            root: root, history: reader.history, currentIndex: reader.currentIndex,
            statistics: reader.statistics)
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

    mutating func read() throws(V2FormatError) {
        try object { (reader, name) throws(V2FormatError) in
            switch name {
            case "Root": reader.root = try reader.node(at: Bytes("/"), depth: 0)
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

//  Encodes a response in parts, so that a client that reads slowly holds one part in memory and not
//  its own escaped copy of all values.

import JSON
package import RuntimeCore

/// An encoder that returns the JSON of an event in parts. Together they equal the output of
/// `V2Event.writeJSON`.
package struct V2EventParts {
    /// The bytes of a value that are escaped in one step.
    private static let sliceBytes = 16 << 10

    private enum Step {
        case text(StaticString)
        case node(V2NodeView)
        case value(Bytes)
        /// The rest of a file after its value.
        case endOfFile(V2NodeView)
        /// A child of a listed directory, or a group of them, with the levels to list below it.
        case child(V2Node, levels: Int)
        /// A listed file whose value the preceding steps keep in memory. It has no text.
        case kept(V2Node)
        /// The rest of a directory after its children.
        case endOfList(V2NodeView)
    }

    private let style: V2NodeView.Style
    private var bytes: [UInt8] = []
    /// What remains to be written, the next step last.
    private var steps: [Step] = []
    /// The time of a list, from which its TTLs are counted.
    private var now = WallTime(unixNanoseconds: 0)
    private var valueBytesMax = Int.max
    /// Whether a list includes the names that begin with `_`. Set it before the first part.
    package var showsHidden = false
    /// Whether the innermost directory has shown no child yet.
    private var awaitsFirstChild = false

    /// Prepares to encode the response to a read directly from the tree, without a copy of it.
    ///
    /// - Parameter valueBytesMax: longer values are cut to this length.
    package init(
        _ listing: V2Listing, now: WallTime, isExact: Bool, valueBytesMax: Int = .max,
        strippingPrefixLength: Int
    ) {
        style = V2NodeView.Style(prefixLength: strippingPrefixLength, isExact: isExact)
        self.now = now
        self.valueBytesMax = valueBytesMax
        bytes.reserveCapacity(min(listing.bytesMax, 4 << 10))
        bytes.append("{\"action\":\"get\",\"node\":")
        steps = [.text("}\n")]
        write(listing.node, levels: listing.levels)
    }

    /// Prepares to encode `event`. The other parameters are those of `V2Event.writeJSON`.
    package init(_ event: V2Event, noValueOnSuccess: Bool, strippingPrefixLength: Int) {
        style = V2NodeView.Style(prefixLength: strippingPrefixLength, isExact: event.isExact)
        let isShort = Self.isShort(event.node) && event.previous.map(Self.isShort) ?? true
        if isShort || noValueOnSuccess && event.action.isKnownToItsWriter {
            bytes.reserveCapacity(512)
            event.writeJSON(
                into: &bytes, noValueOnSuccess: noValueOnSuccess,
                strippingPrefixLength: strippingPrefixLength)
            return
        }
        event.writeAction(into: &bytes)
        steps = [.text("}\n")]
        if let previous = event.previous { steps += [.node(previous), .text(",\"prevNode\":")] }
        steps += [.node(event.node), .text(",\"node\":")]
    }

    package var isFinished: Bool { steps.isEmpty && bytes.isEmpty }

    /// Returns the next part; an empty one after the last.
    ///
    /// - Parameter partBytes: the part ends at the first opportunity after this size.
    package mutating func next(bytes partBytes: Int = 256 << 10) -> [UInt8] {
        // Only the first part has a beginning, and most responses end within it.
        if bytes.isEmpty, !steps.isEmpty { bytes.reserveCapacity(partBytes + 1_024) }
        while bytes.count < partBytes, let step = steps.popLast() { perform(step) }
        defer { bytes = [] }
        return bytes
    }

    /// The memory of the encoder itself.
    package var memoryBytes: Int { steps.capacity * MemoryLayout<Step>.stride }

    /// Returns the memory that the rest of a list keeps, and that the store no longer has, because
    /// these nodes were changed or deleted. The time is in proportion to the changes.
    package func oldBlocks(beside present: V2Image) -> [V2Block] {
        var blocks: [V2Block] = []
        for step in steps {
            switch step {
            case .child(let node, _), .kept(let node):
                node.addOldBlocks(beside: present.root.parent(of: node.path), to: &blocks)
            case .text, .node, .value, .endOfFile, .endOfList: continue
            }
        }
        return blocks
    }

    /// Returns whether a node is written in one step. Only reads have nodes with children, and long
    /// ones are encoded from their `V2Listing`.
    private static func isShort(_ node: V2NodeView) -> Bool {
        (node.value?.count ?? 0) <= sliceBytes
    }

    private mutating func perform(_ step: Step) {
        switch step {
        case .text(let text): bytes.append(text)
        case .node(let node): write(node)
        case .value(let value):
            let end = Self.endOfSlice(of: value)
            bytes.appendEscaped(value.prefix(end), invalid: style.invalid)
            if end < value.count { steps.append(.value(value.dropFirst(end))) }
        case .endOfFile(let node):
            bytes.append("\",")
            node.writeAttributes(into: &bytes)
            node.writeIndexes(into: &bytes)
        case .child(let group, let levels) where group.kind == .group:
            queue(itemsOf: group, levels: levels)
        case .child(let node, let levels):
            if node.isHidden, !showsHidden { return }
            if exchange(&awaitsFirstChild, with: false) {
                bytes.append("\"nodes\":[")
            } else {
                bytes.append(UInt8(ascii: ","))
            }
            write(node, levels: levels)
        case .kept: break
        case .endOfList(let node):
            if !exchange(&awaitsFirstChild, with: false) { bytes.append("],") }
            node.writeIndexes(into: &bytes)
        }
    }

    private mutating func write(_ node: V2NodeView) {
        guard let value = node.value, !Self.isShort(node) else {
            return node.writeJSON(into: &bytes, style)
        }
        node.writeKey(into: &bytes, style)
        bytes.append("\"value\":\"")
        steps += [.endOfFile(node), .value(value)]
    }

    private mutating func write(_ node: V2Node, levels: Int) {
        var view = node.view(now: now)
        if node.value.count > valueBytesMax { view.value = node.value.prefix(valueBytesMax) }
        if !Self.isShort(view) { steps.append(.kept(node)) }
        guard levels > 0, !node.items.isEmpty else { return write(view) }
        view.writeKey(into: &bytes, style)
        view.writeAttributes(into: &bytes)
        awaitsFirstChild = true
        steps.append(.endOfList(view))
        queue(itemsOf: node, levels: levels - 1)
    }

    /// Queues each item by itself, so that those that are written no longer keep their memory.
    private mutating func queue(itemsOf node: V2Node, levels: Int) {
        for item in node.items.reversed() { steps.append(.child(item, levels: levels)) }
    }

    /// Returns the length of the next slice of `value` to escape. It never divides a UTF-8
    /// character, which has up to three continuation bytes.
    private static func endOfSlice(of value: Bytes) -> Int {
        var end = min(sliceBytes, value.count)
        while end < min(sliceBytes + 3, value.count), value[end] & 0xC0 == 0x80 { end += 1 }
        return end
    }
}

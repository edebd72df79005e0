//  Encodes a response in parts, so that a client that reads slowly holds one part in memory and not
//  its own escaped copy of all values.

import JSON
import RuntimeCore

/// An encoder that returns the JSON of an event in parts. Together they equal the output of
/// `V2Event.writeJSON`.
package struct V2EventParts {
    /// The bytes of a value that are escaped in one step.
    private static let sliceBytes = 16 << 10

    private enum Step {
        case text(StaticString)
        case node(V2NodeView)
        case value(Bytes)
        case children([V2NodeView], from: Int)
        /// The rest of a node after its value or children.
        case end(V2NodeView)
    }

    private let style: V2NodeView.Style
    private var bytes: [UInt8] = []
    /// What remains to be written, the next step last.
    private var steps: [Step] = []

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
        while bytes.count < partBytes, let step = steps.popLast() { perform(step, partBytes) }
        defer { bytes = [] }
        return bytes
    }

    private static func isShort(_ node: V2NodeView) -> Bool {
        node.nodes.isEmpty && (node.value?.count ?? 0) <= sliceBytes
    }

    private mutating func perform(_ step: Step, _ partBytes: Int) {
        switch step {
        case .text(let text): bytes.append(text)
        case .node(let node) where Self.isShort(node):
            node.writeJSON(into: &bytes, style)
        case .node(let node):
            node.writeKey(into: &bytes, style)
            steps.append(.end(node))
            if let value = node.value {
                bytes.append("\"value\":\"")
                steps.append(.value(value))
            } else {
                node.writeAttributes(into: &bytes)
                bytes.append("\"nodes\":[")
                steps.append(.children(node.nodes, from: 0))
            }
        case .value(let value):
            let end = Self.endOfSlice(of: value)
            bytes.appendEscaped(value.prefix(end), invalid: style.invalid)
            if end < value.count { steps.append(.value(value.dropFirst(end))) }
        case .children(let children, var next):
            bytes.reserveCapacity(min(partBytes, 512 * (children.count - next)) + 1_024)
            // Short nodes are written in place, because a step would copy them.
            children.withUnsafeBufferPointer { children in
                while next < children.count - 1, bytes.count < partBytes,
                    Self.isShort(children[next])
                {
                    children[next].writeJSON(into: &bytes, style)
                    bytes.append(UInt8(ascii: ","))
                    next += 1
                }
            }
            if next < children.count - 1 {
                steps.append(.children(children, from: next + 1))
                steps.append(.text(","))
            }
            steps.append(.node(children[next]))
        case .end(let node):
            if node.value == nil {
                bytes.append("],")
            } else {
                bytes.append("\",")
                node.writeAttributes(into: &bytes)
            }
            node.writeIndexes(into: &bytes)
        }
    }

    /// Returns the length of the next slice of `value` to escape. It never divides a UTF-8
    /// character, which has up to three continuation bytes.
    private static func endOfSlice(of value: Bytes) -> Int {
        var end = min(sliceBytes, value.count)
        while end < min(sliceBytes + 3, value.count), value[end] & 0xC0 == 0x80 { end += 1 }
        return end
    }
}

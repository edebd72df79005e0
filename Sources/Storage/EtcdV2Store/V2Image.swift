//  One state of the store, and its text in etcd's format, the content of its Raft snapshots
//  (Protocol/peer-and-disk.md 4.2).

import JSON
package import RuntimeCore

/// An immutable state of the v2 store, which any thread may read while the store changes. Taking it
/// copies no node.
package struct V2Image: Sendable {
    /// The version of the saved format.
    static let savedVersion: UInt64 = 2
    /// Go's zero time, which means no expiration.
    static let noTime: StaticString = "0001-01-01T00:00:00Z"

    var root: V2Node
    var history: V2History
    var currentIndex: UInt64
    package var statistics: V2Statistics

    /// The approximate size of the saved store.
    package var savedBytes: Int { V2Store.savedBytes(of: root, history) }

    /// When the next node expires; `nil` if none has a TTL.
    package var nextExpiration: WallTime? { root.nextExpiration }

    /// Whether a key may have lost bytes that are not UTF-8. This reads all nodes.
    package var mayHaveLostBytes: Bool { root.hasReplacementCharacter }

    /// The time for `V2Store.deleteExpired`, and whether more nodes may be due after that time.
    package typealias Expiry = (time: WallTime, isPartial: Bool)

    /// Returns the time up to which `count` nodes expire, or `time` if that is earlier. It ends
    /// before the first node that is held, and is `nil` if no node expires up to it.
    ///
    /// - Parameter isHeld: receives the expiration and the modified index of a node.
    package func expiry(
        ofFirst count: Int, until time: WallTime, isHeld: (WallTime, UInt64) -> Bool
    ) -> Expiry? {
        var (rest, left, end) = (root, count, time)
        while let node = rest.firstExpired(at: end), let expiration = node.expiration {
            if isHeld(expiration, node.modifiedIndex) {
                end = WallTime(unixNanoseconds: expiration.unixNanoseconds - 1)
                break
            }
            // Nodes with the same expiration go together, so none of them may be held.
            left -= 1
            if left == 0 { end = expiration }
            rest.put(nil, at: node.path)
        }
        return root.firstExpired(at: end) == nil ? nil : (end, left <= 0)
    }

    /// Returns a small store in one piece, as etcd would unless the history is very large.
    package func save() -> [UInt8] {
        var parts = parts(bytes: .max)
        return parts.next() ?? []
    }

    /// Returns the saved store, which is in a file if it has several parts.
    ///
    /// - Parameter temporary: the path of that file during the call.
    package func saved(temporary: String, in files: any FileSystem) throws(FileError) -> LongBytes {
        var parts = parts(bytes: LongBytes.partBytes)
        return try LongBytes(joining: &parts, temporary: temporary, in: files)
    }

    /// Returns the saved store in parts. It keeps the bytes that are not UTF-8. etcd replaces them
    /// when it reads the text, with the same result as when it writes its own.
    ///
    /// - Parameter bytes: a part ends with the first node or event after this size.
    package func parts(bytes: Int) -> Parts { Parts(self, bytes) }

    /// The parts of a saved store. It releases each node that it has written.
    package struct Parts: Sequence, IteratorProtocol, Sendable {
        private enum Step {
            case text(StaticString)
            case node(V2Node)
            case event(V2Event?)
            case bytes([UInt8])
        }

        private let partBytes: Int
        private let capacity: Int
        /// What remains to be written, the next step last.
        private var steps: [Step] = []
        /// Whether the next node or event follows another one in its list.
        private var needsComma = false

        fileprivate init(_ image: V2Image, _ partBytes: Int) {
            self.partBytes = partBytes
            capacity = Swift.min(partBytes, image.savedBytes) / 8 * 9
            let history = image.history.limited(to: V2Store.savedHistoryBytesMax(of: image.root))
            var end: [UInt8] = []
            history.writePositions(into: &end)
            end.append("},\"CurrentIndex\":")
            end.appendDecimal(image.currentIndex)
            end.append(",\"Stats\":")
            image.statistics.writeJSON(into: &end)
            end.append(",\"CurrentVersion\":")
            end.appendDecimal(V2Image.savedVersion)
            end.append("}")
            steps = [.bytes(end)]
            for slot in (0..<V2History.capacity).reversed() {
                steps.append(.event(slot < history.slots.count ? history.slots[slot] : nil))
            }
            steps += [
                .text(",\"WatcherHub\":{\"EventHistory\":{\"Queue\":{\"Events\":["),
                .node(image.root), .text("{\"Root\":"),
            ]
        }

        package var isFinished: Bool { steps.isEmpty }

        package mutating func next() -> [UInt8]? {
            if isFinished { return nil }
            var bytes: [UInt8] = []
            bytes.reserveCapacity(capacity)
            while bytes.count < partBytes, let step = steps.popLast() {
                switch step {
                case .text(let text):
                    bytes.append(text)
                    needsComma = bytes.last == UInt8(ascii: "}")
                case .bytes(let text): bytes += text
                case .node(let node):
                    if node.kind != .group { write(node, into: &bytes) }
                    if node.isDirectory { steps.append(.text("}}")) }
                    for item in node.items.reversed() { steps.append(.node(item)) }
                case .event(let event):
                    if exchange(&needsComma, with: true) { bytes.append(",") }
                    if let event {
                        event.writeSavedJSON(into: &bytes)
                    } else {
                        bytes.append("null")
                    }
                }
            }
            return bytes
        }

        /// Writes a file, or a directory up to its first child.
        private mutating func write(_ node: V2Node, into bytes: inout [UInt8]) {
            if needsComma { bytes.append(",") }
            if node.path.count > 1 {
                bytes.append("\"")
                bytes.appendEscaped(node.name.bytes, invalid: .kept)
                bytes.append("\":")
            }
            bytes.append("{\"Path\":\"")
            bytes.appendEscaped(node.path, invalid: .kept)
            bytes.append("\",\"CreatedIndex\":")
            bytes.appendDecimal(node.createdIndex)
            bytes.append(",\"ModifiedIndex\":")
            bytes.appendDecimal(node.modifiedIndex)
            bytes.append(",\"ExpireTime\":\"")
            if let expiration = node.expiration {
                CivilDate(expiration).write(into: &bytes)
            } else {
                bytes.append(V2Image.noTime)
            }
            bytes.append("\",\"Value\":\"")
            bytes.appendEscaped(node.value, invalid: .kept)
            bytes.append(node.isDirectory ? "\",\"Children\":{" : "\",\"Children\":null}")
            needsComma = !node.isDirectory
        }
    }
}

extension V2History {
    /// Writes what follows the events.
    fileprivate func writePositions(into bytes: inout [UInt8]) {
        bytes.append("],\"Size\":")
        bytes.appendDecimal(UInt64(count))
        bytes.append(",\"Front\":")
        bytes.appendDecimal(UInt64(front))
        bytes.append(",\"Back\":")
        bytes.appendDecimal(UInt64(back))
        bytes.append(",\"Capacity\":")
        bytes.appendDecimal(UInt64(Self.capacity))
        bytes.append("},\"StartIndex\":")
        bytes.appendDecimal(startIndex)
        bytes.append(",\"LastIndex\":")
        bytes.appendDecimal(lastIndex)
        bytes.append(UInt8(ascii: "}"))
    }
}

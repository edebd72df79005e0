//  Counts the v2 events that wait for their clients against the memory budget.

import EtcdV2Store
import RuntimeCore

/// The large values in unsent v2 responses. Thread-safe.
///
/// A response shares its values with the store and with other responses, but keeps them after they
/// are overwritten. So each value counts once, as long as any response has it.
final class V2ResponseMemory: Sendable {
    /// The memory of one event.
    struct Size {
        /// A smaller value counts for each response, because sharing its count would cost more.
        private static let sharedBytesMin = 512

        private(set) var ownBytes = MemoryLayout<V2Event>.stride
        private(set) var sharedBytes = 0
        /// The size of each large value, with the store index that has written it. A block of a
        /// list has its address instead.
        fileprivate private(set) var values: [(index: UInt64, bytes: Int)] = []

        init(of event: V2Event) {
            add(event.node)
            if let previous = event.previous { add(previous) }
        }

        /// The memory of the rest of a list, apart from what it shares with the `present` store.
        init(of list: V2EventParts, beside present: V2Image) {
            ownBytes = list.memoryBytes
            values = list.oldBlocks(beside: present).map { (UInt64($0.address), $0.bytes) }
            sharedBytes = values.reduce(0) { $0 + $1.bytes }
        }

        var bytes: Int { ownBytes + sharedBytes }

        private mutating func add(_ node: V2NodeView) {
            ownBytes += 48 + node.key.count
            let bytes = node.value?.count ?? 0
            if bytes < Self.sharedBytesMin {
                ownBytes += bytes
            } else {
                sharedBytes += bytes
                values.append((node.modifiedIndex, bytes))
            }
        }
    }

    /// Counts the memory of an event until it is released.
    final class Charge {
        private let size: Size
        private let all: V2ResponseMemory
        private let memory: ClientMemory

        init(_ size: Size, to memory: ClientMemory, in all: V2ResponseMemory) {
            self.size = size
            self.all = all
            self.memory = memory
            count(1)
        }

        deinit { count(-1) }

        private func count(_ sign: Int) {
            memory.add(sign * size.ownBytes, .responses)
            guard !size.values.isEmpty else { return }
            memory.add(sign * size.sharedBytes, .responses, isShared: true)
            memory.budget.add(all.addUsers(sign, of: size), .responses)
        }
    }

    private let values = Locked<[UInt64: (users: Int, bytes: Int)]>([:])

    /// Returns the memory that an event would add, without the values that count already.
    func addedBytes(by size: Size) -> Int {
        values.withLock { values in
            size.values.reduce(size.ownBytes) { $0 + (values[$1.index] == nil ? $1.bytes : 0) }
        }
    }

    /// Adds or removes one user of each value. Returns the change of the memory.
    private func addUsers(_ sign: Int, of size: Size) -> Int {
        values.withLock { values in
            var change = 0
            for (index, bytes) in size.values {
                let (users, counted) = values[index] ?? (0, bytes)
                if users == 0 || users + sign == 0 { change += sign * counted }
                values[index] = users + sign == 0 ? nil : (users + sign, counted)
            }
            if values.isEmpty { values = [:] }
            return change
        }
    }
}

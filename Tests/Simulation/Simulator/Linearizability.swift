//  Checks whether some order of all operations on a key explains every response (the search of Wing
//  and Gong, without repeating states).

package import EtcdProto
package import RuntimeCore

/// An operation as the search needs it.
package protocol LinearizableOperation {
    associatedtype State: Hashable

    static var initial: State { get }
    var invokedAt: UInt64 { get }
    /// `UInt64.max` without a response: the operation may have taken effect at any later time, or
    /// never.
    var returnedAt: UInt64 { get }
    var isRead: Bool { get }

    /// The state after the operation; `nil` if the response does not match `state`.
    func applied(to state: State) -> State?

    /// Equal for operations without a response whose effects no client has seen, if one can take
    /// the place of the other in `state`. The search then tries only the first of them.
    func interchangeable(in state: State) -> Int?
}

extension LinearizableOperation {
    package func interchangeable(in state: State) -> Int? { nil }
    var isAnswered: Bool { returnedAt != .max }
}

package enum Linearizability {
    /// The number of states after which the search reports a violation. Linearizable operations
    /// need a few thousand.
    private static let statesMax = 500_000

    private struct Place<State: Hashable>: Hashable {
        var done: [UInt64]
        var state: State
    }

    /// Returns `nil` if the operations are linearizable. Otherwise describes the longest
    /// linearizable prefix.
    package static func violation<Operation: LinearizableOperation>(in history: [Operation])
        -> String?
    {
        // A read without a response has no effect.
        let operations = history.filter { !$0.isRead || $0.isAnswered }
            .sorted { $0.invokedAt < $1.invokedAt }
        let words = (operations.count + 63) / 64
        let mustDo = operations.indices.filter { operations[$0].isAnswered }
        var answered = [UInt64](repeating: 0, count: words)
        for index in mustDo { answered[index / 64] |= 1 << (index % 64) }
        // For the answered operations and the state of each place, all that were done there.
        var seen: [Place<Operation.State>: [[UInt64]]] = [:]
        var seenCount = 0
        var stack = [
            Place(done: Array(repeating: 0, count: words), state: Operation.initial)
        ]
        var best = 0
        while let place = stack.popLast() {
            if seenCount > statesMax { break }
            // An operation without a response may stay undone, so having used more of them never
            // explains more.
            let key = Place(done: zip(place.done, answered).map { $0 & $1 }, state: place.state)
            let isCovered = seen[key]?.contains { zip($0, place.done).allSatisfy { $0 & ~$1 == 0 } }
            if isCovered == true { continue }
            seen[key, default: []].append(place.done)
            seenCount += 1
            func isDone(_ index: Int) -> Bool { place.done[index / 64] >> (index % 64) & 1 == 1 }
            let remaining = mustDo.filter { !isDone($0) }
            if remaining.isEmpty { return nil }
            best = max(best, mustDo.count - remaining.count)
            // An operation that returned before another was invoked comes first.
            let horizon = remaining.map { operations[$0].returnedAt }.min()!
            var tried: Set<Int> = []
            let bottom = stack.count
            for index in operations.indices {
                let operation = operations[index]
                if operation.invokedAt > horizon { break }
                guard !isDone(index), let state = operation.applied(to: place.state) else {
                    continue
                }
                if let group = operation.interchangeable(in: place.state),
                    !tried.insert(group).inserted
                {
                    continue
                }
                var next = place
                next.done[index / 64] |= 1 << (index % 64)
                next.state = state
                // Answered operations are tried first.
                stack.insert(next, at: operation.isAnswered ? stack.count : bottom)
            }
        }
        let limit = seenCount > statesMax ? "within \(statesMax) states, " : ""
        return "\(limit)\(best) of \(mustDo.count) answered operations can be explained:\n"
            + operations.map { "  \($0)" }.joined(separator: "\n")
    }
}

/// An operation on a register of the v2 API.
struct RegisterOperation: LinearizableOperation {
    enum Action: Hashable {
        case set(String)
        /// Sets `new` if the register contains `expected`.
        case swap(expected: String, new: String)
        case read
    }

    enum Outcome: Hashable {
        case done
        /// A swap that found another value.
        case mismatch
        case value(String?)
        case unknown
        /// The member had no v2 keys, or a member without them was present. Without effect.
        case rejected
    }

    let client: Int
    let action: Action
    let invokedAt: UInt64
    var returnedAt: UInt64 = .max
    var outcome: Outcome = .unknown
    /// Whether a client has seen the value that it writes.
    var wasSeen = true

    static let initial: String? = nil
    var isRead: Bool { action == .read }

    func interchangeable(in value: String?) -> Int? {
        if case .set = action, outcome == .unknown, !wasSeen { 0 } else { nil }
    }

    /// The value that the response shows.
    var seenValue: String? {
        switch (action, outcome) {
        case (.read, .value(let value)): value
        case (.swap(let expected, _), _): expected
        default: nil
        }
    }

    func applied(to value: String?) -> String?? {
        switch (action, outcome) {
        case (.set(let new), .done), (.set(let new), .unknown):
            .some(new)
        case (.swap(let expected, let new), .done), (.swap(let expected, let new), .unknown):
            value == expected ? .some(new) : nil
        case (.swap(let expected, _), .mismatch):
            value == expected ? nil : .some(value)
        case (.read, .value(let seen)):
            seen == value ? .some(value) : nil
        default:
            nil
        }
    }
}

/// An operation on a key of the v3 API that only these operations write.
package struct KVRegisterOperation: LinearizableOperation {
    package struct State: Hashable {
        var value: Bytes?
        /// 0 if unknown.
        var createRevision: Int64 = 0
        var modRevision: Int64 = 0
        var version: Int64 = 0

        var hasUnknownRevision: Bool { value != nil && modRevision == 0 }
    }

    package enum Action: Hashable {
        case put(Bytes)
        case delete
        /// Puts `new` if the key has the mod revision `expected` (0: does not exist).
        case swap(expected: Int64, new: Bytes)
        case read
    }

    package enum Outcome: Hashable {
        /// The revision of the write.
        case written(Int64)
        case deleted(Bool)
        case mismatch
        case found(KeyValue?)
        case unknown
    }

    package let action: Action
    package let invokedAt: UInt64
    package var returnedAt: UInt64 = .max
    package var outcome: Outcome = .unknown
    /// The revision of a write without a response, if a client has read its value.
    package var learnedRevision: Int64 = 0
    /// Whether permission was denied, so that the operation has no effect.
    package var wasRefused = false

    package init(action: Action, invokedAt: UInt64) {
        self.action = action
        self.invokedAt = invokedAt
    }

    package static let initial = State()
    package var isRead: Bool { action == .read }

    package func interchangeable(in state: State) -> Int? {
        guard outcome == .unknown, learnedRevision == 0 else { return nil }
        return switch action {
        case .put: 0
        // Successful swaps expect the same revision, or any revision if the key's is unknown.
        case .swap: 1
        case .delete: 2
        case .read: nil
        }
    }

    package func applied(to state: State) -> State? {
        switch (action, outcome) {
        case (.put(let new), .written(let revision)): written(new, at: revision, over: state)
        case (.put(let new), .unknown): written(new, at: learnedRevision, over: state)
        case (.swap(let expected, let new), .written(let revision)):
            holds(expected, state) ? written(new, at: revision, over: state) : nil
        case (.swap(let expected, let new), .unknown):
            holds(expected, state) ? written(new, at: learnedRevision, over: state) : nil
        case (.swap(let expected, _), .mismatch):
            holds(expected, state) && !state.hasUnknownRevision ? nil : state
        case (.delete, .deleted(let wasThere)):
            wasThere == (state.value != nil) ? State() : nil
        case (.delete, .unknown): State()
        case (.read, .found(let found)): fits(found, state) ? state : nil
        default: nil
        }
    }

    private func holds(_ expected: Int64, _ state: State) -> Bool {
        // A write without a response that no client has read can have any revision.
        if state.hasUnknownRevision { return expected != 0 }
        return expected == 0
            ? state.value == nil : state.value != nil && state.modRevision == expected
    }

    private func written(_ value: Bytes, at revision: Int64, over state: State) -> State? {
        if revision != 0, revision <= state.modRevision { return nil }
        return State(
            value: value, createRevision: state.value == nil ? revision : state.createRevision,
            modRevision: revision, version: state.version + 1)
    }

    private func fits(_ found: KeyValue?, _ state: State) -> Bool {
        guard let found else { return state.value == nil }
        return found.value == state.value && found.version == state.version
            && found.modRevision == state.modRevision
            && (state.createRevision == 0 || found.createRevision == state.createRevision)
    }

    /// Adds the revisions that clients have read of writes without a response. Values are unique.
    static func completed(_ history: [KVRegisterOperation], seen revisions: [Bytes: Int64])
        -> [KVRegisterOperation]
    {
        history.filter { !$0.wasRefused }.map { operation in
            var operation = operation
            switch operation.action {
            case .put(let value), .swap(_, let value):
                if operation.outcome == .unknown {
                    operation.learnedRevision = revisions[value] ?? 0
                }
            default: break
            }
            return operation
        }
    }
}

extension KVRegisterOperation: CustomStringConvertible {
    package var description: String {
        let what =
            switch action {
            case .put(let value): "put \(value.prefix(12).text)"
            case .swap(let expected, let new): "swap \(expected) for \(new.prefix(12).text)"
            case .delete: "delete"
            case .read: "read"
            }
        let answer =
            switch outcome {
            case .written(let revision): "written at \(revision)"
            case .deleted(let wasThere): wasThere ? "deleted" : "was absent"
            case .mismatch: "mismatch"
            case .found(let value): value?.text ?? "absent"
            case .unknown: "unknown, seen at \(learnedRevision)"
            }
        let end = returnedAt == .max ? "" : "\((returnedAt - VirtualTime.origin) / 1_000)"
        return "\((invokedAt - VirtualTime.origin) / 1_000)...\(end) \(what): \(answer)"
    }
}

//  The keys that a request refers to (Protocol/grpc-v3.md 6.1).

package import RuntimeCore

/// A range of keys, as given by `key` and `range_end` of a request.
package struct KeyRange: Sendable, Hashable {
    package enum End: Sendable, Hashable {
        /// Only the key `start`.
        case single
        /// All keys from `start` up to this one, exclusive; none if it is not above `start`.
        case before(Bytes)
        /// All keys from `start` on.
        case unbounded
    }

    package let start: Bytes
    package let end: End

    /// Converts the fields of a request. An empty `rangeEnd` means a single key, and a `rangeEnd`
    /// of one zero byte means no upper bound.
    package init(key: Bytes, rangeEnd: Bytes) {
        start = key
        if rangeEnd.isEmpty {
            end = .single
        } else if rangeEnd.count == 1, rangeEnd[0] == 0 {
            end = .unbounded
        } else {
            end = .before(rangeEnd)
        }
    }

    package init(start: Bytes, end: End) {
        self.start = start
        self.end = end
    }

    package static func single(_ key: Bytes) -> KeyRange { KeyRange(start: key, end: .single) }

    package static let everything = KeyRange(start: .empty, end: .unbounded)

    package var isSingle: Bool { end == .single }

    /// Whether the range cannot contain any key.
    package var isEmpty: Bool {
        guard case .before(let end) = end else { return false }
        return end <= start
    }

    package func contains(_ key: Bytes) -> Bool {
        switch end {
        case .single: key == start
        case .before(let end): start <= key && key < end
        case .unbounded: start <= key
        }
    }
}

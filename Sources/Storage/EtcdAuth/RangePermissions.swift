//  The keys that one user may read and write: the merged ranges of all roles, so that a request
//  that spans two adjacent ranges is permitted.

import EtcdProto
import RuntimeCore

/// A set of keys, stored as disjoint ranges in ascending order.
struct KeyCoverage: Sendable, Hashable {
    /// A range of keys. `end` is exclusive; `nil` means no upper bound.
    private struct Span: Sendable, Hashable {
        let start: Bytes
        let end: Bytes?
    }

    private var spans: [Span] = []

    init(_ ranges: [(key: Bytes, end: Bytes)]) {
        var all = ranges.compactMap { KeyCoverage.span($0.key, $0.end) }
        all.sort { $0.start < $1.start }
        for span in all {
            if let last = spans.last, KeyCoverage.touches(last, span) {
                spans[spans.count - 1] = Span(
                    start: last.start, end: KeyCoverage.later(last.end, span.end))
            } else {
                spans.append(span)
            }
        }
    }

    /// Returns whether the set contains all keys of a request's range. For an inverted or empty
    /// range, it must contain the start key. etcd denies some of these ranges all the same,
    /// depending on the shape of its interval tree (`DisputedRule.emptyRange`).
    func covers(_ key: Bytes, _ end: Bytes) -> Bool {
        guard !end.isEmpty, let wanted = KeyCoverage.span(key, end) else {
            return spans.contains { span in span.start <= key && span.end.map { key < $0 } ?? true }
        }
        return spans.contains { span in
            span.start <= wanted.start && KeyCoverage.isNotBefore(span.end, wanted.end)
        }
    }

    /// Converts the wire format: an empty end means the key alone, a zero byte all keys from it on.
    /// An empty key or an inverted range, which old members may have stored in a role, contains no
    /// key.
    private static func span(_ key: Bytes, _ end: Bytes) -> Span? {
        if key.isEmpty { return nil }
        if end.isEmpty { return Span(start: key, end: Bytes(key.array + [0])) }
        if end.count == 1, end[0] == 0 { return Span(start: key, end: nil) }
        return end > key ? Span(start: key, end: end) : nil
    }

    private static func touches(_ left: Span, _ right: Span) -> Bool {
        left.end.map { $0 >= right.start } ?? true
    }

    private static func later(_ left: Bytes?, _ right: Bytes?) -> Bytes? {
        guard let left, let right else { return nil }
        return max(left, right)
    }

    private static func isNotBefore(_ left: Bytes?, _ right: Bytes?) -> Bool {
        guard let left else { return true }
        guard let right else { return false }
        return left >= right
    }
}

/// The read and write permissions of one user.
struct RangePermissions: Sendable {
    let reading: KeyCoverage
    let writing: KeyCoverage

    init(_ roles: [AuthRole]) {
        func ranges(_ kind: Permission.Kind) -> [(key: Bytes, end: Bytes)] {
            roles.flatMap(\.keyPermission).filter { $0.allows(kind) }.map { ($0.key, $0.rangeEnd) }
        }
        reading = KeyCoverage(ranges(.read))
        writing = KeyCoverage(ranges(.write))
    }
}

/// A cache of the permissions of users. Each user has a copy of its roles here, so many users with
/// one large role would need far more memory than is stored.
struct MergedPermissions {
    private var byUser: [Bytes: RangePermissions] = [:]
    private var bytes = 0

    subscript(user: Bytes) -> RangePermissions? { byUser[user] }

    /// Merges the roles of a user, and keeps the result. Drops all others if the cache is full.
    mutating func merge(_ roles: [AuthRole], of user: Bytes, bytesMax: Int) -> RangePermissions {
        let size = roles.reduce(0) { $0 + $1.memoryBytes } / 2
        if bytes + size > bytesMax { self = MergedPermissions() }
        let merged = RangePermissions(roles)
        byUser[user] = merged
        bytes += size
        return merged
    }
}

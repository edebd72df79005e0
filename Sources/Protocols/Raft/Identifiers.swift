//  Distinct types for member IDs, terms and log indexes.

/// The ID of a Raft member. 0 means none.
package struct MemberID: Hashable, Comparable, Sendable, CustomStringConvertible,
    ExpressibleByIntegerLiteral
{
    package let rawValue: UInt64

    package static let none = MemberID(0)

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package init(integerLiteral value: UInt64) { rawValue = value }

    package static func < (left: MemberID, right: MemberID) -> Bool {
        left.rawValue < right.rawValue
    }

    /// Lower-case hexadecimal without padding, as everywhere in etcd.
    package var description: String { String(rawValue, radix: 16) }
}

/// An election term. 0 before the first election.
package struct Term: Hashable, Comparable, Sendable, CustomStringConvertible,
    ExpressibleByIntegerLiteral
{
    package let rawValue: UInt64

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package init(integerLiteral value: UInt64) { rawValue = value }

    package static func < (left: Term, right: Term) -> Bool { left.rawValue < right.rawValue }
    package var next: Term { Term(rawValue + 1) }
    package var description: String { String(rawValue) }
}

/// A position in the log. The first entry has index 1; 0 is the position before it.
package struct LogIndex: Hashable, Comparable, Sendable, CustomStringConvertible,
    ExpressibleByIntegerLiteral
{
    package let rawValue: UInt64

    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package init(integerLiteral value: UInt64) { rawValue = value }

    package static func < (left: LogIndex, right: LogIndex) -> Bool {
        left.rawValue < right.rawValue
    }

    package static func + (left: LogIndex, right: Int) -> LogIndex {
        LogIndex(UInt64(Int64(left.rawValue) + Int64(right)))
    }

    package static func - (left: LogIndex, right: Int) -> LogIndex { left + -right }
    /// The number of entries between the two; negative if `right` is later.
    ///
    /// Without the attribute, Swift 6.2 takes the literal in `index - 1` for an index.
    @_disfavoredOverload
    package static func - (left: LogIndex, right: LogIndex) -> Int {
        Int(Int64(left.rawValue) - Int64(right.rawValue))
    }

    package var next: LogIndex { self + 1 }
    package var description: String { String(rawValue) }
}

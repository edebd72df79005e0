//  What is wrong with a member, for heartbeats, probes and repairs.

/// The faults of a member; empty if it is healthy. The raw values travel in heartbeats.
package struct MemberHealth: OptionSet, Sendable, Hashable {
    /// The disk of its log or of its database is full.
    package static let full = MemberHealth(rawValue: 1 << 0)
    /// One of its roles has kept work waiting for too long.
    package static let stalled = MemberHealth(rawValue: 1 << 1)
    /// Its disk is still as slow as when it gave up its leadership for that reason.
    package static let slow = MemberHealth(rawValue: 1 << 2)
    /// It has found damage in its files.
    package static let corrupted = MemberHealth(rawValue: 1 << 3)
    /// Its process is about to end.
    package static let stopping = MemberHealth(rawValue: 1 << 4)
    /// It does not campaign until it has caught up.
    package static let behind = MemberHealth(rawValue: 1 << 5)

    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }
}

//  What is wrong with a member, for heartbeats, probes and repairs.

/// The faults of a member; empty if it is healthy. The raw values travel in heartbeats.
package struct MemberHealth: OptionSet, Sendable, Hashable {
    /// The disk of the member's WAL or database is full.
    package static let full = MemberHealth(rawValue: 1 << 0)
    /// One of the member's roles has kept work waiting for too long.
    package static let stalled = MemberHealth(rawValue: 1 << 1)
    /// The member has given up leadership because of a slow disk, and the disk has not recovered.
    package static let slow = MemberHealth(rawValue: 1 << 2)
    /// The member has found corruption in its data directory.
    package static let corrupted = MemberHealth(rawValue: 1 << 3)
    /// The member's process is about to end.
    package static let stopping = MemberHealth(rawValue: 1 << 4)
    /// The member neither votes nor campaigns until it has caught up.
    package static let behind = MemberHealth(rawValue: 1 << 5)
    /// The member is replacing its state by a snapshot. Only heartbeats report this.
    static let restoring = MemberHealth(rawValue: 1 << 6)
    /// A majority contradicts the member's data.
    static let differs = MemberHealth(rawValue: 1 << 7)

    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue }
}

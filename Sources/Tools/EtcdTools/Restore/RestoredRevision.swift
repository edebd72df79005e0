//  How much a restore raises the revision, so that no client sees a revision twice.

import EtcdDataDirectory
import EtcdToolSupport
import EtcdV2Store

/// The facts from which a restore decides how much to raise the revision. Clients may have seen
/// higher revisions than the backup has, and must not see those numbers again with other content.
struct RestoredRevision {
    /// Who else restores the same database. All members must get the same revision.
    enum Role {
        case onlyMember
        /// This restore chooses the amount, and prints the command for the other members.
        case firstOfSeveral
        /// The operator gives each member its flags.
        case oneOfSeveral
    }

    enum Source {
        /// A file in etcd's form of the command. As with etcd, it keeps its revision.
        case file
        /// A backup from a URL, or a file that replaces a member's data. Clients may have seen
        /// later writes.
        case scheduled
        /// The database of a member whose WAL is corrupted or missing.
        case incompleteDatabase
        /// A backup that may be older than an earlier restore, which has raised the revision.
        case beforeEarlierRestore
    }

    /// The default amount by which the revision is raised. It is more revisions than a cluster
    /// writes between a backup and its restore.
    private static let margin: UInt64 = 1_000_000_000

    /// The least distance of the raised v2 index from the one in the old data, which can lag.
    private static let v2Margin: UInt64 = 10_000

    /// `--bump-revision`; `nil` if it is not given.
    let given: UInt64?
    let role: Role
    let source: Source
    /// The highest revision of the backups in the same directory or store as the source.
    let highest: Int64
    /// The revision of the data that the restore replaces; 0 if there is none.
    let replaced: Int64
    /// The v2 index of the restored database, and the highest that clients are known to have seen.
    var v2Index: (restored: UInt64, seen: UInt64) = (0, 0)

    /// Returns the amount by which to raise the revision.
    ///
    /// - Parameter restored: returns the revision of the restored database.
    /// - Throws: if several members restore from a URL and need a larger amount. The operator must
    ///   give it, because each member may see different backups and compute a different amount.
    func bump(restored: () throws -> Int64) throws -> UInt64 {
        precondition(role != .firstOfSeveral || given == nil, "a given amount is not chosen")
        let amount = try bumpAboveBackups(restored: restored)
        let gap = try replaced > 0 ? UInt64(clamping: replaced - restored()) : 0
        // Rounded up, so that members whose old data differs a little get the same amount.
        let least = gap <= amount ? amount : (gap + Self.margin - 1) / Self.margin * Self.margin
        let needed = bumpAboveV2Index(atLeast: least)
        if needed == amount { return amount }
        if let needed, given == nil, amount > 0, role != .oneOfSeveral { return needed }
        let reason =
            least > amount
            ? "the old data has revision \(replaced)" : "the v2 index was \(v2Index.seen)"
        guard let needed else {
            ToolOutput.note(
                "the v2 index goes back; restart the clients that watch v2 keys",
                ["index": "\(v2Index.seen)"], level: "warn")
            var rest = self
            rest.v2Index = (0, 0)
            return try rest.bump(restored: restored)
        }
        warn(reason, needed: needed)
        return amount
    }

    /// Returns the least amount that also lifts the v2 index above the one that clients have seen;
    /// `nil` if none does.
    private func bumpAboveV2Index(atLeast least: UInt64) -> UInt64? {
        let larger = (1...UInt64(Bootstrap.v2StepsMax)).map { $0 * Self.margin }
        return ([least] + larger.filter { $0 > least }).first { amount in
            V2Store.raised(v2Index.restored, steps: Bootstrap.v2Steps(for: amount)) - Self.v2Margin
                > v2Index.seen
        }
    }

    private func bumpAboveBackups(restored: () throws -> Int64) throws -> UInt64 {
        let isShared = role == .oneOfSeveral
        let known = try highest > 0 ? UInt64(clamping: highest - restored()) : 0
        let gap = max(known, source == .beforeEarlierRestore ? Self.margin : 0)
        let usual = given ?? (source == .scheduled ? Self.margin : 0)
        if gap == 0, source != .incompleteDatabase { return usual }
        // A gap near the margin means that an earlier restore has raised the revision. That cluster
        // went on writing after its last backup, so the margin is added to the gap.
        let isFar = gap > Self.margin / 2
        if usual > gap + (isFar ? Self.margin / 2 : 0) { return usual }
        let needed = Self.margin + (isFar ? gap : 0)
        let reason =
            known > 0 ? "another backup has revision \(highest)" : "the end of the WAL may be lost"
        // The other members may not see the same reason, so this only warns. Like etcd's tool, a
        // restore from a file then keeps the revision.
        if given == 0 || isShared && (given != nil || source != .scheduled) {
            warn(reason, needed: needed)
            return usual
        }
        if !isShared { return needed }
        throw ToolError(
            "\(reason), and all members must raise the revision by the same amount, or their keys "
                + "differ.\nIf no member is restored yet, restore each with "
                + "\(Self.flags(needed)).\nIf some members are restored already, use the same "
                + "flags as for them. If you gave them none, use \(Self.flags(usual)).")
    }

    private func warn(_ reason: String, needed: UInt64) {
        let advice = Self.flags(needed) + (role == .oneOfSeveral ? ", the same on all members" : "")
        ToolOutput.note(
            "the revision goes back; resumed watchers will miss events",
            ["reason": reason, "recommended": advice], level: "warn")
    }

    private static func flags(_ amount: UInt64) -> String {
        "--bump-revision \(amount)" + (amount > 0 ? " --mark-compacted" : "")
    }
}

//  How much a restore raises the revision, so that no client sees a revision twice.

import EtcdCommandLine

/// What a restore knows of the revisions that clients may have seen.
struct RestoredRevision {
    /// A number of revisions that exceeds what a cluster writes between a backup and its restore.
    private static let margin: UInt64 = 1_000_000_000

    /// `--bump-revision`; `nil` if it is not given.
    let given: UInt64?
    /// Whether several members restore the same database, which must all get the same revision.
    let isShared: Bool
    /// Whether the source is a URL. A scheduled backup is always older than the last writes.
    let isScheduled: Bool
    /// The highest revision of the backups beside the source.
    var highest: Int64 = 0
    /// Whether the source is the database of a member whose log is damaged.
    var lacksWrites = false
    /// Whether the source may be older than an earlier restore, which has raised the revision.
    var mayPrecedeRestore = false

    /// Returns the amount by which to raise the revision.
    ///
    /// - Parameter restored: returns the revision of the database.
    /// - Throws: if the amount for a URL depends on what only this member may have seen.
    func bump(restored: () throws -> Int64) throws -> UInt64 {
        let known = try highest > 0 ? UInt64(clamping: highest - restored()) : 0
        let gap = max(known, mayPrecedeRestore ? Self.margin : 0)
        let usual = given ?? (isScheduled ? Self.margin : 0)
        if gap == 0, !lacksWrites { return usual }
        // A gap of about the margin comes from an earlier restore. That cluster has continued
        // beyond its last backup, so the margin is needed on top of the gap.
        let isFar = gap > Self.margin / 2
        if usual > gap + (isFar ? Self.margin / 2 : 0) { return usual }
        let needed = Self.margin + (isFar ? gap : 0)
        let reason =
            known > 0 ? "another backup has revision \(highest)" : "the end of the log may be lost"
        // Only this member may know the reason, so a file keeps its revision, as with etcd's tool.
        if given == 0 || isShared && (given != nil || !isScheduled) {
            let advice = Self.flags(needed) + (isShared ? ", on all members alike" : "")
            ToolOutput.note(
                "the revision goes back; resumed watchers will miss events",
                ["reason": reason, "recommended": advice], level: "warn")
            return usual
        }
        if !isShared { return needed }
        throw ToolError(
            "\(reason), and all members must raise the revision by the same amount: otherwise "
                + "their keys differ. If some members are restored already, repeat their amount: "
                + "\(Self.flags(usual)) if they needed no flag, and otherwise their flags. Only if "
                + "none is restored yet, restore each with \(Self.flags(needed))")
    }

    private static func flags(_ amount: UInt64) -> String {
        "--bump-revision \(amount)" + (amount > 0 ? " --mark-compacted" : "")
    }
}

//  The reasons for which a member waits or exits until its operator acts.

package import RuntimeCore

/// A row of the second table in start.md, in its order. The raw value is the field `situation` in
/// the log.
package enum Situation: String, Sendable, CaseIterable {
    /// The cluster has users, or demands a certificate, and refuses this member's requests.
    case noLogin = "no-login"
    /// The settings do not fit the cluster.
    case wrongSettings = "wrong-settings"
    /// The member has run before and has no data, and its settings are those of a new one.
    case emptied
    /// Only a part of the data directory is there.
    case missingFiles = "missing-files"
    /// Another process runs as the member.
    case copy
    /// The process has neither the name nor an address of the member whose data it has.
    case moved
    /// The cluster has removed the member.
    case removed
    /// The member has data that its peers do not continue.
    case otherData = "other-data"
    /// The peers have different keys, and no majority among them.
    case peersDiffer = "peers-differ"
    /// The leader counts on entries that the member no longer has.
    case behind
    /// The members with an intact log are no majority.
    case lostQuorum = "lost-quorum"
    /// Files are damaged, and the member may not or cannot repair them.
    case corrupted = "damaged"
    /// The member needs others that do not run, or have no leader.
    case noMajority = "no-majority"

    /// The section of the manual that explains the situation and has all steps for it.
    package var section: String { "troubleshooting.md#\(rawValue)" }

    /// `offlineTool` if the steps for the situation include `check` or `recover`. That is not so
    /// for `noMajority`, which every ordinary bootstrap passes through.
    package var adviceTopic: AdviceTopic? {
        switch self {
        case .missingFiles, .copy, .otherData, .peersDiffer, .lostQuorum, .corrupted, .removed:
            .offlineTool
        case .noLogin, .wrongSettings, .emptied, .moved, .behind, .noMajority: nil
        }
    }
}

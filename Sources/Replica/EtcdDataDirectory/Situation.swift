//  The reasons for which a member waits or exits until its operator acts.

package import RuntimeCore

/// A reason why a member waits or exits at startup. The raw value is the field `situation` in the
/// log, and the heading of a section in troubleshooting.md. If members name different situations,
/// an operator resolves them in the order in which the cases are declared here.
package enum Situation: String, Sendable, CaseIterable {
    /// Another process uses the data directory.
    case locked
    /// The cluster requires a password or a certificate, and rejects this member's requests.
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
    /// The member's data conflicts with that of its peers, for example after a restore of only some
    /// members.
    case otherData = "other-data"
    /// The cluster has bootstrapped empty, and its backup store has its earlier data.
    case lostData = "lost-data"
    /// The peers have different keys, and no majority among them.
    case peersDiffer = "peers-differ"
    /// The member has lost entries that it acknowledged, and the current leader does not resend
    /// them.
    case behind
    /// The members with an intact, current WAL are not a quorum.
    case lostQuorum = "lost-quorum"
    /// Files are corrupted, and the member may not or cannot repair them.
    case corrupted = "damaged"
    /// The member needs peers that are not running, or have no leader.
    case noMajority = "no-majority"

    /// The section of the manual that explains the situation and has all steps for it.
    package var section: String { "troubleshooting.md#\(rawValue)" }

    /// `offlineTool` if the steps for the situation include `check` or `recover`. That is not so
    /// for `noMajority`, which every ordinary bootstrap passes through.
    package var adviceTopic: AdviceTopic? {
        switch self {
        case .missingFiles, .copy, .otherData, .peersDiffer, .lostQuorum, .corrupted, .removed:
            .offlineTool
        case .locked, .noLogin, .wrongSettings, .emptied, .moved, .lostData, .behind, .noMajority:
            nil
        }
    }
}

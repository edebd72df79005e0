//  Decides whether a process is the member whose data it has, or a copy of it.

package import EtcdMembership
import Raft

/// The evidence, from one survey of the cluster, on whether this process is the member or a copy of
/// it (Admission.md, "Copies of a member").
///
/// Two processes with one ID would vote twice in a term, and acknowledge entries that only one of
/// them has. But a member cannot always reach its own URL, so only evidence of a copy prevents a
/// startup.
package struct IdentityEvidence: Sendable {
    package enum Decision: Sendable, Hashable {
        /// This process responds at the member's URLs, and no other one does.
        case confirmed
        /// There is no evidence either way. The process starts, and stops if another one turns out
        /// to be the member.
        case assumed
        /// Another process runs as the member at this URL.
        case copy(of: String)
        /// A peer receives messages of the member, although this process sends none.
        case heard
        /// The process has neither the member's name nor one of its peer URLs.
        case foreign
    }

    /// The peer URLs of the member, according to the cluster and to the data directory.
    package let urls: [String]
    /// For each of `urls` at which the member has responded, whether that was this process.
    package var isThisProcess: [String: Bool] = [:]
    /// Whether a peer's count of bytes from the member has grown.
    package var isHeard = false
    private let isForeign: Bool

    /// Collects the URLs to ask. The caller fills in the responses afterwards.
    ///
    /// - Parameters:
    ///   - local: the member according to the data directory.
    ///   - listed: the members according to a peer, if one responds. Either may be outdated.
    ///   - name: the name in the settings.
    ///   - advertised: the peer URLs in the settings.
    package init(local: Member, listed: [Member]?, name: String, advertised: [String]) {
        let current = listed?.first { $0.id == local.id }
        let taken = current == nil ? [] : listed?.flatMap(\.peerURLs) ?? []
        urls = (current?.peerURLs ?? []) + local.peerURLs.filter { !taken.contains($0) }
        let names = [local.name, current?.name ?? ""].filter { !$0.isEmpty }
        // A member that is not listed learns from its first stream whether it was removed.
        isForeign =
            (listed == nil || current != nil) && !names.isEmpty && !names.contains(name)
            && !urls.contains(where: advertised.contains)
    }

    package var decision: Decision {
        if let url = urls.first(where: { isThisProcess[$0] == false }) { return .copy(of: url) }
        if !isThisProcess.isEmpty { return .confirmed }
        return isHeard ? .heard : isForeign ? .foreign : .assumed
    }
}

//  Follows each disputed entry until a comparison has shown its result (ApplyHistory.md).

import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Tells `KeyComparison` when a peer that runs etcd may have applied an entry in another way, and
/// reports the peers for which a round has brought no evidence either way.
struct DisputeReview: Sendable {
    /// A disputed entry, and a peer whose release it concerns.
    struct Doubt {
        let entry: DisputedEntry
        let peer: Member
        let release: SemanticVersion
    }

    /// What a round has shown about a doubt.
    enum Evidence {
        case missing
        /// The members seem to agree. That ends the report of the doubt, but not the retries.
        case partial
        /// The members agree, or their difference is reported.
        case conclusive
    }

    private let handler: RequestHandler
    private let logger: Logger
    /// The disputed entries as of the last `takeNewEntries`.
    private var examined: [DisputedEntry] = []
    /// For each peer, those of them after which it has been compared.
    private var verified: [MemberID: [DisputedEntry]] = [:]
    /// The doubts for which the last round had no evidence.
    private var inconclusive: [Doubt] = []

    init(handler: RequestHandler, logger: Logger) {
        self.handler = handler
        self.logger = logger
    }

    /// Whether an entry since the last `takeNewEntries` needs a round. A rule whose effect cannot
    /// be compared needs only one, which reports it.
    var hasNewDoubts: Bool {
        doubts(handler.v3.disputes.latest).map(\.entry).contains { entry in
            !examined.contains {
                entry.rule.subject == .other ? $0.rule == entry.rule : $0 == entry
            }
        }
    }

    /// The doubts about the taken entries that are neither resolved nor withdrawn.
    var open: [Doubt] {
        let rules = handler.v3.disputes.latest.map(\.rule)
        return doubts(examined.filter { rules.contains($0.rule) })
    }

    private func doubts(_ entries: [DisputedEntry]) -> [Doubt] {
        handler.peers.etcdPeers(in: handler.members).flatMap { peer, release in
            entries.filter { $0.rule.concerns(release) && verified[peer.id]?.contains($0) != true }
                .map { Doubt(entry: $0, peer: peer, release: release) }
        }
    }

    /// Makes the entries so far the subject of the next rounds. Call it before a round begins.
    mutating func takeNewEntries() {
        let latest = handler.v3.disputes.latest
        for entry in latest where !examined.contains(entry) && !doubts([entry]).isEmpty {
            logger.warning(
                "applied an entry on which releases of etcd disagree; comparing the members",
                metadata: ["entry": "\(entry.rule.rawValue)", "index": "\(entry.index)"])
        }
        examined = latest
        verified = verified.mapValues { $0.filter(latest.contains) }
    }

    /// Resolves the doubts that a round has evidence for, and reports those that two rounds have
    /// left open: a concurrent write can make one round inconclusive. A peer that is down is not
    /// reported, because it is compared when it returns.
    mutating func endRound(evidence: (Doubt) -> Evidence) {
        for doubt in open where evidence(doubt) == .conclusive {
            verified[doubt.peer.id, default: []].append(doubt.entry)
        }
        let earlier = inconclusive
        inconclusive = open.filter {
            evidence($0) == .missing && handler.peers.activeSince($0.peer.id) != nil
        }
        let remaining = inconclusive.filter { doubt in
            doubt.entry.rule.subject == .other
                || earlier.contains {
                    $0.peer.id == doubt.peer.id && $0.entry.rule == doubt.entry.rule
                }
        }
        handler.v3.disputes.unverified.withLock {
            $0 = remaining.map { ($0.peer.id, $0.entry.rule) }
        }
        for doubt in remaining {
            logger.error(
                "cannot verify that a member of etcd has applied an entry in the same way",
                metadata: [
                    "member": "\(doubt.peer.name)", "release": "\(doubt.release)",
                    "entry": "\(doubt.entry.rule.rawValue)", "index": "\(doubt.entry.index)",
                    "recommended": "see migration.md#an-entry-cannot-be-verified",
                ])
        }
    }
}

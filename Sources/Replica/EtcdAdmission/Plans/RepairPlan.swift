//  The decisions of a repair that needs other members (Admission.md), without a clock or I/O.

package import EtcdDataDirectory
package import EtcdMembership
import EtcdReplica
import Raft
package import RuntimeCore

/// Decides how to repair a member that has stopped because its files are corrupted.
///
/// The member gives up its files only for those of a running cluster that, as far as is known, has
/// the same lineage and at least as much data.
package struct RepairPlan: Sendable {
    package enum Step: Sendable {
        /// Ask the peers again; the text says why.
        case wait(Situation, String)
        /// Keep the files and ask again, because these peers have another lineage, or lack data
        /// that this member has. The operator is told what each side holds.
        case keepFiles(against: [PeerReport])
        /// An operator must decide; the text says why.
        case stop(Situation, String)
        /// Exit: the quorum is lost for good, and the operator must run `recover` on one of these
        /// members.
        case recover([Member])
        /// Start with the WAL that has lost its end, and receive the lost entries from the leader.
        case catchUp
        /// The WAL has lost its end, and no peer has better files: continue the WAL from the last
        /// entry that the database has applied.
        case continueWAL
        /// Keep the ID and the WAL, and download the database of one of these members.
        case fetchDatabase(from: [Member])
        /// Move all files aside, and rejoin under a new ID.
        case rejoin(Rejoin)
    }

    var origin: RepairOrigin
    /// Whether the hashes of the running peers show that they have never had this member's keys.
    var hasOwnKeys = false
    private let name: String
    private let peerURLs: [String]

    /// `name` and `peerURLs` are those in the settings.
    package init(origin: RepairOrigin, name: String, peerURLs: [String]) {
        self.origin = origin
        self.name = name
        self.peerURLs = peerURLs
    }

    /// Returns the next step of the repair.
    ///
    /// - Parameter responses: the reports of the other members that have responded.
    package func step(_ corruption: StorageCorruption, peers responses: [PeerReport]) -> Step {
        let all = responses.filter(isOwn)
        let lineage = origin.dataSummary.lineage
        // A WAL that has only lost its end passes its checksums, so its cluster ID can be trusted.
        func isForeign(_ peer: PeerReport) -> Bool {
            peer.dataSummary.lineage.differs(from: lineage)
                || corruption.evidence == .shortLog
                    && ![0, origin.clusterID].contains(peer.clusterID)
        }
        let foreign = all.filter(isForeign)
        let peers = all.filter { !isForeign($0) }
        let electorate = Electorate(
            localID: origin.localID ?? .none, own: origin.dataSummary, members: origin.members,
            peers: peers)
        if corruption.evidence == .shortLog, electorate.needsMember {
            return .continueWAL
        }
        let step = replacement(for: corruption, peers)
        switch step {
        case .rejoin where corruption.evidence == .shortLog: return objection(peers) ?? .catchUp
        case .fetchDatabase, .rejoin: return objection(peers) ?? step
        default: return foreign.isEmpty ? step : .keepFiles(against: foreign)
        }
    }

    // MARK: Files of peers

    private func replacement(for corruption: StorageCorruption, _ peers: [PeerReport]) -> Step {
        if origin.members.count == 1 { return .stop(.corrupted, "it is the only member") }
        let lists = peers.filter(\.isRunning).compactMap(\.cluster)
        guard Set(lists.map { local(in: $0.members)?.id }).count <= 1 else {
            return .wait(.noMajority, "the other members disagree about the ID of this member")
        }
        let members = lists.first?.members ?? origin.members
        guard !peers.isEmpty, let local = local(in: members) else {
            return lists.isEmpty
                ? .wait(.noMajority, "no other member responds")
                : .stop(.removed, "the cluster does not list it")
        }
        let others = members.filter { $0.id != local.id }
        if corruption.part == .database, local.id == origin.localID {
            return fetch(for: local, from: others, peers)
        }
        guard local.peerURLs.contains(where: peerURLs.contains) else {
            return .stop(
                .copy,
                "the files are those of member \(local.title), whose peer URLs are not those of "
                    + "--initial-advertise-peer-urls")
        }
        let voters = others.voters
        let intact = voters.filter { peers[$0]?.state != .needsNewID }
        guard intact.count >= members.quorum else {
            // Wait instead of exiting: the operator may be putting back older copies on one member
            // after the other.
            if corruption.evidence == .superseded {
                return .wait(.lostQuorum, "the members with a current WAL are not a quorum")
            }
            let usable = intact.filter { peers[$0]?.state != .empty }
            return usable.isEmpty
                ? .stop(.corrupted, "no voter has an intact WAL") : .recover(usable)
        }
        let running = voters.compactMap { peers[$0] }.filter(\.isRunning)
        guard let cluster = lists.first, running.count >= members.quorum else {
            return .wait(.noMajority, "the other running members are not a quorum")
        }
        guard running.count(where: \.canWrite) >= members.quorum else {
            return .wait(
                .noMajority,
                "the other members have no leader, or too few of them can write to their disks")
        }
        return .rejoin(
            Rejoin(
                formerID: local.id, clusterID: cluster.clusterID,
                peerURLs: others.flatMap(\.peerURLs),
                isLearner: local.isLearner && !origin.wasVoter))
    }

    /// Chooses the peers to download a database from. That needs no quorum: every database contains
    /// only committed entries, and this member keeps its WAL.
    private func fetch(for local: Member, from others: [Member], _ peers: [PeerReport]) -> Step {
        let states = others.map { peers[$0]?.state }
        if states.allSatisfy({ $0 == .needsDatabase || $0 == .needsNewID }) {
            return .stop(.corrupted, "all members have corrupted data")
        }
        let first = others.first { $0.id < local.id && peers[$0]?.state == .needsDatabase }
        if let first { return .wait(.noMajority, "member \(first.title) must be repaired first") }
        let sources = others.filter { peers[$0]?.isRunning == true }
        if sources.isEmpty { return .wait(.noMajority, "no intact member responds") }
        // Prefer voters that run etcd-swift, because etcd has no checksums in its database.
        let verified = sources.filter { !$0.isLearner && peers[$0]?.isEtcd == false }
        return .fetchDatabase(from: verified.isEmpty ? sources : verified)
    }

    /// Returns the step that keeps an intact database because the peers may lack some of its data.
    /// Returns `nil` if the peers' data may replace it.
    private func objection(_ peers: [PeerReport]) -> Step? {
        let own = origin.dataSummary.revision
        if own == 0 { return nil }
        let running = peers.filter(\.isRunning)
        let theirs = running.map(\.dataSummary)
        let lacksRevision = theirs.allSatisfy { $0.revision < own }
        if lacksRevision, theirs.contains(where: { $0.revision == 0 }) {
            return .wait(
                .noMajority, "the revision of a member of etcd cannot be read from its peer port")
        }
        // Also compare Raft indexes, because changes of v2 keys, leases and users have no
        // revisions.
        let lacksEntries = theirs.allSatisfy { $0.end?.index ?? origin.applied < origin.applied }
        guard lacksRevision || lacksEntries || hasOwnKeys else { return nil }
        return .keepFiles(against: running)
    }

    /// Returns whether the voters without corruption are too few for a quorum. They then cannot
    /// catch up, authenticate a client or begin to serve, and may never be able to send a database.
    func isMajorityCorrupted(_ peers: [PeerReport]) -> Bool {
        let members = peers.first { $0.isRunning && isOwn($0) }?.members ?? origin.members
        let others = members.filter { !$0.isLearner && $0.id != origin.localID }
        let states = others.map { peers[$0]?.state }
        return states.count(where: { $0 != .needsDatabase && $0 != .needsNewID }) < members.quorum
    }

    /// Whether the peer may belong to this member's cluster. A matching cluster ID or member ID is
    /// enough, because the other ID may be the corrupted one.
    func isOwn(_ peer: PeerReport) -> Bool {
        peer.members.isEmpty || peer.clusterID == origin.clusterID
            || !Set(origin.members.map(\.id)).isDisjoint(with: peer.members.map(\.id))
            || origin.clusterID == nil && origin.members.isEmpty
    }

    /// Finds this member in a member list: by ID, or else by name and peer URL. The ID in the files
    /// may be unreadable, or from before an earlier repair.
    private func local(in members: [Member]) -> Member? {
        members.first { $0.id == origin.localID }
            ?? members.first { $0.name == name && $0.peerURLs.contains(where: peerURLs.contains) }
    }
}

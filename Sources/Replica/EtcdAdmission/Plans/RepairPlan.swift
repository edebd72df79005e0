//  The decisions of a repair that needs other members (Repair.md). They have no clock and no I/O.

package import EtcdDataDirectory
package import EtcdMembership
import EtcdServer
import Raft
package import RuntimeCore

/// Decides what a member does that has stopped with a finding.
///
/// It gives up files only for those of a running cluster that has the same history, as far as that
/// is known, and at least as much of it.
package struct RepairPlan: Sendable {
    package enum Step: Sendable {
        /// Ask the peers again; the text says why.
        case wait(Obstacle, String)
        /// Ask again, and tell the operator what these peers hold. They have another history, or
        /// with `isAhead` less data than this member.
        case keepFiles(against: [PeerReport], isAhead: Bool)
        /// An operator must decide; the text says why.
        case stop(Obstacle, String)
        /// Stop: the quorum is lost for good, and one of these members must be recovered.
        case recover([Member])
        /// No peer has better files: start with these (`RepairFiles.accept`).
        case acceptFiles
        /// Keep id and log, and take the database of one of these members.
        case fetchDatabase(from: [Member])
        /// Move all files aside, and return under a new id.
        case rejoin(Rejoin)
    }

    /// How long a member with invalid bytes after its log waits for peers that boot beside it.
    private static let bootSeconds = 3
    /// How long a majority that runs may fail to take a member back, before that is not merely an
    /// election. The member then uses files with which etcd would have started.
    private static let joinSeconds = 15

    var origin: RepairOrigin
    /// See `AdmissionRecord.wasAhead`.
    var wasAhead = false
    /// Whether the hashes of the running peers show that they have never had this member's keys.
    var hasOwnKeys = false
    private let name: String
    private let peerURLs: [String]

    /// `name` and `peerURLs` are those in the settings.
    package init(origin: RepairOrigin, name: String, peerURLs: [String]) {
        (self.origin, self.name, self.peerURLs) = (origin, name, peerURLs)
    }

    /// - Parameters:
    ///   - responses: those of the other members that have responded.
    ///   - joinProblem: why the cluster would not let this member return under a new id, if that is
    ///     known.
    ///   - seconds: since the first step, or since there has been a `joinProblem` if there is one.
    package func step(
        _ damage: StorageDamage, peers responses: [PeerReport], joinProblem: String? = nil,
        seconds: Int = 0
    ) -> Step {
        let all = responses.filter(isOwn)
        let history = origin.holdings.history
        let foreign = all.filter { $0.holdings.history.differs(from: history) }
        let peers = all.filter { !$0.holdings.history.differs(from: history) }
        var step = replacement(for: damage, peers)
        switch step {
        case .fetchDatabase, .rejoin:
            guard
                let objection = objection(to: damage, peers)
                    ?? joinProblem.map({ .wait(.noLogin, $0) })
            else {
                return step
            }
            step = objection
        default: if !foreign.isEmpty { step = .keepFiles(against: foreign, isAhead: false) }
        }
        switch damage.evidence {
        case .invalidEnd:
            let running = origin.members.count { !$0.isLearner && peers[$0]?.isRunning == true }
            let limit = running < quorum(origin.members) ? Self.bootSeconds : Self.joinSeconds
            if seconds >= limit { return .acceptFiles }
            return .wait(
                joinProblem == nil ? .noMajority : .noLogin,
                joinProblem ?? "looking for a majority that can repair it")
        case .shortLog where joinProblem != nil:
            let areAllRunning = allVoters(in: peers)?.allSatisfy(\.peer.isRunning) == true
            return areAllRunning && seconds >= Self.joinSeconds ? .acceptFiles : step
        case .shortLog: return continuesLog(peers) ? .acceptFiles : step
        // A cluster that only lacks a login would give the same proof again.
        case .peers(let term, let index) where joinProblem == nil:
            return isRefuted(Term(term), LogIndex(index), by: all) ? .acceptFiles : step
        case .peers, .unreadable, .mismatch: return step
        }
    }

    // MARK: Files of peers

    private func replacement(for damage: StorageDamage, _ peers: [PeerReport]) -> Step {
        if origin.members.count == 1 { return .stop(.damaged, "it is the only member") }
        let lists = peers.filter(\.isRunning).compactMap(\.cluster)
        guard Set(lists.map { local(in: $0.members)?.id }).count <= 1 else {
            return .wait(.noMajority, "the other members do not agree on the id of this one")
        }
        let members = lists.first?.members ?? origin.members
        guard !peers.isEmpty, let local = local(in: members) else {
            return lists.isEmpty
                ? .wait(.noMajority, "no other member responds")
                : .stop(.removed, "the cluster does not list it")
        }
        let others = members.filter { $0.id != local.id }
        if damage.part == .database, local.id == origin.localID {
            return fetch(for: local, from: others, peers)
        }
        guard local.peerURLs.contains(where: peerURLs.contains) else {
            return .stop(
                .copy,
                "the files are those of member \(local.title), whose peer URLs are not those of "
                    + "--initial-advertise-peer-urls")
        }
        let voters = others.filter { !$0.isLearner }
        let intact = voters.filter { peers[$0]?.state != .needsNewID }
        guard intact.count >= quorum(members) else {
            // The operator may be putting back one member after the other.
            if damage.isFromPeers {
                return .wait(
                    .lostQuorum,
                    "the members with a current log are no majority. Put the newer directories "
                        + "back, or the older copies on all members, or recover one that has the "
                        + "newer data")
            }
            return intact.isEmpty ? .stop(.damaged, "no voter has an intact log") : .recover(intact)
        }
        let running = voters.compactMap { peers[$0] }.filter(\.isRunning)
        guard let cluster = lists.first, running.count >= quorum(members) else {
            return .wait(.noMajority, "the other members that run are no majority")
        }
        guard running.count(where: \.canWrite) >= quorum(members) else {
            return .wait(
                .noMajority,
                "the other members have no leader, or too few of their disks take writes")
        }
        return .rejoin(
            Rejoin(
                formerID: local.id, clusterID: cluster.clusterID,
                peerURLs: others.flatMap(\.peerURLs),
                isLearner: local.isLearner && !origin.wasVoter))
    }

    /// Needs no quorum: every database contains only committed entries, and the log stays.
    private func fetch(for local: Member, from others: [Member], _ peers: [PeerReport]) -> Step {
        let states = others.map { peers[$0]?.state }
        if states.allSatisfy({ $0 == .needsDatabase || $0 == .needsNewID }) {
            return .stop(.damaged, "all members are damaged")
        }
        let first = others.first { $0.id < local.id && peers[$0]?.state == .needsDatabase }
        if let first { return .wait(.noMajority, "member \(first.title) is repaired first") }
        let sources = others.filter { peers[$0]?.isRunning == true }
        if sources.isEmpty { return .wait(.noMajority, "no intact member responds") }
        // Only this program has checksums in its database.
        let verified = sources.filter { !$0.isLearner && peers[$0]?.isEtcd == false }
        return .fetchDatabase(from: verified.isEmpty ? sources : verified)
    }

    /// Returns why an intact database must stay although peers could replace it; `nil` if it need
    /// not.
    private func objection(to damage: StorageDamage, _ peers: [PeerReport]) -> Step? {
        let own = origin.holdings.revision
        if own == 0 { return nil }
        let running = peers.filter(\.isRunning)
        let theirs = running.map(\.holdings)
        let lacksRevision = theirs.allSatisfy { $0.revision < own }
        if lacksRevision, theirs.contains(where: { $0.revision == 0 }) {
            return .wait(
                .noMajority, "the revision of a member of etcd cannot be read from its peer port")
        }
        // Changes of v2 keys, leases and users have no revisions.
        let lacksEntries = theirs.allSatisfy { $0.end?.index ?? origin.applied < origin.applied }
        guard lacksRevision || lacksEntries || wasAhead || hasOwnKeys else { return nil }
        return .keepFiles(against: running, isAhead: true)
    }

    /// Returns whether the voters that have not stopped with damage are no majority. They then
    /// cannot catch up, accept a login or begin to serve clients, and may never give a database.
    func isMajorityDamaged(_ peers: [PeerReport]) -> Bool {
        let members = peers.first { $0.isRunning && isOwn($0) }?.members ?? origin.members
        let others = members.filter { !$0.isLearner && $0.id != origin.localID }
        let states = others.map { peers[$0]?.state }
        return states.count(where: { $0 != .needsDatabase && $0 != .needsNewID }) < quorum(members)
    }

    // MARK: Own files

    /// Returns the response of each other voter; `nil` if one is silent, and so may have anything.
    private func allVoters(in peers: [PeerReport]) -> [(id: MemberID, peer: PeerReport)]? {
        let voters = origin.members.filter { !$0.isLearner && $0.id != origin.localID }
        let found = voters.compactMap { member in peers[member].map { (member.id, $0) } }
        return found.count == voters.count && !found.isEmpty ? found : nil
    }

    /// Returns whether no voter has reached the point at which peers have contradicted this member.
    /// They have all been put back then, or were those of another history.
    private func isRefuted(_ term: Term, _ index: LogIndex, by peers: [PeerReport]) -> Bool {
        allVoters(in: peers)?.allSatisfy { _, peer in
            let (theirs, own) = (peer.holdings, origin.holdings)
            if theirs.history.differs(from: own.history) { return true }
            guard let end = theirs.end else {
                return peer.isEtcd && theirs.revision == own.revision && own.revision > 0
            }
            return end.term < term || end.index < index
        } ?? false
    }

    /// Returns whether this member is to continue its short log from its database.
    ///
    /// Only as many do so as a majority lacks, and those with the longest databases. Each of them
    /// is then needed for an election, which the longest log wins. The others return under new ids.
    private func continuesLog(_ peers: [PeerReport]) -> Bool {
        guard let voters = allVoters(in: peers), let localID = origin.localID else { return false }
        let short = voters.filter { $0.peer.state == .hasShortLog }
        let intact = voters.count { $0.peer.state != .needsNewID } - short.count
        let lacking = quorum(origin.members) - intact
        let better = short.count {
            ($0.peer.holdings.end?.index ?? 0, $0.id) > (origin.applied, localID)
        }
        return better < lacking && lacking <= short.count + 1
            && origin.members.contains { $0.id == localID && !$0.isLearner }
    }

    /// Either of the ids suffices, because the other one may be what is damaged.
    func isOwn(_ peer: PeerReport) -> Bool {
        peer.members.isEmpty || peer.clusterID == origin.clusterID
            || !Set(origin.members.map(\.id)).isDisjoint(with: peer.members.map(\.id))
            || origin.clusterID == nil && origin.members.isEmpty
    }

    /// The id in the files may be unreadable, or from before an earlier repair.
    private func local(in members: [Member]) -> Member? {
        members.first { $0.id == origin.localID }
            ?? members.first { $0.name == name && $0.peerURLs.contains(where: peerURLs.contains) }
    }

    private func quorum(_ members: [Member]) -> Int { members.count { !$0.isLearner } / 2 + 1 }
}

//  Decides when a member that may have lost entries votes although it has not caught up
//  (Admission.md, "A member that is behind").

import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Raft

/// The voters of a cluster, as one of its members sees them. Has no clock and no I/O.
struct Electorate: Sendable {
    /// How long a member with a torn WAL tail waits for voters that boot at the same time, if the
    /// responding voters need its vote.
    private static let bootSeconds = 3
    /// How long a member with a torn WAL tail waits for a leader if its vote is not needed.
    private static let electionSeconds = 15

    let localID: MemberID
    let own: DataSummary
    let members: [Member]
    /// The reports of the peers that have the same lineage.
    let peers: [PeerReport]

    private var others: [Member] { members.voters.filter { $0.id != localID } }
    /// The other voters that run and vote.
    var voting: [Member] { others.filter { peers[$0]?.isRunning == true } }

    /// Returns whether a member that has stopped voting for `reason` may vote again, after it has
    /// had no leader for `seconds`.
    ///
    /// - Parameter isContradicted: whether a peer knows that the member has acknowledged more than
    ///   its WAL has.
    func permitsVote(despite reason: AdmissionRecord.Abstention, isContradicted: Bool, seconds: Int)
        -> Bool
    {
        // A torn tail does not prove that a record was lost, and etcd would have voted at once.
        if reason == .tornTail {
            let responding = others.count { peers[$0] != nil }
            let isNeeded = voting.count < members.quorum && responding + 1 >= members.quorum
            if seconds >= (isNeeded ? Self.bootSeconds : Self.electionSeconds) { return true }
        }
        // Of two voters, each has every committed entry, and is needed for every election.
        if members.voters.count == 2, others.count == 1, voting.count == 1 { return true }
        // Do not vote if the member is contradicted, because its real data may be elsewhere. Nor if
        // a peer has a corrupted WAL, because that peer's database may hold the last copy of a
        // write.
        return !isContradicted && !peers.contains { $0.state == .needsNewID } && needsMember
    }

    /// Whether the quorum needs this member, and its vote cannot lose an entry that any voter still
    /// has. False while a voter is unreachable or empty, because its real data is unknown.
    ///
    /// The members that may have lost entries are ranked, with the most up-to-date Raft log first.
    /// If the other voters are N votes short of a quorum, only the first N ranked members may vote.
    /// An election then needs all N votes, so the most up-to-date Raft log wins.
    var needsMember: Bool {
        var doubtful = [(id: localID, dataSummary: own)]
        var lacking = members.quorum
        for voter in others {
            guard let peer = peers[voter] else { return false }
            switch peer.state {
            case .empty: return false
            case .behind, .hasShortLog: doubtful.append((voter.id, peer.dataSummary))
            case .unverified, .member, .stopping, .needsDatabase: lacking -= 1
            case .needsNewID: break
            }
        }
        // Databases before 3.5 do not record the term of their last entry.
        let hasTerms = doubtful.allSatisfy { $0.dataSummary.lastTerm > 0 }
        let ranks = doubtful.map { id, dataSummary in
            (term: hasTerms ? dataSummary.lastTerm : 0, index: dataSummary.end?.index ?? 0, id: id)
        }
        // An emptied member with the state `new` has only the initial entries, of term 1.
        // So has a restored member, but if all voters are restored, none has data to wait for.
        let areAllRestored =
            own.isJustRestored
            && others.allSatisfy { peers[$0]?.dataSummary.isJustRestored == true }
        let hasNewWAL = !areAllRestored && doubtful.contains { $0.dataSummary.lastTerm == 1 }
        return !others.isEmpty && members.voters.contains { $0.id == localID }
            && !hasNewWAL && ranks.allSatisfy { $0.index > 0 } && lacking <= ranks.count
            && ranks.count { $0 > ranks[0] } < lacking
    }
}

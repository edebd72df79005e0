//  When a member that may have forgotten votes although it has not caught up (Admission.md, "A
//  member that is behind").

import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import Raft

/// The voters of a cluster, as one of its members sees them. Has no clock and no I/O.
struct Electorate: Sendable {
    /// How long a member with a torn tail waits for the voters that boot beside it, if those that
    /// respond need its vote.
    private static let bootSeconds = 3
    /// How long it waits for a leader otherwise.
    private static let electionSeconds = 15

    let localID: MemberID
    let own: DataSummary
    let members: [Member]
    /// The responses of the members that have the same history.
    let peers: [PeerReport]

    private var others: [Member] { members.voters.filter { $0.id != localID } }
    /// The other voters that run and vote.
    var voting: [Member] { others.filter { peers[$0]?.isRunning == true } }

    /// Returns whether a member that abstains, and has had no leader for so many seconds, may vote.
    ///
    /// - Parameter isContradicted: whether a peer remembers more of it than its log has.
    func permitsVote(despite reason: AdmissionRecord.Abstention, isContradicted: Bool, seconds: Int)
        -> Bool
    {
        // Nothing shows that a torn tail has cost a record, and etcd would have voted at once.
        if reason == .tornTail {
            let responding = others.count { peers[$0] != nil }
            let isNeeded = voting.count < members.quorum && responding + 1 >= members.quorum
            if seconds >= (isNeeded ? Self.bootSeconds : Self.electionSeconds) { return true }
        }
        // Of two voters, each has every committed entry, and is needed for every election.
        if members.voters.count == 2, others.count == 1, voting.count == 1 { return true }
        // A member that is contradicted may have its real data elsewhere, and a peer with a damaged
        // log may have the last copy of a write in its database.
        return !isContradicted && !peers.contains { $0.state == .needsNewID } && needsMember
    }

    /// Whether the quorum needs this member, and its vote can lose no entry that any voter
    /// still has. That is false while a voter is silent or empty, and so may have anything.
    ///
    /// Of the members that may have forgotten, only as many vote as the quorum lacks, and those
    /// with the most entries. Each of them is then needed for an election, which the longest log
    /// wins.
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
        let hasNewLog = doubtful.contains { $0.dataSummary.lastTerm == 1 }
        return !others.isEmpty && members.voters.contains { $0.id == localID }
            && !hasNewLog && ranks.allSatisfy { $0.index > 0 } && lacking <= ranks.count
            && ranks.count { $0 > ranks[0] } < lacking
    }
}

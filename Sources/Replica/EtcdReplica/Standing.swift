//  What a member may do (Admission.md, "What a member may do").

package import EtcdMembership
package import Raft

/// Something that a member does unless it has a `Refusal`.
package enum Duty: UInt8, CaseIterable, Sendable {
    case vote
    case lead
    /// To elect itself as the only voter.
    case leadAlone
    /// To send its data to a peer or to the archive.
    case giveData
    /// To make scheduled backups.
    case backUp
    /// To open its client ports.
    case acceptClients
    /// To serve v3 keys and watches. The probes follow this duty.
    case serveKeys
    /// To serve the requests that name a lease, except keep-alives, which the leader answers.
    case serveLeases
    case serveV2

    /// The kinds of requests, with their names in the log.
    package static let services: [(duty: Duty, name: String)] = [
        (.serveKeys, "keys"), (.serveLeases, "leases"), (.serveV2, "v2 keys"),
    ]
}

/// Why a member does not perform a `Duty`.
package enum Refusal: Sendable, Hashable {
    /// It may have lost a vote, or entries that it had acknowledged.
    case behind
    /// A majority of the voters agrees on other data in this part.
    case differs(DataPart)
    /// etcd has used its database, and its first comparison has yet to end.
    case uncompared
    case starting(Standing.Wait)
}

/// The facts that decide what a member may do. Nothing here has a side effect.
package struct Standing: Sendable, Hashable {
    /// What a member waits for before it accepts clients.
    package enum Wait: Sendable, Hashable {
        /// It has yet to apply an entry of its own, as with etcd.
        case quorum
        /// It has yet to learn whether its cluster has lost its data.
        case checks
        case lostData
        case authentication
    }

    package var localID: MemberID = .none

    // The admission sets these, and the consensus role sets `abstains` when entries are lost.
    package var wait: Wait? = .quorum
    package var abstains: Bool = false
    /// True until a member that has lost entries has caught up, because its Raft log may end at a
    /// time when it was the only voter.
    package var mayHaveLostMembers: Bool = false

    // `KeyComparison` sets these.
    package var awaitsComparison: Bool = false
    /// The members that differed in the last comparison of a part, or all that were compared if
    /// there was no majority.
    package var suspects: [DataPart: [MemberID]] = [:]
    /// The members that a majority has contradicted in a part, and that have not agreed with a
    /// majority since, in ascending order.
    package var outvoted: [DataPart: [MemberID]] = [:]
    package var voterCount: Int = 0
    package var learners: [MemberID] = []
    package var isAuthEnabled: Bool = false
    /// See `ReplicaConfiguration.isV2Open`.
    package var isV2Open: Bool = false

    package init() {}

    /// Returns why this member does not perform a duty; `nil` if it does.
    package func refusal(of duty: Duty) -> Refusal? {
        switch duty {
        case .vote where abstains, .lead where abstains: .behind
        case .leadAlone where mayHaveLostMembers: .behind
        case .backUp where awaitsComparison: .uncompared
        case .acceptClients: wait.map { .starting($0) }
        default: excluded(from: duty)[localID].map { .differs($0) }
        }
    }

    /// Returns the members that comparisons keep from a duty, each with the part that does so.
    ///
    /// If several members differ, each in another part, they could be a majority. So for requests,
    /// the parts that matter most choose a minority of the voters, and the others go on as they
    /// would with etcd. For the other duties, one voter is enough. One of two voters may stay
    /// excluded, so that removing a member brings no wrong data back.
    package func excluded(from duty: Duty) -> [MemberID: DataPart] {
        var excluded: [MemberID: DataPart] = [:]
        let isService: Bool = Duty.services.contains { $0.duty == duty }
        var places: Int = max(1, (voterCount - 1) / (isService ? 2 : 1))
        for part in parts(of: duty) {
            for member in outvoted[part] ?? [] where excluded[member] == nil {
                guard places > 0 || learners.contains(member) else { continue }
                if !learners.contains(member) { places -= 1 }
                excluded[member] = part
            }
        }
        return excluded
    }

    /// `outvoted` if it names this member; otherwise empty. A restart must not forget it.
    package var ownVerdict: [DataPart: [MemberID]] {
        outvoted.values.contains { $0.contains(localID) } ? outvoted : [:]
    }

    /// Returns the members that may differ in a part, or in any part, in ascending order.
    package func differingMembers(in part: DataPart? = nil) -> [MemberID] {
        let parts: [DataPart] = part.map { [$0] } ?? DataPart.allCases
        return Set(parts.flatMap { (suspects[$0] ?? []) + (outvoted[$0] ?? []) }).sorted()
    }

    /// Returns the parts on which a duty depends, the most important first.
    private func parts(of duty: Duty) -> [DataPart] {
        let users: [DataPart] = isAuthEnabled ? [.authentication, .users] : [.authentication]
        let keys: [DataPart] = [.keys] + users + (isAuthEnabled ? [.authRevision] : [])
        return switch duty {
        case .vote, .leadAlone, .acceptClients: []
        case .serveKeys: keys
        case .serveLeases: keys + [.leases]
        case .serveV2: [.v2Keys] + (isV2Open ? [] : users)
        case .lead, .giveData, .backUp: keys + [.v2Keys, .leases]
        }
    }
}

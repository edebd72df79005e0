//  What follows from the responses of one `ComparisonRound`. Nothing here has a side effect.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import Raft

/// What a round has learned about one member.
struct MemberReading: Sendable {
    let id: MemberID
    var isLearner = false
    var hash: HashKVResponse?
    /// Whether `hash` covers the same revisions as the hash of the comparing member.
    var isComparable = false
    /// The auth revision at the compared entry, in the form of `ComparisonPoint.parts`.
    var authRevision: UInt32?
    /// The revision in the status of a member without a comparable hash. The member may lag.
    var status: PeerRevisions?
    /// The revisions of a member that runs etcd, read after it had applied the hashed entry.
    var revisions: PeerRevisions?
}

/// All that a round has learned.
struct ComparisonReadings: Sendable {
    let local: MemberReading
    let peers: [MemberReading]
    /// This member's hash. Its header has the hashed revision.
    let own: HashKVResponse
    /// An upper bound for the index of the entry that has created the hashed revision.
    let hashedIndex: LogIndex
    /// This member's revision after the last barrier. No healthy peer has reported a later one.
    let currentRevision: Int64
    /// Whether a healthy member may have another hash than `own`.
    let isAmbiguous: Bool
}

/// The members that are known to differ from the majority, in ascending order.
struct DifferingMembers: Sendable {
    var keys: [MemberID] = []
    /// Another auth revision counts like other keys, because members reject writes that carry a
    /// lower one.
    var authRevision: [MemberID] = []
    /// For users, leases and v2 keys, by their names in `HashKVResponse.parts`.
    var parts: [String: [MemberID]] = [:]
    /// The members that a majority has contradicted in any of these, and that have not agreed with
    /// a majority since. The lists above also name members if there is no majority.
    var outvoted: [MemberID] = []

    var all: [MemberID] { Set(keys + authRevision + parts.values.joined()).sorted() }
}

/// The result of a round.
///
/// Each voter's hash counts as a vote. A database that was copied from a peer would only repeat
/// that peer's vote, so it has no vote until it is confirmed. It is confirmed when it agrees with
/// all voters, or with a majority in which copied databases are not counted.
struct ComparisonVerdict {
    typealias Result = HashComparison<MemberID>.Result

    let keys: Result
    let authRevision: Result
    /// The results for users, leases and v2 keys, sorted by their names in `HashKVResponse.parts`.
    let otherParts: [(name: String, result: Result)]
    let differing: DifferingMembers
    /// Whether the compared members are a majority with the same keys, and nothing else is known to
    /// differ.
    let agreesWithMajority: Bool
    /// Whether this member's database is confirmed, if it is a copy.
    let confirmsCopy: Bool
}

extension ComparisonReadings {
    var members: [MemberReading] { [local] + peers }

    /// Returns the result of the round.
    ///
    /// - Parameter earlier: the result of the last round. If this round finds no difference, a
    ///   member stays in it until a majority has been compared with that member.
    func verdict(after earlier: DifferingMembers) -> ComparisonVerdict {
        precondition(local.isComparable && !peers.contains { $0.id == local.id })
        let keys = compare(countsCopies: false, state(ofKeys:))
        let withCopies = compare(countsCopies: true, state(ofKeys:))
        let auth = compare(\.authRevision, after: earlier.authRevision)
        let parts = own.parts.keys.sorted().filter { $0 != ComparisonPoint.authRevisionPart }
            .map { name in
                (name, compare({ $0.hash?.parts[name] }, after: earlier.parts[name] ?? []))
            }
        var differing = DifferingMembers(
            keys: suspects(
                by: keys.result, earlier: earlier.keys, hasMajority: withCopies.hasMajority,
                responding: members.filter {
                    $0.isComparable || ($0.status ?? $0.revisions) != nil
                },
                uncompared: members.filter { !$0.isComparable }),
            authRevision: auth.suspects,
            parts: own.parts.isEmpty
                ? earlier.parts : Dictionary(uniqueKeysWithValues: parts.map { ($0, $1.suspects) }))
        let contradicted = keys.result.minority + auth.outvoted + parts.flatMap(\.1.outvoted)
        let unsettled = differing.all
        differing.outvoted = members.filter { member in
            let agrees =
                withCopies.hasMajority && member.isComparable && !unsettled.contains(member.id)
            return contradicted.contains(member.id)
                || earlier.outvoted.contains(member.id) && !agrees
        }.map(\.id).sorted()
        let confirmsCopy =
            switch keys.result {
            case .equal: keys.hasMajority || (withCopies.hasMajority && withCopies.isUnanimous)
            case .differ(let wrong): !wrong.contains(local.id)
            case .undecided: false
            }
        precondition(keys.result == .equal || !differing.keys.isEmpty, "a difference is lost")
        precondition(!confirmsCopy || withCopies.hasMajority, "a minority has confirmed a copy")
        precondition(!confirmsCopy || !differing.keys.contains(local.id), "the copy differs")
        return ComparisonVerdict(
            keys: keys.result, authRevision: auth.result,
            otherParts: parts.map { ($0, $1.result) }, differing: differing,
            agreesWithMajority: keys.result == .equal && withCopies.hasMajority
                && differing.authRevision.isEmpty && differing.parts.values.allSatisfy(\.isEmpty),
            confirmsCopy: confirmsCopy)
    }

    /// Returns what the round shows about a peer after a disputed entry, which one side may have
    /// applied and the other not.
    ///
    /// An equal hash says nothing unless it covers a later revision. Even then it is no proof: if
    /// clients repeat one put, a member that has missed it has the same keys at each revision.
    func evidence(for doubt: DisputeReview.Doubt, _ differing: DifferingMembers)
        -> DisputeReview.Evidence
    {
        guard let peer = peers.first(where: { $0.id == doubt.peer.id }) else { return .missing }
        switch doubt.entry.rule.subject {
        case .other: return .missing
        case .authRevision: return peer.authRevision == nil ? .missing : .conclusive
        case .keys:
            let isReported = differing.keys.contains { $0 == peer.id || $0 == local.id }
            let isIdle = own.revision == currentRevision && own.revision == peer.revisions?.keys
            if isReported || isIdle { return .conclusive }
            let agrees = peer.isComparable && peer.hash?.hash == own.hash
            return agrees && own.revision > doubt.entry.revision ? .partial : .missing
        }
    }

    /// Compares a checksum of something else than the v3 keys.
    ///
    /// - Parameter earlier: the suspects of the last round.
    private func compare(_ checksum: (MemberReading) -> UInt32?, after earlier: [MemberID])
        -> (result: ComparisonVerdict.Result, suspects: [MemberID], outvoted: [MemberID])
    {
        let all = compare(countsCopies: true) { checksum($0).map { .hash($0) } }
        let originals = compare(countsCopies: false) { checksum($0).map { .hash($0) } }
        let suspects = suspects(
            by: all.result, earlier: earlier, hasMajority: all.hasMajority,
            responding: members.filter { checksum($0) != nil },
            uncompared: members.filter { checksum($0) == nil })
        return (all.result, suspects, originals.result.minority)
    }

    /// Compares the members for which `state` returns a value.
    private func compare(
        countsCopies: Bool, _ state: (MemberReading) -> HashComparison<MemberID>.State?
    ) -> HashComparison<MemberID> {
        var comparison = HashComparison<MemberID>(voters: members.count { !$0.isLearner })
        for member in members {
            guard let state = state(member) else { continue }
            let abstains = !countsCopies && member.hash?.isOfCopy == true
            comparison.add(member.id, isLearner: member.isLearner || abstains, state)
        }
        return comparison
    }

    /// Returns the state of a member's keys; `nil` if the round does not show it. Without a hash,
    /// the revision may still show that the same entries have led to other keys.
    private func state(ofKeys member: MemberReading) -> HashComparison<MemberID>.State? {
        if member.id == local.id { return .hash(own.hash) }
        if member.isComparable, let hash = member.hash {
            if hash.hash == own.hash {
                // A peer with a later revision was restored without this member. It may only have
                // started from the same keys.
                let latest = max(hash.revision, member.revisions?.keys ?? 0)
                return latest > currentRevision ? .ahead : .hash(hash.hash)
            }
            if !isAmbiguous { return .hash(hash.hash) }
        }
        guard let latest = member.status ?? member.revisions, let revision = latest.keys else {
            return nil
        }
        if revision > currentRevision { return .ahead }
        return revision < own.revision && latest.applied >= hashedIndex ? .behind : nil
    }

    private func suspects(
        by result: ComparisonVerdict.Result, earlier: [MemberID], hasMajority: Bool,
        responding: [MemberReading], uncompared: [MemberReading]
    ) -> [MemberID] {
        switch result {
        case .equal: hasMajority ? earlier.filter(uncompared.map(\.id).contains) : earlier
        case .differ(let wrong): wrong
        case .undecided: responding.map(\.id).sorted()
        }
    }
}

extension HashComparison.Result {
    /// The members that a majority contradicts.
    fileprivate var minority: [ID] { if case .differ(let wrong) = self { wrong } else { [] } }
}

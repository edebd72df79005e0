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
    /// The revision of this member's last compaction after the last barrier.
    var currentCompaction: Int64 = .max
}

/// What the rounds so far have found. Neither table has an empty list.
struct DifferingMembers: Sendable {
    /// See `Standing.suspects`.
    var suspects: [DataPart: [MemberID]] = [:]
    /// See `Standing.outvoted`.
    var outvoted: [DataPart: [MemberID]] = [:]

    var isEmpty: Bool { suspects.isEmpty && outvoted.isEmpty }
}

/// The result of a round.
///
/// Each voter's hash counts as a vote. A database that was copied from a peer would only repeat
/// that peer's vote, so it has no vote until it is confirmed. It is confirmed when it agrees with
/// all voters, or with a majority that are not copies.
struct ComparisonVerdict {
    typealias Result = HashComparison<MemberID>.Result

    /// The parts in which this round has found a difference.
    var differences: [(part: DataPart, result: Result)] = []
    var differing = DifferingMembers()
    /// Whether the compared members are a majority with the same keys, and nothing else is known to
    /// differ.
    var agreesWithMajority: Bool = false
    /// Whether this member's database is confirmed, if it is a copy.
    var confirmsCopy: Bool = false
}

extension ComparisonReadings {
    var members: [MemberReading] { [local] + peers }

    /// The result for etcd's checks: copies have a vote, and a compaction that this member lacks is
    /// a difference.
    var keysByAllVoters: ComparisonVerdict.Result {
        var comparison = HashComparison<MemberID>(voters: members.count { !$0.isLearner })
        for member in members {
            let isAhead: Bool = member.hash?.compactRevision ?? 0 > max(0, currentCompaction)
            guard let state = isAhead && member.id != local.id ? .ahead : state(ofKeys: member)
            else { continue }
            comparison.add(member.id, isLearner: member.isLearner, state)
        }
        return comparison.result
    }

    /// Returns the result of the round.
    ///
    /// - Parameter earlier: the result of the last round. A member stays in it until that part of
    ///   its data has agreed with a majority.
    func verdict(after earlier: DifferingMembers) -> ComparisonVerdict {
        precondition(local.isComparable && !peers.contains { $0.id == local.id })
        var verdict = ComparisonVerdict()
        for part in DataPart.allCases {
            let originals = compare(part, countsCopies: false)
            let hasMajority: Bool = compare(part, countsCopies: true).hasMajority
            let compared: [MemberID] = members.filter {
                state(of: part, in: $0) != nil || part == .keys && $0.isComparable
            }.map(\.id)
            var result: ComparisonVerdict.Result = originals.result
            // While a peer lags or is down, an outvoted member casts no doubt on the others.
            if result == .undecided, let known = earlier.outvoted[part] {
                let rest: [MemberReading] = members.filter { !known.contains($0.id) }
                if Set(rest.compactMap { state(of: part, in: $0) }).count == 1 {
                    result = .differ(known.filter(compared.contains))
                }
            }
            let wrong: [MemberID] = result == .undecided ? compared : result.minority
            /// Returns `found`, and those of `old` that have not agreed with a majority.
            func update(_ old: [MemberID]?, adding found: [MemberID]) -> [MemberID]? {
                let ids: [MemberID] = members.map(\.id).filter { id in
                    let agrees: Bool = hasMajority && compared.contains(id) && !wrong.contains(id)
                    return found.contains(id) || old?.contains(id) == true && !agrees
                }
                return ids.isEmpty ? nil : ids.sorted()
            }
            let outvoted = update(earlier.outvoted[part], adding: originals.result.minority)
            let voters: [MemberID] = members.filter { !$0.isLearner }.map(\.id)
            precondition(
                !originals.hasMajority
                    || 2 * voters.count { outvoted?.contains($0) == true } < voters.count,
                "a majority is outvoted")
            verdict.differing.outvoted[part] = outvoted
            verdict.differing.suspects[part] = update(earlier.suspects[part], adding: wrong)
            if result != .equal { verdict.differences.append((part, originals.result)) }
        }
        let (keys, all) = (compare(.keys, countsCopies: false), compare(.keys, countsCopies: true))
        verdict.agreesWithMajority = all.hasMajority && verdict.differing.isEmpty
        verdict.confirmsCopy =
            (keys.hasMajority || all.hasMajority && all.isUnanimous)
            && !verdict.differing.suspects.values.joined().contains(local.id)
        precondition(
            verdict.differences.allSatisfy { verdict.differing.suspects[$0.part] != nil },
            "a difference is lost")
        return verdict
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
            let isReported = (differing.suspects[.keys] ?? []).contains {
                $0 == peer.id || $0 == local.id
            }
            let isIdle = own.revision == currentRevision && own.revision == peer.revisions?.keys
            if isReported || isIdle { return .conclusive }
            let agrees = peer.isComparable && peer.hash?.hash == own.hash
            return agrees && own.revision > doubt.entry.revision ? .partial : .missing
        }
    }

    /// Compares a part among the members whose state the round shows.
    private func compare(_ part: DataPart, countsCopies: Bool) -> HashComparison<MemberID> {
        var comparison = HashComparison<MemberID>(voters: members.count { !$0.isLearner })
        for member in members {
            guard let state = state(of: part, in: member) else { continue }
            let abstains = !countsCopies && member.hash?.isOfCopy == true
            comparison.add(member.id, isLearner: member.isLearner || abstains, state)
        }
        return comparison
    }

    private func state(of part: DataPart, in member: MemberReading)
        -> HashComparison<MemberID>.State?
    {
        switch part {
        case .keys: state(ofKeys: member)
        case .authRevision: member.authRevision.map { .hash($0) }
        default: member.hash?.parts[part.field].map { .hash($0) }
        }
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
}

extension HashComparison.Result {
    /// The members that a majority contradicts.
    var minority: [ID] { if case .differ(let wrong) = self { wrong } else { [] } }
}

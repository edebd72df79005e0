//  The guarantees of the Raft log, checked during the run.

import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore

/// A violated guarantee. The first one ends the run.
package struct Violation: Error, CustomStringConvertible {
    package let description: String
}

struct Checkers {
    /// The v3 state that the Raft log determines.
    var oracle: KVOracle
    var v2Log = V2Log()
    private struct Place: Hashable {
        let term: Term
        let digest: UInt64
    }

    private var leaders: [Term: MemberID] = [:]
    private var committed: [LogIndex: Place] = [:]
    private(set) var highestCommitted: LogIndex = 0

    init(plan: SimulationPlan) { oracle = KVOracle(plan: plan) }

    /// At most one leader per term (thesis 3.2: election safety).
    mutating func observe(_ status: ReplicaStatus, of member: SimulatedMember) throws {
        guard status.raftState == .leader else { return }
        let known = leaders[status.term]
        if let known, known != member.id {
            throw Violation(
                description: "two leaders in term \(status.term): \(known) and \(member.id)")
        }
        leaders[status.term] = member.id
    }

    /// Members apply the same entries, in order and without gaps (state machine safety).
    mutating func applied(_ entries: [Entry], by member: SimulatedMember, now: UInt64) throws {
        for entry in entries {
            let place = Place(term: entry.term, digest: digest(entry))
            if let known = committed[entry.index], known != place {
                throw Violation(
                    description: "index \(entry.index) was applied as term \(known.term), and by "
                        + "m\(member.number) as term \(entry.term) or with other content")
            }
            if entry.index > highestCommitted { v2Log.take(entry) }
            committed[entry.index] = place
            highestCommitted = max(highestCommitted, entry.index)
            try oracle.take(entry, now: now)
        }
    }

    /// A restarted member can be behind, but its entries must be equal to the committed ones.
    mutating func restarted(_ member: SimulatedMember) throws {
        guard let process = member.process else { return }
        if process.replica.status.applied > highestCommitted {
            throw Violation(
                description: "m\(member.number) restarts with a snapshot beyond what was committed")
        }
        if member.plan.clockJumps { oracle.forgetRequests(of: member.id) }
        try StartChecks.check(process, member: member.number)
        try oracle.checkState(of: process, member: member.number, "restarted")
    }

    private func digest(_ entry: Entry) -> UInt64 {
        entry.data.withUnsafeBytes { FNV1a.hash($0) } ^ entry.kind.rawValue
    }
}

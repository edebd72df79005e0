//  Rules about members that are behind in the Raft log.

import EtcdProto
import EtcdReplica
import RuntimeCore

extension Diagnosis {
    /// Reports the members that their leader brings up to date, and whether they gain on it.
    static let catchingUp: Rule = { measured in
        measured.members.compactMap { member in
            guard let (leader, lag) = measured.lag(of: member) else { return nil }
            let log = Finding.Command.log(matching: "-E 'follower|snapshot'", member: leader.title)
            guard let problem = lag.problem else {
                // A member that waits at startup serves no clients.
                return Finding(
                    member.wait == nil ? .warning : .problem, "catching-up",
                    "\(member.title) is "
                        + (lag.rates?.gains == false ? "behind" : "catching up with")
                        + " the leader"
                        + (member.wait == nil ? "" : ", and serves no clients yet"),
                    evidence: lag.evidence, step: "run diagnose again in half a minute", next: log)
            }
            return Finding(
                .problem, "cannot-catch-up", "\(member.title) cannot catch up: \(problem.cause)",
                evidence: lag.evidence,
                step: "\(problem.step); see troubleshooting.md#a-member-cannot-catch-up",
                next: problem == .stalled ? .log(member: member.title) : log)
        }
    }

    /// Reports members that are far behind, unless `catchingUp` does. For example, the leader runs
    /// etcd, or the member has the entries and is slow to apply them.
    static let lag: Rule = { measured in
        let newest = measured.responding.compactMap(\.status?.raftIndex).max() ?? 0
        return measured.responding.compactMap { member in
            // The status may be seconds older than that of other members, but the metrics are not.
            let later = member.metrics?.earlier["etcd_server_proposals_applied_total"] ?? 0
            let applied = max(member.status?.raftAppliedIndex ?? 0, UInt64(max(0, later)))
            guard newest > applied, newest - applied >= 5_000, measured.lag(of: member) == nil
            else { return nil }
            return Finding(
                .warning, "lag", "\(member.title) lags behind the other members",
                evidence: "it has applied entry \(applied) of \(newest)",
                next: .host("top -b -n 1 | head -n 15", member: member.title))
        }
    }
}

extension Measurements {
    /// Returns what a leader reports about a member that is catching up with it.
    func lag(of member: Member) -> (leader: Member, lag: FollowerLag)? {
        members.lazy.compactMap { leader in
            leader.metrics?.latest.followerLags[member.id].map { (leader, $0) }
        }.first
    }
}

extension FollowerLag {
    fileprivate var evidence: String {
        let lacking = "\(entries) \(entries == 1 ? "entry" : "entries")"
        let position =
            switch step {
            case .snapshot: "it is sent a snapshot, and lacks \(lacking) after that"
            case .restore: "it restores a snapshot, and lacks \(lacking) after that"
            case .entries: "it lacks \(lacking)"
            }
        // The rates may be older than the problem.
        guard let rates, problem == nil || !rates.gains else { return position }
        let trend = rates.gains ? "it gains" : "it does not gain"
        return "\(position); \(trend): it receives \(SizeText.text(rates.received))/s, and clients "
            + "write \(SizeText.text(rates.written))/s"
    }
}

extension FollowerLag.Problem {
    fileprivate var step: String {
        switch self {
        case .slow: "write less for a while, or give the member a faster link or disk"
        case .stalled: "check the member's disk"
        case .fullDisk: "free space on the member's disk"
        case .failingSnapshots: "the leader's log has the error, such as a full disk of the member"
        case .leaderDisk: "free space on the leader's disk, or write less for a while"
        }
    }
}

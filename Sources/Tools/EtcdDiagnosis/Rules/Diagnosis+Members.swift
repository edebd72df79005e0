//  Rules about the quorum, the leader and single members.

import EtcdDataDirectory
import EtcdProto

extension Diagnosis {
    /// Reports the endpoints of the command line that do not respond. This rule applies when the
    /// member list is unavailable; otherwise `membersDown` reports the members by name.
    static let unreachable: Rule = { measured in
        guard !measured.unreachable.isEmpty else { return [] }
        guard measured.members.isEmpty, measured.waiting.isEmpty else {
            return measured.unreachable.map { endpoint, reason in
                Finding(
                    .problem, "member-down", "\(endpoint) does not respond", evidence: reason,
                    next: .status(member: nil))
            }
        }
        return [
            Finding(
                .problem, "unreachable", "no member can be reached",
                evidence: measured.unreachable.map { "\($0.endpoint): \($0.reason)" }
                    .joined(separator: "; ")
                    + ". If a member waits at startup, run diagnose on its machine to see why",
                next: .status(member: nil))
        ]
    }

    /// Returns two texts for a finding: what the missing voters mean for writes, and how many
    /// voters respond.
    static func quorum(_ measured: Measurements) -> (consequence: String, count: String) {
        let voters = measured.members.filter { !$0.isLearner }
        let present = voters.count { $0.status != nil || $0.isSkipped }
        let spare = present - (voters.count / 2 + 1)
        let consequence =
            switch spare {
            case ..<0: "the cluster has no quorum, so writes fail"
            case 0: "the next failure stops all writes"
            default: "the cluster tolerates \(spare) more failure\(spare == 1 ? "" : "s")"
            }
        return (consequence, "\(present) of \(voters.count) voters respond")
    }

    static let membersDown: Rule = { measured in
        let (consequence, count) = quorum(measured)
        let down = measured.members.filter {
            $0.hasStarted && $0.status == nil && !$0.isSkipped && $0.wait == nil
        }
        return down.map { member in
            Finding(
                .problem, "member-down",
                "\(member.title) does not respond"
                    + (member.isLearner ? "" : ": \(consequence)"),
                evidence: "\(member.failure); \(count)",
                next: .status(member: member.title))
        }
    }

    static let leaderMissing: Rule = { measured in
        let affected = measured.responding.filter { $0.status?.leader == 0 }
        guard let first = affected.first else { return [] }
        var evidence = "Status reports leader 0, term \(first.status?.raftTerm ?? 0)"
        if first.isSeenWithoutLogin {
            evidence = "etcd_server_has_leader is 0, and authentication needs a leader"
        }
        if let peers = first.metrics?.latest.activePeers {
            evidence += "; \(first.title) is connected to \(peers.count) of its peers"
        }
        // If a member waits at startup, its own finding has a more specific step.
        let needsOthers = affected.count == measured.responding.count && waits(measured).isEmpty
        return [
            Finding(
                .problem, "no-leader",
                "\(names(affected)) \(affected.count == 1 ? "has" : "have") no leader: writes fail",
                evidence: evidence, step: needsOthers ? Situation.noMajority.step : nil,
                next: .log(member: first.title))
        ]
    }

    /// Reports members whose `/health` fails, unless a missing leader or an alarm explains that.
    static let unhealthy: Rule = { measured in
        measured.responding.filter {
            !$0.healthError.isEmpty && $0.status?.leader != 0 && measured.alarms.isEmpty
        }.map { member in
            Finding(
                .problem, "unhealthy", "\(member.title) reports itself unhealthy",
                evidence: "/health: \(member.healthError)",
                next: .log(member: member.title))
        }
    }

    /// Reports frequent leader changes: on average at least four in 15 minutes since the member's
    /// startup. The alert `EtcdFrequentLeaderChanges` has the same threshold.
    static let leaderChanges: Rule = { measured in
        let quarter = 900.0
        let found = measured.members.compactMap { member -> (Measurements.Member, Int, Int)? in
            guard let metrics = member.metrics,
                let changes = metrics.value("etcd_server_leader_changes_seen_total")
            else { return nil }
            let uptime = metrics.uptime(now: measured.now)
            guard changes * quarter >= 4 * max(quarter, uptime) else { return nil }
            return (member, Int(changes), Int(uptime / 60))
        }
        guard let (member, changes, minutes) = found.max(by: { $0.1 < $1.1 }) else { return [] }
        return [
            Finding(
                .warning, "leader-changes", "leader elections are frequent",
                evidence: "\(member.title) saw \(changes) changes in \(minutes) minutes "
                    + "(etcd_server_leader_changes_seen_total)",
                step: "check the disks, CPUs and "
                    + "network; see troubleshooting.md#frequent-leader-elections",
                next: .log(matching: "-i leader", member: member.title))
        ]
    }

    static let evenVoters: Rule = { measured in
        let count = measured.members.count { !$0.isLearner }
        guard measured.hasAllMembers, count > 0, count.isMultiple(of: 2) else { return [] }
        return [
            Finding(
                .warning, "even-voters",
                "\(count) voters tolerate no more failures than \(count - 1): use an odd number",
                evidence: "\(count) of \(measured.members.count) members vote",
                next: .client("member add NAME --peer-urls=URL"))
        ]
    }

    static let unstarted: Rule = { measured in
        measured.members.filter { !$0.hasStarted && $0.wait == nil }.map { member in
            Finding(
                member.isLearner ? .warning : .problem, "member-not-started",
                "a member was added, but has never started"
                    + (member.isLearner ? "" : ": it counts for the quorum"),
                evidence: "member \(member.title) at \(member.peerURLs.joined(separator: ",")) "
                    + "has no name",
                step: "start this member, or read its log. Remove it only if you do not need it",
                next: .client("member remove \(String(member.id, radix: 16))"))
        }
    }

    /// Reports learners that have run for ten minutes. A member that joins is normally promoted
    /// before that.
    static let learners: Rule = { measured in
        measured.responding.filter {
            $0.isLearner && $0.metrics?.uptime(now: measured.now) ?? 0 >= 600
        }.map { member in
            Finding(
                .note, "learner", "\(member.title) is a learner, and does not vote",
                evidence: "it has been a learner for at least ten minutes",
                next: .client("member promote \(String(member.id, radix: 16))"))
        }
    }

    /// Reports members that are so far behind in the Raft log that they may need a snapshot of the
    /// whole database.
    static let lag: Rule = { measured in
        let newest = measured.responding.compactMap(\.status?.raftIndex).max() ?? 0
        return measured.responding.compactMap { member in
            let applied = member.status?.raftAppliedIndex ?? 0
            guard newest > applied, newest - applied >= 5_000 else { return nil }
            return Finding(
                .warning, "lag", "\(member.title) lags behind the other members",
                evidence: "it has applied entry \(applied) of \(newest)",
                next: .host("top -b -n 1 | head -n 15", member: member.title))
        }
    }

    static func names(_ members: [Measurements.Member]) -> String {
        members.map(\.title).joined(separator: ", ")
    }
}

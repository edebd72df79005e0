//  Rules about the quorum, the leader and single members.

import EtcdConfig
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
                step: "the cluster may still work; check --endpoints, and try the other members",
                next: .status(member: nil))
        ]
    }

    /// Returns whether the cluster has a quorum, or `nil` if that is not known.
    ///
    /// A member that does not respond may be on the other side of a network partition, and have a
    /// quorum there. So only members that are known not to serve count against the quorum.
    static func hasQuorum(_ measured: Measurements) -> Bool? {
        if measured.hasConfirmedQuorum { return true }
        let voters = measured.members.filter { !$0.isLearner }
        let absent = voters.count { member in
            member.lacksLeader || member.wait.map { $0.activity != .starting } == true
        }
        let isKnown = measured.hasAllMembers && !voters.isEmpty
        return isKnown && 2 * absent >= voters.count ? false : nil
    }

    /// Returns two texts for a finding: what the missing voters mean for writes, and how many
    /// voters respond.
    static func quorum(_ measured: Measurements) -> (consequence: String, count: String) {
        let voters = measured.members.filter { !$0.isLearner }
        let responding = voters.count { $0.status != nil }
        let count =
            "\(responding) of \(voters.count) voters respond"
            + (2 * responding <= voters.count && measured.hasConfirmedQuorum
                ? " here, but a linearizable read succeeds" : "")
        guard let hasQuorum = hasQuorum(measured) else {
            let cutOff = voters.filter(\.lacksLeader)
            return (
                cutOff.isEmpty
                    ? "the quorum is not confirmed" : "there is no quorum on \(names(cutOff))",
                count
            )
        }
        guard hasQuorum else { return ("the cluster has no quorum, so writes fail", count) }
        let present = voters.count {
            $0.status == nil ? $0.peerView == .connected : !$0.lacksLeader
        }
        // Only the leader knows which members still count for the quorum.
        let hasLeadersView = voters.contains { $0.status?.leader == $0.id && $0.metrics != nil }
        let spare = present - (voters.count / 2 + 1)
        let consequence =
            switch spare {
            case ..<0: "the cluster still has a quorum"
            case 0 where !measured.alarms.isEmpty: "the next failure ends the quorum"
            case 0: "the next failure \(hasLeadersView ? "stops" : "may stop") all writes"
            default: "the cluster tolerates \(counted(spare, "more failure"))"
            }
        return (consequence, count)
    }

    /// Reports members that neither this command nor the other members can reach.
    static let membersDown: Rule = { measured in
        let (consequence, count) = quorum(measured)
        return measured.members.filter { $0.isSilent && $0.peerView == .disconnected }.map {
            member in
            Finding(
                .problem, "member-down",
                "\(member.title) does not respond"
                    + (member.isLearner ? "" : ": \(consequence)"),
                evidence: "\(member.failure); \(count)",
                step: member.isReplaced
                    ? "check whether it has started without its data volume; see "
                        + "troubleshooting.md#cluster-id-mismatch" : nil,
                next: .status(member: member.title))
        }
    }

    /// Reports members that this command cannot reach, but that may be fine. For example, they
    /// advertise names that only other containers can resolve.
    static let unexaminedMembers: Rule = { measured in
        let members = measured.members.filter { $0.isSilent && $0.peerView != .disconnected }
        if members.isEmpty { return [] }
        let areConnected = members.allSatisfy { $0.peerView == .connected }
        return [
            Finding(
                areConnected ? .note : .unknown, "not-measured",
                "\(names(members)) could not be examined from this host",
                evidence: members.map { "\($0.title): \($0.failure); " }.joined()
                    + (areConnected
                        ? "the peer connections work (etcd_network_active_peers)"
                        : "the state of the peer connections is unknown"),
                step: "give a URL of each member that works from here. If clients use the "
                    + "advertised URLs, check --advertise-client-urls and the firewall",
                next: .again("--endpoints URLS-OF-ALL-MEMBERS"))
        ]
    }

    static let leaderMissing: Rule = { measured in
        let affected = measured.members.filter(\.lacksLeader)
        guard let first = affected.first else { return [] }
        var evidence = "Status reports leader 0, term \(first.status?.raftTerm ?? 0)"
        if first.isSeenWithoutLogin {
            evidence = "etcd_server_has_leader is 0, and authentication needs a leader"
        }
        if case .failed = first.read { evidence += "; a linearizable read fails" }
        if let peers = first.metrics?.latest.activePeers {
            evidence += "; \(first.title) is connected to \(peers.count) of its peers"
        }
        let step: String? =
            switch hasQuorum(measured) {
            case true?:
                "the other members have a quorum; check the network and the peer certificates"
            // If a member waits at startup, its own finding has a more specific step.
            case _ where !waits(measured).isEmpty: nil
            case false? where measured.responding.count == measured.members.count:
                "all members run, so check DNS, the firewall and the certificates of their peer "
                    + "URLs; the log has the error"
            case false?: Situation.noMajority.step
            case nil:
                "run diagnose on the other machines, whose members may still have a quorum. If "
                    + "they have none, \(Situation.noMajority.step)"
            }
        let (verb, pronoun) = affected.count == 1 ? ("has", "it") : ("have", "them")
        return [
            Finding(
                .problem, "no-leader",
                "\(names(affected)) \(verb) no leader: writes fail"
                    + (hasQuorum(measured) == false ? "" : " through \(pronoun)"),
                evidence: evidence, step: step, next: .log(member: first.title))
        ]
    }

    /// Reports members whose `/health` fails, unless a missing leader, an alarm or a full disk
    /// explains that.
    static let unhealthy: Rule = { measured in
        measured.responding.filter {
            !$0.healthError.isEmpty && !$0.lacksLeader && measured.alarms.isEmpty && !$0.hasFullDisk
        }.map { member in
            Finding(
                .problem, "unhealthy", "\(member.title) reports itself unhealthy",
                evidence: "/health: \(member.healthError)",
                next: .log(member: member.title))
        }
    }

    /// Reports members that fail a linearizable read, although they claim a leader and health.
    static let failedReads: Rule = { measured in
        measured.members.compactMap { member in
            guard case .failed(let error) = member.read, !member.lacksLeader,
                member.healthError.isEmpty
            else { return nil }
            return Finding(
                .problem, "read-failed", "a linearizable read through \(member.title) has failed",
                evidence: error, next: .log(member: member.title))
        }
    }

    /// Reports members that serve reads, but cannot commit an entry, as when disks hang.
    static let failedCommits: Rule = { measured in
        measured.members.compactMap { member in
            guard case .failed(let error) = member.proposal, member.read == .succeeded,
                member.healthError.isEmpty, !member.hasFullDisk
            else { return nil }
            return Finding(
                .problem, "write-failed", "writes through \(member.title) fail or time out",
                evidence: "the call Alarm, which passes through the Raft log: \(error)",
                next: .log(member: member.title))
        }
    }

    /// Reports members that serve other machines, but advertise only local addresses.
    static let localAdvertisements: Rule = { measured in
        func isLocal(_ address: String) -> Bool {
            let url = try? ConfigURL(address.contains("://") ? address : "http://\(address)")
            return url.map { $0.scheme.isUnix || $0.hostIsLoopback || $0.hostIsWildcard } ?? true
        }
        let members = measured.responding.filter {
            !$0.endpoint.isEmpty && !isLocal($0.endpoint) && $0.clientURLs.allSatisfy(isLocal)
        }
        guard let first = members.first else { return [] }
        return [
            Finding(
                .warning, "advertised-url",
                "remote clients that use the member list cannot reach \(names(members))",
                evidence: "\(first.title) responds at \(first.endpoint), but advertises "
                    + first.clientURLs.joined(separator: ","),
                step: "set --advertise-client-urls to an address that other machines can use",
                next: .client("member list"))
        ]
    }

    /// Reports that no voter could be asked for a read, unless another finding says why.
    static let unconfirmedQuorum: Rule = { measured in
        guard !measured.members.isEmpty, !measured.gaps.contains(where: \.isEssential),
            measured.members.allSatisfy({ $0.read == .notTried && !$0.lacksLeader })
        else { return [] }
        return [
            Finding(
                .unknown, "not-measured", "the quorum could not be examined",
                evidence: "no voter has accepted the request for a linearizable read",
                next: .client("endpoint health --cluster"))
        ]
    }

    /// Reports members that run with `--force-new-cluster`, which acts again at every startup.
    static let forcedCluster: Rule = { measured in
        measured.members.compactMap { member in
            let name = "etcd_swift_force_new_cluster"
            let metric = member.metrics?.latest[name]
            guard metric.map({ $0 == 1 }) ?? member.hasForceFlag else { return nil }
            let isAlone = measured.hasAllMembers && measured.members.count == 1
            return Finding(
                isAlone ? .warning : .problem, "force-new-cluster",
                "\(member.title) was started with --force-new-cluster: every restart with it "
                    + "removes all other members",
                evidence: metric == nil ? "the flag is in its command line" : "\(name) is 1",
                step: "remove the flag or ETCD_FORCE_NEW_CLUSTER from its configuration, and only "
                    + "then restart the member, which ends this finding",
                next: .log(matching: "force-new-cluster", member: member.title))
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
            return (member, Int(changes), Int((uptime / 60).rounded(.up)))
        }
        guard let (member, changes, minutes) = found.max(by: { $0.1 < $1.1 }) else { return [] }
        return [
            Finding(
                .warning, "leader-changes", "leader elections are frequent",
                evidence: "\(member.title) saw \(changes) changes in \(counted(minutes, "minute")) "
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
        measured.members.filter {
            !$0.hasStarted && $0.wait == nil && measured.lag(of: $0) == nil
        }.map { member in
            Finding(
                member.isLearner ? .warning : .problem, "member-not-started",
                "a member was added, but has never started"
                    + (member.isLearner ? "" : ": it counts for the quorum"),
                evidence: "member \(member.title) at \(member.peerURLs.joined(separator: ",")) "
                    + "has no name",
                step: "start this member, or read its log. If it was added by mistake, see "
                    + "members.md#remove-a-member",
                next: .client("member list"))
        }
    }

    /// Reports learners that have run for ten minutes. A member that joins is normally promoted
    /// before that.
    static let learners: Rule = { measured in
        measured.responding.filter {
            $0.isLearner && $0.metrics?.uptime(now: measured.now) ?? 0 >= 600
                && measured.lag(of: $0) == nil
        }.map { member in
            Finding(
                .note, "learner", "\(member.title) is a learner, and does not vote",
                evidence: "it has been a learner for at least ten minutes",
                next: .client("member promote \(String(member.id, radix: 16))"))
        }
    }

    static func names(_ members: [Measurements.Member]) -> String {
        members.map(\.title).joined(separator: ", ")
    }
}

extension Measurements.Member {
    /// Whether the member has run before, does not respond, and is not known to wait at startup.
    fileprivate var isSilent: Bool { hasStarted && status == nil && wait == nil }

    /// Whether the member responds, but knows no leader and has served no read.
    fileprivate var lacksLeader: Bool { status?.leader == 0 && read != .succeeded }
}

//  The rule about members that are running, but wait at startup and serve no clients yet.

import EtcdDataDirectory
import EtcdTLS

extension Diagnosis {
    /// Reports the members that wait, sorted by the order of the cases of `Situation`. The operator
    /// should resolve the first finding first.
    static let waits: Rule = { measured in
        let consequence = quorum(measured).consequence
        // The rule `catchingUp` reports a member that only waits for entries, with better evidence.
        let members = measured.members.filter {
            $0.wait?.situation != nil || measured.lag(of: $0) == nil
        }.compactMap { member in
            // A member in the state `starting` may already vote, so it does not endanger the
            // quorum.
            let isMissed = !member.isLearner && member.wait?.activity != .starting
            return member.wait.map { (member.title, $0, isMissed ? ": \(consequence)" : "") }
        }
        let all = members + measured.waiting.map { ($0.title, $0.wait, "") }
        let rows: [Situation?] = Situation.allCases + [nil]
        return rows.flatMap { row in all.filter { $0.1.situation == row } }.map {
            title, wait, effect in
            let situation = wait.situation.map { "situation \($0.rawValue)" }
            let facts = [situation ?? "no situation is reported", wait.reason]
            return Finding(
                .problem, "member-waits", "\(title) \(wait.activity.summary)\(effect)",
                evidence: facts.filter { !$0.isEmpty }.joined(separator: ": "),
                step: wait.step(hasQuorum: measured.hasConfirmedQuorum),
                next: .log(member: title))
        }
    }
}

extension MemberWait {
    /// Returns what the operator should do. A member reports `no-majority` for several causes, and
    /// the usual step fits only if its peers are stopped.
    ///
    /// - Parameter hasQuorum: whether the other members have served a linearizable read.
    fileprivate func step(hasQuorum: Bool) -> String? {
        if situation == nil, activity != .stopping {
            return "the member may only need more time, so run diagnose again in half a minute"
        }
        guard situation == .noMajority else { return situation?.step }
        if TLSFailure.Cause(of: reason) != nil {
            return "check the issuer, names and dates of the certificates of this member and "
                + "its peers; see tls.md#if-a-certificate-is-rejected"
        }
        if activity == .joining {
            return "the cluster may have a quorum; see troubleshooting.md#a-member-cannot-join"
        }
        if cause == .otherCluster {
            return "find out which side has your keys; see troubleshooting.md#cluster-id-mismatch"
        }
        if hasQuorum {
            return "the other members have a quorum; check the peer URLs of this member, and its "
                + "network"
        }
        if cause == .partlyEmpty {
            return "some members have data, and others are empty. After a restore, restore the "
                + "same backup on the empty ones; otherwise, mount their volumes; see "
                + "troubleshooting.md#no-majority"
        }
        return situation?.step
    }
}

extension MemberWait.Activity {
    fileprivate var summary: String {
        switch self {
        case .forming: "waits to bootstrap the cluster"
        case .joining: "waits to join the cluster"
        case .repairing: "waits to be repaired"
        case .starting: "has started, but serves no clients yet"
        case .stopping: "is stopping"
        }
    }
}

extension Situation {
    /// What the operator should do first, and the section of the manual that has the alternatives.
    var step: String {
        switch self {
        case .locked:
            "find out which other process uses the data directory; see troubleshooting.md#locked"
        case .noLogin:
            "give the member credentials with ETCD_JOIN_USER (--join-user) and "
                + "ETCD_JOIN_PASSWORD_FILE; see troubleshooting.md#no-login"
        case .wrongSettings:
            "correct the setting that the member's log names; see troubleshooting.md#wrong-settings"
        case .emptied:
            "mount the member's data volume; if its data is lost, see troubleshooting.md#emptied"
        case .missingFiles:
            "mount the member's data and WAL volumes; if files are lost, see "
                + "troubleshooting.md#missing-files"
        case .copy:
            "give the copy its own name, its own peer URLs and an empty data "
                + "directory; first see troubleshooting.md#copy"
        case .moved:
            "start the member with its old name; if it has moved, see troubleshooting.md#moved"
        case .removed:
            "to add the member again, stop it and run `etcd-swift recover --from "
                + "peers` on its data directory; first see troubleshooting.md#removed"
        case .otherData:
            "check that every member runs on the right data directory; to choose which "
                + "data to keep, see troubleshooting.md#other-data"
        case .lostData:
            "mount the members' data volumes, or restore a backup; if the cluster is meant to be "
                + "empty, run `etcd-swift snapshot dismiss`; see troubleshooting.md#lost-data"
        case .peersDiffer:
            "find out which peer has the right data; see troubleshooting.md#peers-differ"
        case .behind:
            "mount the member's data volume; if its data is lost or old, see "
                + "troubleshooting.md#behind"
        case .lostQuorum:
            "start the other members; if they are lost, see troubleshooting.md#lost-quorum"
        case .corrupted:
            "stop the member, and run `etcd-swift check` on its data directory; see "
                + "troubleshooting.md#damaged"
        case .noMajority:
            "start the other members, and check that they can reach each other; if they are "
                + "lost, see troubleshooting.md#no-majority"
        }
    }
}

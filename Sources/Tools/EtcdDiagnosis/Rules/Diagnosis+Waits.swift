//  The rule about processes that run, but serve no clients yet.

import EtcdDataDirectory

extension Diagnosis {
    /// Reports them in the order of the table in start.md, whose first row is the one to follow.
    static let waits: Rule = { measured in
        let consequence = quorum(measured).consequence
        let members = measured.members.compactMap { member in
            // One that starts may already vote.
            let isMissed = !member.isLearner && member.wait?.activity != .starting
            return member.wait.map { (member.title, $0, isMissed ? ": \(consequence)" : "") }
        }
        let all = members + measured.waiting.map { ($0.title, $0.wait, "") }
        let rows: [Situation?] = Situation.allCases + [nil]
        return rows.flatMap { row in all.filter { $0.1.situation == row } }.map {
            title, wait, effect in
            let situation = wait.situation.map { "situation \($0.rawValue) in start.md" }
            let known = [situation ?? "it names no obstacle", wait.reason].filter { !$0.isEmpty }
            return Finding(
                .problem, "member-waits", "\(title) \(wait.activity.summary)\(effect)",
                evidence: known.joined(separator: ": "), step: wait.step,
                next: .log(member: title))
        }
    }
}

extension MemberWait {
    /// Members that reject each other's certificates seem to be down, although they run.
    fileprivate var step: String? {
        guard situation == .noMajority, reason.contains("tls: ") || reason.contains("x509: ") else {
            return situation?.step
        }
        return "check the issuer, names and dates of its certificates, and of those of the members "
            + "that it names (tls.md#if-a-certificate-is-rejected)"
    }
}

extension MemberWait.Activity {
    fileprivate var summary: String {
        switch self {
        case .forming: "waits to form a cluster"
        case .joining: "waits to join the cluster"
        case .repairing: "waits to be repaired"
        case .starting: "has started, but serves no clients yet"
        case .stopping: "is stopping"
        }
    }
}

extension Situation {
    /// What the operator does, as in start.md.
    var step: String {
        switch self {
        case .noLogin:
            "set ETCD_JOIN_USER and ETCD_JOIN_PASSWORD_FILE, or --join-user (repair.md#logins)"
        case .wrongSettings:
            "do what its log says; usually set --initial-cluster-state auto, and list all present "
                + "members in --initial-cluster"
        case .emptied:
            "mount its volume; if the data is lost, set --initial-cluster-state auto"
        case .missingFiles:
            "mount its volumes; if the rest is lost, give it an empty directory, and set "
                + "--initial-cluster-state auto"
        case .copy:
            "give it an empty directory, a name and peer URLs of its own, and "
                + "--initial-cluster-state auto"
        case .moved:
            "start it with its old name, or update the member (members.md#move-a-member)"
        case .removed: "to bring it back, stop it and run `etcd-swift recover --from peers` on it"
        case .otherData:
            "put the right directories back, restore the same backup on all members, or choose a "
                + "side (repair.md#another-history)"
        case .peersDiffer: "choose the right peer, and recover from it (restore.md#lost-quorum)"
        case .behind:
            "mount its volume; if its data is lost or old, run `etcdctl move-leader`, or restart "
                + "the leader (repair.md#a-member-that-is-behind)"
        case .lostQuorum:
            "start the other members; if they are lost, recover from the member with the newest "
                + "log (restore.md#lost-quorum)"
        case .corrupted: "stop it, run `etcd-swift check` on it, and follow the last line"
        case .noMajority:
            "start the other members, and check that they reach each other; only if they are lost, "
                + "recover from the member whose data you want (restore.md#lost-quorum)"
        }
    }
}

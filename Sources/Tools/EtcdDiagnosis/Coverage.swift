//  What `diagnose` has checked, and what it has not.

import EtcdMVCC
import EtcdProto
import RuntimeCore

/// The evidence behind the verdict about a running cluster. The lists are empty for a data
/// directory, and if no member has responded.
struct Coverage {
    /// One sentence for each check that was made and has passed.
    private(set) var checked: [String] = []
    private(set) var unchecked: [String] = []
    /// Whether the checks suffice for the word "healthy": every member has shown its health and its
    /// metrics, every voter has served a read and a commit, and the alarms and keys were examined.
    private(set) var isComplete = true
    /// Whether the keys of every member were compared with those of all others.
    let hasComparedKeys: Bool
    /// In hexadecimal, as in the log.
    let clusterID: String?
    private let measured: Measurements

    init(_ measured: Measurements) {
        self.measured = measured
        let members = measured.members
        clusterID = members.compactMap(\.status?.header?.clusterID).first { $0 != 0 }
            .map { String($0, radix: 16) }
        hasComparedKeys = Diagnosis.comparisons(measured).contains {
            $0.group.count == members.count
        }
        if members.isEmpty { return }
        noteMembers()
        noteKeys()
        noteMachines()
    }

    /// Which cluster this is, so that the operator notices an empty or a wrong one.
    var identity: String? {
        guard let clusterID else { return nil }
        let revision = measured.members.compactMap(\.status?.header?.revision).max() ?? 0
        let keys = measured.keyCount.map { "\(counted($0, "v3 key")) " } ?? ""
        return "ID \(clusterID), \(keys)at revision \(revision)"
            + (measured.v2KeysText.map { ", \($0)" } ?? "")
    }

    /// One sentence for each memory limit that members report, such as `a, b: 537 MB (memory.max)`.
    var memoryLimits: [String] {
        func limit(of member: Measurements.Member) -> String? {
            member.metrics?.latest.memoryLimit.map {
                let source = $0.source == "machine" ? "the whole machine" : $0.source
                return "\(SizeText.text($0.bytes)) (\(source))"
            }
        }
        return Set(measured.members.compactMap(limit)).compactMap { text in
            names { limit(of: $0) == text }.map { "\($0): \(text)" }
        }.sorted()
    }

    /// Records a missing check without which the cluster is not called healthy.
    private mutating func miss(_ subject: String) {
        isComplete = false
        unchecked.append(subject)
    }

    /// Returns the names of the members that meet a condition, or `nil` if there are none.
    private func names(where condition: (Measurements.Member) -> Bool) -> String? {
        let members = measured.members.filter(condition).sorted { $0.title < $1.title }
        return members.isEmpty ? nil : Diagnosis.names(members)
    }

    private mutating func noteMembers() {
        if let names = names(where: { $0.read == .succeeded }) {
            checked.append("a linearizable read succeeds through \(names)")
        }
        if let names = names(where: { $0.proposal == .succeeded }) {
            checked.append("a Raft entry is committed and applied through \(names)")
        }
        for endpoint in measured.endpoints where endpoint.isUnreliable {
            miss("why some connections to \(endpoint.address) fail")
        }
        for host in measured.ambiguousHosts { miss("the other addresses of \(host)") }
        if let names = names(where: { $0.status == nil && $0.peerView == .connected }) {
            checked.append("peers are connected to \(names)")
        }
        if !measured.hasAllMembers { miss("the list of members") }
        if let names = names(where: { !$0.isLearner && $0.read == .notTried }) {
            miss("reads through \(names)")
        }
        if let names = names(where: { $0.read == .succeeded && $0.proposal == .notTried }) {
            miss("writes through \(names)")
        }
        if let names = names(where: { $0.metrics == nil || !$0.hasHealthPage }) {
            miss("the health and the metrics of \(names)")
        }
        if !measured.knowsAlarms {
            miss("the alarms")
        } else if measured.alarms.isEmpty {
            checked.append("no alarm is active")
        }
    }

    private mutating func noteKeys() {
        if measured.keyCount == nil { miss("the number of keys") }
        guard measured.members.count > 1 else { return }
        let groups = Diagnosis.comparisons(measured)
        guard groups.count == 1, groups[0].group.count > 1 else {
            let size = SizeText.text(Int(measured.uncomparedBytes))
            let hint = measured.uncomparedBytes > 0 ? " (--compare reads \(size) on each)" : ""
            return miss("whether all members have the same keys" + hint)
        }
        if case .equal = groups[0].result, Diagnosis.contents(measured).isEmpty,
            let names = names(where: { $0.hash != nil })
        {
            checked.append("\(hasComparedKeys ? "all members" : names) have the same v3 keys")
        }
        if let names = names(where: { $0.hash == nil }) { miss("the keys of \(names)") }
        unchecked.append("whether all members have the same v2 keys and leases")
    }

    private mutating func noteMachines() {
        let free = measured.members.compactMap { $0.metrics?.latest.availableBytes.values.min() }
        if let least = free.min(), Diagnosis.diskSpace(measured).isEmpty {
            checked.append("the fullest disk that was measured has \(SizeText.text(least)) free")
        }
        if let names = names(where: { $0.metrics?.latest.availableBytes.isEmpty == true }) {
            unchecked.append(
                "free disk space, settings and rejected peers, which are not reported by \(names)")
        }
        if measured.members.contains(where: { $0.backup("recipients_hash") != 0 }) {
            unchecked.append("whether you have the secret key of the encrypted backups")
        }
    }
}

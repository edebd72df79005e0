//  Rules about the memory that the stored data of a member takes (space.md, "The memory is full").

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Diagnosis {
    /// Reports a member whose stored data is near or beyond its share of the memory, while it has
    /// raised no alarm.
    static let fullMemory: Rule = { measured in
        measured.members.compactMap { member in
            guard let memory = StoredMemoryReading(member), memory.share >= 0.8,
                !lacksMemory(member.id, measured)
            else { return nil }
            if memory.share > 1 {
                return Finding(
                    .problem, "memory-full",
                    "\(member.title) may run out of memory, because the stored data has filled it",
                    evidence: memory.text + "; this stops no writes while a quorum has room",
                    step: memory.step, next: memory.next(measured))
            }
            return Finding(
                memory.share >= 0.95 ? .problem : .warning, "memory-low",
                "the stored data has almost filled the memory of \(member.title)",
                evidence: memory.text, step: memory.step, next: memory.next(measured))
        }
    }

    /// Returns whether a member has raised the NOSPACE alarm for its memory. Every member that runs
    /// etcd-swift knows that, so the member itself need not respond.
    static func lacksMemory(_ id: UInt64, _ measured: Measurements) -> Bool {
        measured.alarms.contains { $0.alarm == .nospace && $0.memberID == id }
            && measured.members.contains {
                $0.metrics?.latest.membersWithoutMemory.contains(id) == true
            }
    }

    static func memoryAlarm(of id: UInt64, _ measured: Measurements) -> Finding {
        let memory = measured.members.first { $0.id == id }.flatMap(StoredMemoryReading.init)
        let down = measured.members.first { !$0.isLearner && $0.status == nil && $0.id != id }?
            .title
        let step = memory?.step ?? "start that member, or remove it; see space.md"
        return Finding(
            .problem, "no-memory",
            "writes fail: the stored data has filled the memory of \(measured.title(of: id))",
            evidence: "alarm NOSPACE, which ends when a quorum is up and below 90 %"
                + (memory.map { "; \($0.text)" } ?? ""),
            step: (down.map { "start \($0) first; if the alarm stays, " } ?? "") + step,
            next: down.map { .status(member: $0) } ?? memory?.next(measured)
                ?? .client("member list"))
    }
}

/// The memory of one member's stored data, according to its metrics.
private struct StoredMemoryReading {
    /// The kinds of data with their bytes, the largest first.
    private let parts: [(kind: String, bytes: Int)]
    private let limit: Int

    init?(_ member: Measurements.Member) {
        guard let metrics = member.metrics?.latest, !metrics.storedMemory.isEmpty,
            let limit = metrics["etcd_swift_stored_memory_limit_bytes"], limit >= 1, limit < 0x1p62
        else { return nil }
        parts = metrics.storedMemory.map { ($0.key, $0.value) }.sorted {
            ($0.1, $0.0) > ($1.1, $1.0)
        }
        self.limit = Int(limit)
    }

    var share: Double { parts.reduce(0) { $0 + Double($1.bytes) } / Double(limit) }

    var text: String {
        let large = parts.filter { $0.bytes > limit / 100 }.map {
            "\($0.kind == "v2_keys" ? "v2 keys" : $0.kind) \(SizeText.text($0.bytes))"
        }
        return "it takes \(Int(min(share, 1_000) * 100)) % of its share of \(SizeText.text(limit))"
            + (large.isEmpty ? "" : " (\(large.joined(separator: ", ")))")
    }

    var step: String {
        let cure =
            switch parts[0].kind {
            case "leases": "revoke leases"
            case "users": "delete users or roles"
            case "v2_keys": "delete v2 keys"
            default: "delete keys, save a snapshot, and compact the history"
            }
        return "restart the member with more memory, or \(cure); see space.md"
    }

    func next(_ measured: Measurements) -> Finding.Command {
        switch parts[0].kind {
        case "leases": .client("lease list")
        case "users": .client("user list")
        case "v2_keys": .shell("ETCDCTL_API=2 etcdctl ls /")
        default:
            .client(
                "get --prefix \(measured.prefixes.first?.prefix.shellText ?? "''") --keys-only "
                    + "--limit 20")
        }
    }
}

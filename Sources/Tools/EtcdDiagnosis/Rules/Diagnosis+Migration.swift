//  Rules about clusters in which some members still run etcd (ApplyHistory.md).

import EtcdProto
import EtcdStateMachine
import RuntimeCore

extension Diagnosis {
    /// Reports members of etcd that permit requests which etcd-swift denies.
    static let olderPermissionChecks: Rule = { measured in
        guard
            measured.members.contains(where: { $0.metrics?.value("etcd_swift_auth_enabled") == 1 })
        else { return [] }
        let older = measured.members.filter { member in
            member.runsEtcd
                && SemanticVersion(member.release).map(DisputedRule.transactionPermission.concerns)
                    == true
        }
        if older.isEmpty { return [] }
        return [
            Finding(
                .warning, "older-permission-checks",
                "members can diverge: etcd permits some requests that etcd-swift denies",
                evidence: "authentication is enabled, and "
                    + older.map { "\($0.title) runs etcd \($0.release)" }.joined(separator: ", "),
                step: "finish the migration soon, and until then send clients only to members of "
                    + "etcd-swift; see migration.md#older-patch-releases",
                next: .client("endpoint status --cluster"))
        ]
    }

    /// Reports members of etcd that could not be compared after a disputed entry.
    static let unverifiedEntries: Rule = { measured in
        measured.members.compactMap { reporter in
            let entries = (reporter.metrics?.latest.unverifiedEntries ?? []).filter { entry in
                !measured.hasAllMembers || measured.members.contains { $0.id == entry.member }
            }
            if entries.isEmpty { return nil }
            return Finding(
                .problem, "unverified-entry",
                "members may have diverged from \(reporter.title), which cannot compare them",
                evidence: entries.map { "\(measured.title(of: $0.member)) after \($0.entry)" }
                    .joined(separator: "; "),
                step: "see migration.md#an-entry-cannot-be-verified",
                next: .client("endpoint hashkv --cluster"))
        }
    }
}

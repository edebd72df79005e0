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

    /// Reports the calls of the last day that were rejected, although older releases of etcd may
    /// permit them.
    static let lockedOutClients: Rule = { measured in
        measured.members.flatMap { member in
            (member.metrics?.latest.lockouts ?? []).compactMap { lockout -> Finding? in
                guard let (client, time) = lockout.last else { return nil }
                let age = max(0, measured.now + Int(member.clockLead?.lowerBound ?? 0) - time)
                // A client may have replaced its token at another member, and then stops failing.
                guard age < (lockout.reason == "invalid_token" ? 60 : 86_400) else { return nil }
                let (lack, cure) = lockout.advice
                return Finding(
                    .warning, "clients-locked-out",
                    "\(member.title) has rejected calls of \(lockout.method) \(lack), which older "
                        + "releases of etcd permit",
                    evidence: "\(counted(lockout.count, "call")), the last from \(client) "
                        + (age < 120 ? "\(age) s" : counted(age / 60, "minute"))
                        + " ago (etcd_swift_locked_out_calls_total)",
                    step: cure
                        + (measured.members.contains(where: \.runsEtcd)
                            ? "; until then, send it to a member that still runs etcd" : "")
                        + ". See migration.md#before-you-begin",
                    next: .log(matching: "'older releases of etcd'", member: member.title))
            }
        }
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

extension MetricsReading.Lockout {
    /// What the calls have lacked, and what the operator can do about it.
    fileprivate var advice: (lack: String, cure: String) {
        if reason == "no_user" {
            return (
                "without credentials",
                "give the client a user\(method == "Compact" ? " with the role root" : ""). If it "
                    + "has one, but sends no token with this call, update the client, or let a "
                    + "client certificate name its user"
            )
        }
        if reason == "invalid_token" {
            return (
                "with an invalid token",
                "let the client authenticate again after this error, or restart it"
            )
        }
        let missing =
            switch method {
            case "Alarm", "Compact": "the role root"
            case "LeaseKeepAlive": "write permission for the keys of its leases"
            case "Txn": "the permissions for all keys of its transactions, and of their leases"
            default: "read permission for the keys of the leases"
            }
        return ("without a permission", "grant the client's user \(missing)")
    }
}

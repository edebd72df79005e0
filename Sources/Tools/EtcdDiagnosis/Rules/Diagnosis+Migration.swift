//  Rules about clusters in which some members still run etcd (ApplyHistory.md).

import EtcdConfig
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
    /// permit them. Any stranger can cause such a call, so the step advises no grant.
    static let lockedOutClients: Rule = { measured in
        // Only a cluster that comes from an older release has clients that relied on it.
        let newest = ProgramVersion.etcd.line.majorMinor
        let isMigrated = measured.members.contains { member in
            member.runsEtcd || member.metrics?.latest.clusterVersion.map { $0 != newest } == true
        }
        return measured.members.flatMap { member in
            (member.metrics?.latest.lockouts ?? []).compactMap { lockout -> Finding? in
                guard let time = lockout.last?.time else { return nil }
                let age = max(0, measured.now + Int(member.clockLead?.lowerBound ?? 0) - time)
                // A client may have replaced its token at another member, and then stops failing.
                guard age < (lockout.reason == "invalid_token" ? 60 : 86_400) else { return nil }
                let client = (member.lockouts + [lockout]).first(where: lockout.isLike)?.last?
                    .client
                let (lack, cure) = lockout.advice
                return Finding(
                    isMigrated ? .warning : .note, "clients-locked-out",
                    "\(member.title) has rejected calls of \(lockout.method) \(lack), which older "
                        + "releases of etcd permit",
                    evidence: "\(counted(lockout.count, "call")), the last "
                        + (client?.isEmpty == false ? "from \(client ?? "") " : "")
                        + (age < 120 ? "\(age) s" : counted(age / 60, "minute"))
                        + " ago (etcd_swift_locked_out_calls_total)",
                    step: "\(cure); see migration.md#before-you-begin",
                    next: .log(matching: "'older releases of etcd'", member: member.title))
            }
        }
    }

    /// Reports members whose v2 keys every client can use, although v3 authentication is enabled.
    static let openV2Keys: Rule = { measured in
        let open = measured.members.filter {
            $0.hasOpenV2Keys || $0.metrics?.value("etcd_swift_v2_keys_open") == 1
        }
        if open.isEmpty { return [] }
        return [
            Finding(
                .problem, "v2-keys-open",
                "every client can use the v2 keys, although v3 authentication is enabled",
                evidence: "\(open.map(\.title).joined(separator: ", ")): --enable-v2 is set, and "
                    + "the v2 API needs no credentials",
                step: "give the v2 clients a user, and then delete the setting --enable-v2 "
                    + "(ETCD_ENABLE_V2) on each member of etcd-swift, which still serves the v2 "
                    + "API without it. Migrate a member of etcd first; see "
                    + "users.md#with---enable-v2",
                next: .client("user list"))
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

extension MetricsReading.Lockout {
    fileprivate func isLike(_ other: Self) -> Bool {
        method == other.method && reason == other.reason
    }

    /// What the calls have lacked, and what the operator can do about it.
    fileprivate var advice: (lack: String, cure: String) {
        if reason == "invalid_token" {
            return (
                "with an invalid token",
                "let the client authenticate again after this error, or restart it"
            )
        }
        return (
            reason == "no_user" ? "without credentials" : "without a permission",
            "find out from the log whose client it is. The rejection is correct, unless it is one "
                + "of yours that made this call before a migration"
                + (method == "Compact" ? ". Members can compact by themselves" : "")
        )
    }
}

//  Rules about members that differ in their settings or in their revocation lists.

import EtcdConfig

extension Diagnosis {
    /// Reports members that differ in backups, quota, compaction or protection. Any member may
    /// become the leader, so the weakest setting applies sooner or later.
    static let differentSettings: Rule = { measured in
        let members = measured.members.sorted { $0.title < $1.title }
        let settings = Set(members.flatMap { $0.metrics?.latest.settings.keys.map(\.self) ?? [] })
        let differences = settings.sorted().compactMap { name -> String? in
            let known = members.filter { $0.metrics?.latest.settings[name] != nil }
            let groups = Dictionary(grouping: known) { $0.metrics?.latest.settings[name] ?? "" }
            guard groups.count > 1 else { return nil }
            let values = groups.sorted { $0.key < $1.key }.map { "\($0) on \(names($1))" }
            return "\(Setting.variable(for: name)): \(values.joined(separator: ", but "))"
        }
        guard let first = members.first, !differences.isEmpty else { return [] }
        return [
            Finding(
                .warning, "settings-differ", "the members have different settings",
                evidence: differences.joined(separator: "; "),
                step: "give all members the same values, and restart them one at a time; with "
                    + "setup, see cluster.md#change-the-settings",
                next: .memberProgram("config print", member: first.title))
        ]
    }

    static let disabledAuth: Rule = { measured in
        let members = measured.responding.filter {
            $0.metrics?.latest["etcd_swift_auth_missing"] == 1
        }
        if members.isEmpty { return [] }
        return [
            Finding(
                .problem, "auth-disabled", "authentication is disabled, so every client is root",
                evidence:
                    "ETCD_REQUIRE_AUTH is set on \(names(members)), but applies only at a startup",
                next: .client("auth enable"))
        ]
    }

    static let impliedAuth: Rule = { measured in
        let members = measured.members.filter {
            $0.metrics?.latest.settings["require-auth"] == ServerConfig.impliedValue
        }
        guard let first = members.first else { return [] }
        return [
            Finding(
                .warning, "require-auth-missing",
                "ETCD_REQUIRE_AUTH is not set on \(names(members))",
                evidence: "it applies only because a certificate or a user is from setup",
                step: "run setup settings, install the new files, and restart the members one at a "
                    + "time; see cluster.md#change-the-settings",
                next: .memberProgram("config print", member: first.title))
        ]
    }

    /// Reports members that accept a certificate which another member has revoked.
    static let differentRevocations: Rule = { measured in
        let lists = measured.members.compactMap { member in
            member.metrics?.latest.revocations.map { (member: member, serials: $0) }
        }
        let all = lists.reduce(into: Set<MetricsReading.Revocation>()) { $0.formUnion($1.serials) }
        let lacking = lists.filter { $0.serials != all }
        guard let first = lacking.first,
            let serial = all.subtracting(first.serials).map(\.serial).min()
        else { return [] }
        return [
            Finding(
                .warning, "revocations-differ",
                "a revoked certificate still works on \(names(lacking.map(\.member)))",
                evidence: "the revocation lists of \(first.member.title) lack the serial number "
                    + "\(serial), which another member has revoked",
                step:
                    "give all members the same lists; with setup, run setup settings, and install "
                    + "the new files; see tls.md#revoke-a-certificate",
                next: .memberProgram("config print", member: first.member.title))
        ]
    }
}

//  Rules that each read a metric of single members, and the rule about incomparable hashes.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Diagnosis {
    /// Counters that hardly increase in a healthy member, with the tolerated rate per second.
    static let failureCounters: [(String, name: String, summary: String, rate: Double)] = [
        ("etcd_server_read_indexes_failed_total", "failed-reads", "linearizable reads fail", 0),
        ("etcd_server_slow_read_indexes_total", "slow-reads", "linearizable reads are slow", 1),
        ("etcd_server_heartbeat_send_failures_total", "late-heartbeats", "heartbeats are late", 2),
        ("etcd_network_snapshot_send_failures", "failed-snapshots", "snapshots cannot be sent", 0),
        (
            "etcd_network_snapshot_receive_failures", "failed-snapshots",
            "snapshots cannot be received", 0
        ),
        (
            "etcd_swift_client_memory_evictions_total", "client-memory",
            "clients use too much memory", 0
        ),
        ("etcd_swift_audit_records_lost_total", "lost-audit-records", "audit records are lost", 0),
        ("etcd_swift_trace_spans_dropped_total", "dropped-traces", "traces are dropped", 0),
    ]

    static let failures: Rule = { measured in
        measured.members.flatMap { member in
            failureCounters.compactMap { metric, name, summary, rate -> Finding? in
                guard let metrics = member.metrics, metrics.rate(metric) > rate else { return nil }
                return Finding(
                    .warning, name, "on \(member.title), \(summary)",
                    evidence: "\(metrics.increaseText(metric)) (\(metric))",
                    next: .log(member: member.title))
            }
        }
    }

    static let auditLog: Rule = { measured in
        let name = "etcd_swift_audit_log_writable"
        return measured.members.filter { $0.metrics?.latest[name] == 0 }.map { member in
            Finding(
                .problem, "audit-log-failing", "\(member.title) cannot write its audit log",
                evidence: "\(name) is 0",
                next: .log(matching: "audit", member: member.title))
        }
    }

    /// Reports members that keep running on files that were deleted, moved or unmounted.
    static let missingFiles: Rule = { measured in
        let name = "etcd_swift_files_missing"
        return measured.members.filter { $0.metrics?.latest[name] == 1 }.map { member in
            Finding(
                .problem, "files-missing",
                "the database or the WAL directory of \(member.title) is gone",
                evidence: "\(name) is 1",
                step: "save a snapshot now, because the member loses deleted files when it stops",
                next: .client("snapshot save FILE"))
        }
    }

    static let tlsFiles: Rule = { measured in
        let name = "etcd_swift_tls_reload_failing"
        return measured.members.filter { $0.metrics?.latest[name] ?? 0 > 0 }.map { member in
            Finding(
                .problem, "tls-files-invalid",
                "\(member.title) cannot load a certificate, key, CA or revocation list",
                evidence: "\(name) is not 0",
                next: .log(matching: "TLS", member: member.title))
        }
    }

    /// Reports a repair that is pending, or that began within the last day. A successful repair is
    /// reported because it may hide a failing disk.
    static let repairs: Rule = { measured in
        measured.members.compactMap { member -> Finding? in
            guard let metrics = member.metrics?.latest else { return nil }
            if metrics["etcd_swift_repair_pending"] == 1 {
                return Finding(
                    .problem, "repair-pending", "\(member.title) has found corruption in its files",
                    evidence: "etcd_swift_repair_pending is 1",
                    next: .log(matching: "repair", member: member.title))
            }
            if let count = metrics["etcd_swift_kept_databases"], count > 0 {
                return Finding(
                    .problem, "database-replaced",
                    "a snapshot of other data has replaced the database of \(member.title)",
                    evidence: "etcd_swift_kept_databases is above 0",
                    next: .log(matching: "'of other data'", member: member.title))
            }
            guard let time = metrics["etcd_swift_repair_last_timestamp_seconds"], time > 0,
                Double(measured.now) - time < 86_400
            else { return nil }
            let count = Int(metrics["etcd_swift_repairs_total"] ?? 1)
            return Finding(
                .warning, "repaired",
                "\(member.title) has repaired itself; its disk may be failing",
                evidence: "repair number \(count) began less than a day ago",
                next: .host("journalctl -k -p warning | tail", member: member.title))
        }
    }

    static let repairLogins: Rule = { measured in
        let name = "etcd_swift_repair_login_missing"
        let members = measured.members.filter { $0.metrics?.latest[name] == 1 }
        guard !members.isEmpty else { return [] }
        return [
            Finding(
                .note, "repair-login-missing",
                "a future repair may need credentials, which are missing on "
                    + members.map(\.title).joined(separator: ", "),
                evidence:
                    "\(name) is 1: authentication is enabled, and the member has neither "
                    + "--join-user nor the current password of root, or the certificate does not "
                    + "permit client authentication",
                step: "give these members the credentials of a user with the role root; see "
                    + "troubleshooting.md#no-login",
                next: .client("user list"))
        ]
    }

    static let joinUsers: Rule = { measured in
        let name = "etcd_swift_join_user_invalid"
        let members = measured.members.filter { $0.metrics?.latest[name] == 1 }
        guard !members.isEmpty else { return [] }
        return [
            Finding(
                .warning, "join-user-invalid",
                "a future repair may fail, because --join-user does not work on \(names(members))",
                evidence: "\(name) is 1: --join-password-file cannot be read or has a wrong "
                    + "password, or the user lacks the role root",
                step: "correct the file or the user; see troubleshooting.md#no-login",
                next: .client("user list"))
        ]
    }

    /// Reports members that wait because their data has another lineage than the cluster's, such as
    /// after a restore of only some members. These members serve no clients, so the facts come from
    /// the metrics of their peers, or from the data directory.
    static let otherLineages: Rule = { measured in
        if let conflict = measured.conflict {
            return [
                Finding(
                    .problem, "other-history",
                    "the data has another lineage than that of the other members",
                    evidence: conflict,
                    next: checkCommand(measured))
            ]
        }
        var reported: Set<String> = []
        return measured.members.flatMap { member -> [Finding] in
            // The rule `foreignPeers` reports peers that run as another cluster.
            guard let metrics = member.metrics?.latest, metrics.foreignPeers.isEmpty else {
                return []
            }
            let keys = Int(metrics["etcd_debugging_mvcc_keys_total"] ?? 0)
            let revision = member.status?.header?.revision ?? 0
            return metrics.otherLineages.filter { reported.insert($0.member).inserted }.map {
                Finding(
                    .problem, "other-history",
                    "the data of \($0.member) has another lineage than that of \(member.title)",
                    evidence:
                        "\($0.member) has \($0.dataSummary); \(member.title) serves \(keys) keys "
                        + "at revision \(revision) now"
                        + (measured.v2KeysText.map { ", and \($0)" } ?? ""),
                    step: "check that the cluster runs on the right data directories; to choose "
                        + "which data to keep, see troubleshooting.md#other-data",
                    next: .log(member: $0.member))
            }
        }
    }

    /// Reports members that use more than 70 % of their limit of file descriptors. Clients get at
    /// most 81 % of them, so a higher threshold would miss a member that accepts no more clients.
    static let descriptors: Rule = { measured in
        measured.members.compactMap { member in
            guard let open = member.metrics?.value("process_open_fds"),
                let limit = member.metrics?.value("process_max_fds"), limit > 0, open > 0.7 * limit
            else { return nil }
            return Finding(
                .warning, "descriptors-low",
                "\(member.title) has few file descriptors left for clients",
                evidence: "\(Int(open)) of \(Int(limit)) are open (process_open_fds)",
                next: .host("ss -Htn state established | wc -l", member: member.title))
        }
    }

    /// Reports slow watchers only if both readings show some, because a watcher that starts at an
    /// old revision is behind for a moment.
    static let slowWatchers: Rule = { measured in
        measured.members.compactMap { member in
            let name = "etcd_debugging_mvcc_slow_watcher_total"
            guard let count = member.metrics?.latest[name], count > 0,
                member.metrics?.earlier[name] ?? 0 > 0
            else { return nil }
            let culprit = leadingClient(of: member, measured) { $0.slowWatch == nil ? 0 : 1 }.map {
                "; \($0.name?.text ?? "") does not read the events of \($0.slowWatch?.text ?? "")"
            }
            return Finding(
                .warning, "slow-watchers", "watchers of \(member.title) receive their events late",
                evidence: "\(Int(count)) are behind (\(name))\(culprit ?? "")",
                next: .log(member: member.title))
        }
    }

    /// Reports read-only v2 keys, except in a member's first minute, in which members may still be
    /// comparing their copies.
    static let readOnlyV2Keys: Rule = { measured in
        let name = "etcd_swift_v2_keys_writable"
        let affected = measured.members.filter { member in
            guard let metrics = member.metrics else { return false }
            return metrics.latest[name] == 0 && metrics.earlier[name] == 0
                && metrics.uptime(now: measured.now) >= 60
        }
        guard let first = affected.first else { return [] }
        return [
            Finding(
                .note, "v2-read-only", "the keys of the v2 API cannot be changed",
                evidence: "\(name) is 0 on \(names(affected))",
                next: .log(matching: "v2", member: first.title))
        ]
    }

    /// Reports hashes that cannot be compared. The rule `gaps` reports those that are missing.
    static let uncompared: Rule = { measured in
        guard comparisons(measured).count > 1 else { return [] }
        return [
            Finding(
                .note, "not-measured", "the keys of the members could not be compared",
                evidence: "the members have not compacted the same revisions, or run different "
                    + "releases and have no keys",
                next: .again())
        ]
    }
}

//  Rules about wasteful behavior of clients, and about failed and slow requests.

extension Diagnosis {
    /// Fewer watches than these are no leak.
    static let leakedWatchesMin: Double = 1_000

    /// A shell command that lists the connections of clients.
    private static let connections = "ss -Htn state established '( sport = :2379 )'"

    /// Reports clients that poll: there are many reads although almost nothing changes. A watch
    /// would transfer each change only once.
    static let polling: Rule = { measured in
        func rate(_ member: Measurements.Member) -> Double {
            guard let metrics = member.metrics else { return 0 }
            return metrics.rate("etcd_mvcc_range_total", "etcd_debugging_mvcc_range_total")
                + metrics.rate("etcd_debugging_store_reads_total")
        }
        let reads = measured.members.reduce(0) { $0 + rate($1) }
        // All members apply the same changes.
        let changes =
            measured.members.compactMap { member in
                member.metrics.map {
                    $0.rate("etcd_debugging_mvcc_current_revision")
                        + $0.rate("etcd_debugging_store_writes_total")
                }
            }.max() ?? 0
        guard reads >= 100, reads >= 100 * changes,
            let busiest = measured.members.max(by: { rate($0) < rate($1) })
        else { return [] }
        return [
            Finding(
                .warning, "polling", "clients poll for keys instead of watching them",
                evidence: "\(Int(reads)) reads per second, but \(Int(changes.rounded())) changes "
                    + "(etcd_mvcc_range_total, etcd_debugging_store_reads_total)",
                next: .host(connections, member: busiest.title))
        ]
    }

    /// Reports a probable leak of watches: at least 1000 on one member, with an average of at least
    /// 100 on each stream, and their number grows. A proxy may keep that many for good reasons.
    static let watches: Rule = { measured in
        measured.members.compactMap { member in
            guard let metrics = member.metrics,
                let watches = metrics.value("etcd_debugging_mvcc_watcher_total"),
                let streams = metrics.value("etcd_debugging_mvcc_watch_stream_total"),
                watches >= leakedWatchesMin, watches >= 100 * streams
            else { return nil }
            let growth = Int(metrics.rate("etcd_debugging_mvcc_watcher_total"))
            let evidence = "\(Int(watches)) watches on \(counted(Int(streams), "stream"))"
            // The number of steady watches varies a little, too.
            if growth < 2 {
                guard watches >= 10_000 else { return nil }
                return Finding(
                    .note, "many-watches", "clients of \(member.title) keep very many watches",
                    evidence: "\(evidence) (etcd_debugging_mvcc_watcher_total)",
                    step: "if their number grows over hours, a client never cancels them",
                    next: .host(connections, member: member.title))
            }
            return Finding(
                .warning, "watch-leak",
                "clients of \(member.title) create watches and never cancel them",
                evidence:
                    "\(evidence), \(growth) more per second (etcd_debugging_mvcc_watcher_total)",
                next: .host(connections, member: member.title))
        }
    }

    /// Reports a probable leak of leases: there are at least 1000, and most of a sample have no
    /// keys.
    static let leases: Rule = { measured in
        let leases = measured.leases
        guard let example = leases.unused.first, leases.count >= ClusterSurvey.manyLeases,
            leases.unused.count * 2 > leases.sampled
        else { return [] }
        let id = String(example, radix: 16)
        return [
            Finding(
                .warning, "lease-leak", "clients create leases and do not use them",
                evidence: "\(leases.count) leases; of \(leases.sampled) sampled leases, "
                    + "\(leases.unused.count) have no keys",
                next: .client("lease timetolive \(id) --keys"))
        ]
    }

    static let failedProposals: Rule = { measured in
        measured.members.compactMap { member in
            let name = "etcd_server_proposals_failed_total"
            guard let metrics = member.metrics, metrics.rate(name) > 0 else { return nil }
            return Finding(
                .warning, "failed-writes", "writes through \(member.title) fail",
                evidence: "\(metrics.increaseText(name)) (\(name))",
                next: .log(member: member.title))
        }
    }

    /// Reports members with at least one slow request per second now, or on average one per minute
    /// since their startup.
    static let slowRequests: Rule = { measured in
        measured.members.compactMap { member in
            let name = "etcd_server_slow_apply_total"
            guard let metrics = member.metrics, let total = metrics.value(name) else { return nil }
            let minutes = metrics.uptime(now: measured.now) / 60
            guard metrics.rate(name) >= 1 || total >= max(10, minutes) && minutes > 0 else {
                return nil
            }
            let isNow = metrics.rate(name) > 0
            return Finding(
                .warning, "slow-requests",
                "\(member.title) \(isNow ? "executes" : "has executed") requests slowly",
                evidence: "\(Int(total)) in \(counted(max(1, Int(minutes.rounded(.up))), "minute"))"
                    + (isNow ? ", now \(metrics.increaseText(name))" : "") + " (\(name))",
                next: .log(matching: "'took too long'", member: member.title))
        }
    }
}

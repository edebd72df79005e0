//  Rules about wasteful behavior of clients, and about failed and slow requests.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Diagnosis {
    /// Fewer watches than these are no leak.
    static let leakedWatchesMin: Double = 1_000

    /// A shell command that lists the connections of clients.
    private static let connections = "ss -Htn state established '( sport = :2379 )'"

    /// Returns the client of a member, or of any, that has the most of something. It must have at
    /// least a tenth of `total`, or it is not the cause.
    static func leadingClient(
        of member: Measurements.Member?, _ measured: Measurements, total: Int = 0,
        by count: (ClientUsage) -> Int64
    ) -> ClientUsage? {
        guard !measured.hidesNames else { return nil }
        return measured.usage?.clients
            .filter {
                count($0) > total / 10 && (member == nil || $0.name?.member == member?.title)
            }
            .max { count($0) < count($1) }
    }

    /// Returns the command that lists the clients of a member.
    private static func listClients(of member: Measurements.Member) -> Finding.Command {
        member.runsEtcd ? .host(connections, member: member.title) : .client("clients")
    }

    /// Returns whether clients still read these keys far more often than they change. Nothing is
    /// known about the changes within a range, so only the size of its responses counts.
    private static func isPolled(_ usage: KeyUsage) -> Bool {
        guard let load = usage.load, load.idleMilliseconds <= 5_000 else { return false }
        let reads = load.requests - usage.writes
        // In a rollout, many hosts read a key once.
        guard reads >= 3 * usage.hosts else { return false }
        return load.bytes >= 50_000_000 && reads >= max(20, 10 * usage.writes)
            || usage.keys?.rangeEnd.isEmpty == true && load.requestsPerSecond >= 100
                && reads >= max(1_000, 100 * usage.writes)
    }

    private static func readsText(_ usage: KeyUsage, _ measured: Measurements) -> String {
        let load = usage.load ?? Load()
        let amount =
            "\(load.requests - usage.writes) times in \(max(1, load.milliseconds / 1_000)) s, "
            + "with \(load.throughputText)"
        if measured.hidesNames { return "one key or range was read \(amount)" }
        return "\(usage.keys?.text ?? "") was read \(amount), for example by "
            + (usage.client?.text ?? "")
    }

    /// Reports clients that poll: they read a key again and again, or there are many reads although
    /// almost nothing changes. A watch would transfer each change only once.
    static let polling: Rule = { measured in
        let summary = "clients poll for keys instead of watching them"
        let keys = measured.usage?.keys ?? []
        if case let polled = keys.filter(isPolled), !polled.isEmpty {
            let texts = polled.prefix(3).map { readsText($0, measured) }
            return [
                Finding(
                    .warning, "polling", summary, evidence: texts.joined(separator: "; "),
                    next: .client("top"))
            ]
        }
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
        let mostRead = keys.max {
            ($0.load?.requests ?? 0) - $0.writes < ($1.load?.requests ?? 0) - $1.writes
        }
        return [
            Finding(
                .warning, "polling", summary,
                evidence: "\(Int(reads)) reads per second, but \(Int(changes.rounded())) changes "
                    + "(etcd_mvcc_range_total, etcd_debugging_store_reads_total)"
                    + (mostRead.map { "; " + readsText($0, measured) } ?? ""),
                next: busiest.runsEtcd ? listClients(of: busiest) : .client("top"))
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
            let culprit = leadingClient(of: member, measured, total: Int(watches), by: \.watchCount)
                .map { client in
                    "; \(client.name?.text ?? "") has \(client.watchCount), for example on "
                        + (client.watches.first?.text ?? "")
                }
            // The number of steady watches varies a little, too.
            if growth < 2 {
                guard watches >= 10_000 else { return nil }
                return Finding(
                    .note, "many-watches", "clients of \(member.title) keep very many watches",
                    evidence: "\(evidence) (etcd_debugging_mvcc_watcher_total)\(culprit ?? "")",
                    step: "if their number grows over hours, a client never cancels them",
                    next: listClients(of: member))
            }
            return Finding(
                .warning, "watch-leak",
                "clients of \(member.title) create watches and never cancel them",
                evidence:
                    "\(evidence), \(growth) more per second (etcd_debugging_mvcc_watcher_total)"
                    + (culprit ?? ""),
                next: listClients(of: member))
        }
    }

    /// Reports a probable leak of leases: there are at least 1000, and most of a sample have no
    /// keys.
    static let leases: Rule = { measured in
        let leases = measured.leases
        guard let example = leases.unused.first, leases.count >= ClusterSurvey.manyLeases,
            leases.unused.count * 2 > leases.sampled
        else { return [] }
        let id = LeaseText.text(example)
        let culprit = leadingClient(of: nil, measured, total: leases.count, by: \.leaseCount).map {
            "; \($0.name?.text ?? "") has \(counted($0.leaseCount, "lease"))"
        }
        return [
            Finding(
                .warning, "lease-leak", "clients create leases and do not use them",
                evidence: "\(leases.count) leases; of \(leases.sampled) sampled leases, "
                    + "\(leases.unused.count) have no keys\(culprit ?? "")",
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

//  The report of one event loop.

import EtcdProto
import RuntimeCore

extension ClientLedger {
    /// The most watches of a stream that are searched for its most frequent keys.
    private static let sampledWatchesMax = 256

    /// Returns the clients that may match `request`, with all their renewals. Only the reports of
    /// all members together tell which renewal is the last one.
    func report(_ request: UsageRequest, member: String, now: Int) -> UsageReport {
        var report = UsageReport()
        if request.prefix.isEmpty, !request.isLeasesOnly {
            report.keys = keys.usage(member: member, now: now)
        }
        if request.isKeysOnly { return report }
        var places: [ObjectIdentifier: Int] = [:]
        func place(of account: ClientAccount) -> Int? {
            if request.isV2Only, account.identity.api != .v2 { return nil }
            if let known = places[ObjectIdentifier(account)] { return known }
            var row = ClientUsage()
            row.name = account.name(member: member)
            row.isConnected = account.isOpen
            row.ageMilliseconds = Int64(now - account.meter.first)
            row.closedCount = account.closedCount
            row.load = account.meter.reading(now: now).load
            places[ObjectIdentifier(account)] = report.clients.count
            report.clients.append(row)
            return report.clients.count - 1
        }
        if request.prefix.isEmpty, !request.isLeasesOnly {
            // A user's connection also makes requests without a user, to renew its token.
            for accounts in open.values {
                for account in accounts
                where accounts.count == 1 || !account.identity.user.isEmpty
                    || account.meter.reading(now: now).load.requests > ClientAccount.loginRequests
                { _ = place(of: account) }
            }
            for account in closed.values where now - account.meter.last <= Self.closedMilliseconds {
                _ = place(of: account)
            }
        }
        let single = Renewable.lease(request.lease)
        let wanted =
            request.lease == 0 ? renewals.entries : renewals.entries[single].map { [single: $0] }
        for (subject, entry) in wanted ?? [:] {
            guard let place = place(of: entry.client.current) else { continue }
            var renewal = Renewal()
            switch subject {
            case .lease(let id): renewal.lease = id
            case .v2Key(let key): renewal.keys = [UsedKeys(key, isV2: true)]
            }
            renewal.ageMilliseconds = Int64(now - entry.time)
            renewal.isGrant = entry.isGrant
            report.clients[place].leases.append(renewal)
        }
        for (account, watches) in watchers.values where !request.isLeasesOnly {
            let found = Self.sample(of: watches, prefix: request.prefix)
            guard found.count > 0, let place = place(of: account.current) else { continue }
            report.clients[place].watchCount += Int64(found.count)
            if report.clients[place].watches.count < UsageReport.examplesMax {
                let known = report.clients[place].watches
                report.clients[place].watches += found.keys.filter { !known.contains($0) }
            }
            if let slow = watches.slowWatch { report.clients[place].slowWatch = slow.shortened }
        }
        report.hasForgotten = [forgottenAt, renewals.forgottenAt].contains {
            $0.map { now - $0 <= Self.closedMilliseconds } ?? false
        }
        return report
    }

    /// Counts the watches that overlap a prefix, and returns their most frequent keys.
    private static func sample(of watches: any WatchingClient, prefix: Bytes)
        -> (count: Int, keys: [UsedKeys])
    {
        var counts: [UsedKeys: Int] = [:]
        var count = 0
        watches.forEachWatch { keys in
            guard keys.overlaps(prefix) else { return true }
            count += 1
            if count <= sampledWatchesMax { counts[keys, default: 0] += 1 }
            return count < sampledWatchesMax || !prefix.isEmpty
        }
        let keys = counts.sorted { ($1.value, $0.key.key) < ($0.value, $1.key.key) }
        return (
            prefix.isEmpty ? watches.watchCount : count,
            keys.prefix(UsageReport.examplesMax).map(\.key.shortened)
        )
    }
}

extension UsedKeys {
    fileprivate func overlaps(_ prefix: Bytes) -> Bool {
        guard isV2, !rangeEnd.isEmpty else {
            return RangeEnd.overlaps(key, end: rangeEnd, prefix: prefix)
        }
        // `/a` and its content do not include `/a-b`.
        let content = Bytes(rangeEnd.array.dropLast() + [UInt8(ascii: "/")])
        return RangeEnd.overlaps(content, end: rangeEnd, prefix: prefix)
    }
}

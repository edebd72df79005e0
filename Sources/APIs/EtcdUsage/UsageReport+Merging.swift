//  Combines the reports of event loops and members, and selects what a client has asked for.

import EtcdProto
import RuntimeCore

extension UsageReport {
    /// The most watches and leases that the row of a client names.
    static let examplesMax = 3
    /// The most keys that a member reports by each measure, and the highest limit of `top`.
    static let rowsMax = 100

    /// Combines reports. Of several renewals of the same thing, only the last one remains.
    ///
    /// - Parameter exists: returns whether a lease or a v2 key still exists.
    init(merging reports: [UsageReport], exists: (Renewable) -> Bool) {
        self.init()
        var closed: [ClientName?: Int] = [:]
        for row in reports.lazy.flatMap(\.clients) {
            if !row.isConnected, let place = closed[row.name] {
                clients[place].load?.add(row.load ?? Load())
                clients[place].ageMilliseconds = max(
                    clients[place].ageMilliseconds, row.ageMilliseconds)
                clients[place].leases += row.leases
                clients[place].closedCount &+= row.closedCount
            } else {
                if !row.isConnected { closed[row.name] = clients.count }
                clients.append(row)
            }
        }
        uptimeMilliseconds = reports.map(\.uptimeMilliseconds).filter { $0 > 0 }.min() ?? 0
        keepLastRenewals(exists)
        // The heaviest part of each key comes first, and names its client.
        var sums: [UsedKeys?: KeyUsage] = [:]
        for part in reports.flatMap(\.keys).sorted(by: { $0.weight > $1.weight }) {
            guard var sum = sums.updateValue(part, forKey: part.keys) else { continue }
            sum.load?.add(part.load ?? Load())
            sum.writes &+= part.writes
            sum.hosts &+= part.hosts
            sums[part.keys] = sum
        }
        keys = Array(sums.values).leaders(Self.rowsMax, by: [\.weight, \.requests])
        silent = reports.flatMap(\.silent)
        hasForgotten = reports.contains(where: \.hasForgotten)
    }

    private mutating func keepLastRenewals(_ exists: (Renewable) -> Bool) {
        var last: [Renewable: (place: Int, renewal: Renewal)] = [:]
        for place in clients.indices where !clients[place].leases.isEmpty {
            for renewal in exchange(&clients[place].leases, with: []) {
                let subject: Renewable =
                    renewal.keys.first.map { .v2Key($0.key) } ?? .lease(renewal.lease)
                if last[subject].map({ renewal.isLater(than: $0.renewal) }) ?? true {
                    last[subject] = (place, renewal)
                }
            }
        }
        // A member that has restarted may have had a later renewal.
        let ageMax = uptimeMilliseconds > 0 ? uptimeMilliseconds : .max
        for (subject, found) in last
        where found.renewal.ageMilliseconds <= ageMax && exists(subject) {
            clients[found.place].leases.append(found.renewal)
        }
    }

    /// Keeps the clients that watch or renew a key with a prefix, and a few of their leases.
    ///
    /// - Parameter keysOfLease: returns the keys that are attached to a lease.
    mutating func select(prefix: Bytes, keysOfLease: (Int64) -> Set<Bytes>) {
        for place in clients.indices {
            var leases = exchange(&clients[place].leases, with: [])
            leases.sort { ($0.ageMilliseconds, $0.lease) < ($1.ageMilliseconds, $1.lease) }
            for var renewal in leases {
                let isExample = clients[place].leases.count < Self.examplesMax
                if renewal.lease != 0, isExample || !prefix.isEmpty {
                    renewal.choose(from: keysOfLease(renewal.lease), prefix: prefix)
                }
                guard prefix.isEmpty || renewal.keys.first?.key.prefix(prefix.count) == prefix
                else { continue }
                clients[place].leaseCount &+= 1
                renewal.keys = renewal.keys.map(\.shortened)
                if isExample { clients[place].leases.append(renewal) }
            }
        }
        if !prefix.isEmpty { clients.removeAll { $0.watchCount == 0 && $0.leaseCount == 0 } }
    }

    /// Turns the report into the list of clients, the busiest first.
    mutating func keepClients(limit: Int) {
        keys = []
        clients.removeAll(where: \.isGone)
        clientCount = Int64(clients.count)
        let rates = clients.map { $0.load?.bytesPerSecond ?? 0 }
        clients = clients.indices.sorted { rates[$0] > rates[$1] }
            .prefix(limit > 0 ? limit : .max).map { clients[$0] }
    }

    /// Keeps the keys and the clients that lead in any measure, in the order of their load.
    mutating func keepLeaders(limit: Int) {
        clientCount = Int64(clients.count)
        keys = keys.leaders(limit, by: [\.weight, \.requests])
        clients = clients.leaders(
            limit,
            by: [\.weight, \.watchCount, \.leaseCount, { $0.slowWatch == nil ? 0 : 1 }])
    }
}

extension Renewal {
    /// Sets `keys` to the first few keys with a prefix.
    fileprivate mutating func choose(from all: Set<Bytes>, prefix: Bytes) {
        var first: [(rank: Int, key: Bytes)] = []
        for key in all where key.prefix(prefix.count) == prefix {
            first.append((lockName(of: key) == nil ? 1 : 0, key))
            first.sort { $0 < $1 }
            guard first.count > UsageReport.examplesMax else { continue }
            first.removeLast()
            omittedKeys += 1
        }
        keys = first.map { UsedKeys($0.key) }
    }

    /// The ages from different members are a few milliseconds off. A keep-alive often follows its
    /// grant sooner than that.
    fileprivate func isLater(than other: Renewal) -> Bool {
        ageMilliseconds &+ (isGrant ? 1_000 : 0) < other.ageMilliseconds
            &+ (other.isGrant ? 1_000 : 0)
    }
}

extension KeyUsage {
    fileprivate var weight: Int64 { load?.weight ?? 0 }
    fileprivate var requests: Int64 { load?.requests ?? 0 }
}

extension ClientUsage {
    /// A gRPC client is gone with its connection, unless it has left a lease or keeps coming back.
    fileprivate var isGone: Bool {
        if isConnected || leaseCount > 0 { return false }
        let load = load ?? Load()
        if name?.api == ClientAPI.grpc.rawValue { return closedCount < 10 || load.requests < 10 }
        return load.idleMilliseconds > ClientLedger.closedMilliseconds
    }

    fileprivate var weight: Int64 { load?.weight ?? 0 }
}

extension Array {
    /// Returns the elements that are among the `count` highest by any measure, and above 0 by it.
    /// They are in the order of the first measure.
    fileprivate func leaders(_ count: Int, by measures: [(Element) -> Int64]) -> [Element] {
        var places: Set<Int> = []
        for measure in measures {
            let values = map(measure)
            let ranked = indices.filter { values[$0] > 0 }.sorted { values[$0] > values[$1] }
            places.formUnion(ranked.prefix(count))
        }
        return places.sorted().map { self[$0] }.sorted { measures[0]($0) > measures[0]($1) }
    }
}

//  The samples of a member's `/metrics` page.

import EtcdProto
import RuntimeCore

/// One parsed response of `/metrics`. Samples of the same metric with different labels are summed.
struct MetricsReading: Sendable {
    /// A histogram: the number of observations, and the cumulative count of each bucket.
    struct Histogram: Sendable {
        var count = 0.0
        var buckets: [String: Double] = [:]

        /// Returns the number of observations above a bound of the histogram, such as `0.512`.
        func above(_ bound: String) -> Double { count - (buckets[bound] ?? count) }
    }

    private var values: [String: Double] = [:]
    private var bounds: [String: [String: Double]] = [:]
    /// The release of etcd-swift; `nil` for a member that runs etcd.
    private(set) var ownVersion: String?
    /// The cluster version, such as `3.5`; `nil` until the cluster has decided it.
    private(set) var clusterVersion: String?
    private(set) var memberID: UInt64?
    /// The release of etcd that the member is or emulates.
    private(set) var serverVersion: String?
    /// The IDs of the connected peers; `nil` if the metrics name no peer at all.
    private(set) var activePeers: Set<UInt64>?
    /// The peers whose data has another lineage, each with a summary of its keys and revision.
    private(set) var otherLineages: [(member: String, dataSummary: String)] = []
    /// The members whose keys differed from the majority's in the last periodic comparison.
    private(set) var differingMembers: [UInt64] = []
    /// The peers that may have applied a kind of entry differently, and could not be compared.
    private(set) var unverifiedEntries: [(member: UInt64, entry: String)] = []

    init(_ text: String) {
        for line in text.split(separator: "\n") where !line.hasPrefix("#") {
            let parts = line.split(separator: " ")
            guard parts.count > 1, let value = Double(parts[parts.count - 1]), value.isFinite else {
                continue
            }
            let name = String(line.prefix { $0 != "{" && $0 != " " })
            values[name] = Self.sum(values[name], value)
            if name.hasSuffix("_bucket"), let bound = Self.label("le", in: line) {
                let histogram = String(name.dropLast(7))
                let count = Self.sum(bounds[histogram]?[bound], value)
                bounds[histogram, default: [:]][bound] = count
            }
            if name == "etcd_network_active_peers" {
                let peer = Self.label("Remote", in: line).flatMap { UInt64($0, radix: 16) }
                var peers = activePeers ?? []
                if let peer, value > 0 { peers.insert(peer) }
                activePeers = peers
            }
            if name == "etcd_swift_other_history", let member = Self.label("member", in: line) {
                otherLineages.append((member, Self.label("holds", in: line) ?? ""))
            }
            if name == "etcd_swift_hash_mismatch", value > 0,
                let id = Self.label("member_id", in: line).flatMap({ UInt64($0, radix: 16) })
            {
                differingMembers.append(id)
            }
            if name == "etcd_swift_unverified_entry",
                let id = Self.label("member_id", in: line).flatMap({ UInt64($0, radix: 16) })
            {
                unverifiedEntries.append((id, Self.label("entry", in: line) ?? ""))
            }
            if name == "etcd_server_id" {
                memberID = Self.label("server_id", in: line).flatMap { UInt64($0, radix: 16) }
            }
            if name == "etcd_server_version" {
                serverVersion = Self.label("server_version", in: line)
            }
            if name == "etcd_swift_version" { ownVersion = Self.label("version", in: line) }
            if name == "etcd_cluster_version" {
                clusterVersion = Self.label("cluster_version", in: line)
            }
        }
    }

    /// Adds two samples and clamps the sum, so that rules can convert values, differences and rates
    /// to `Int` without an overflow.
    private static func sum(_ earlier: Double?, _ value: Double) -> Double {
        min(max((earlier ?? 0) + value, -1e15), 1e15)
    }

    private static func label(_ name: String, in line: Substring) -> String? {
        guard let start = line.firstRange(of: "\(name)=\"") else { return nil }
        return String(line[start.upperBound...].prefix { $0 != "\"" })
    }

    subscript(_ name: String) -> Double? { values[name] }

    func histogram(_ name: String) -> Histogram {
        Histogram(count: values["\(name)_count"] ?? 0, buckets: bounds[name] ?? [:])
    }

    /// A substitute for the response to the call Status, derived from the metrics; `nil` if they
    /// are not those of a member. The metrics do not name the leader, so `leader` is 1 if there is
    /// a leader, and otherwise 0.
    var status: StatusResponse? {
        guard let memberID, let hasLeader = values["etcd_server_has_leader"] else { return nil }
        func number(_ name: String) -> Int64 { Int64(max(0, values["etcd_" + name] ?? 0)) }
        var status = StatusResponse(version: serverVersion ?? "")
        status.header = ResponseHeader(
            memberID: memberID, revision: number("debugging_mvcc_current_revision"))
        status.leader = hasLeader > 0 ? 1 : 0
        status.isLearner = number("server_is_learner") > 0
        status.dbSize = number("mvcc_db_total_size_in_bytes")
        status.dbSizeInUse = number("mvcc_db_total_size_in_use_in_bytes")
        status.raftIndex = UInt64(number("server_proposals_committed_total"))
        status.raftAppliedIndex = UInt64(number("server_proposals_applied_total"))
        return status
    }
}

/// The metrics of a member, read twice.
struct MemberMetrics: Sendable {
    let latest: MetricsReading
    let earlier: MetricsReading
    /// The time between the two readings.
    let seconds: Double

    /// Returns the latest value of the first of these metrics that the member exports.
    func value(_ names: String...) -> Double? { names.lazy.compactMap { latest[$0] }.first }

    /// Returns the increase per second of the first of these counters that the member exports.
    func rate(_ names: String...) -> Double {
        guard let name = names.first(where: { latest[$0] != nil }), seconds > 0 else { return 0 }
        return max(0, (latest[name] ?? 0) - (earlier[name] ?? 0)) / seconds
    }

    /// Returns the observations of a histogram between the two readings if there are at least
    /// `count`, and otherwise all observations since the member's startup.
    func recent(_ name: String, atLeast count: Double) -> MetricsReading.Histogram {
        let all = latest.histogram(name)
        let before = earlier.histogram(name)
        guard all.count - before.count >= count else { return all }
        return MetricsReading.Histogram(
            count: all.count - before.count,
            buckets: all.buckets.merging(before.buckets) { $0 - $1 })
    }

    /// Returns the seconds since the start of the member; 0 if that is not known.
    func uptime(now: Int) -> Double {
        latest["process_start_time_seconds"].map { max(0, Double(now) - $0) } ?? 0
    }
}

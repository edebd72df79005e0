//  The samples of a member's `/metrics` page.

import EtcdConfig
import EtcdMembership
import EtcdProto
import EtcdReplica
package import EtcdTLS
import Raft
import RuntimeCore

/// One parsed response of `/metrics`. Samples of the same metric with different labels are summed.
package struct MetricsReading: Sendable {
    /// A histogram: the number of observations, and the cumulative count of each bucket.
    struct Histogram: Sendable {
        var count = 0.0
        var buckets: [String: Double] = [:]

        /// Returns the number of observations above a bound of the histogram, such as `0.512`.
        func above(_ bound: String) -> Double { count - (buckets[bound] ?? count) }
    }

    /// The rejected calls of one method that older releases of etcd may permit.
    struct Lockout: Sendable {
        let method: String
        /// A raw value of `LockedOutClients.Reason`.
        let reason: String
        var count = 0
        /// The address of the last client, and the time in seconds since 1970; `nil` if the client
        /// has recovered. The address is empty in `/metrics`.
        var last: (client: String, time: Int)?
    }

    /// An entry of a member's revocation list.
    package struct Revocation: Sendable, Hashable {
        package let isOfPeer: Bool
        package let serial: SerialNumber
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
    /// The peers that have no open stream which they have dialled to this member.
    private(set) var peersWithoutStream: Set<UInt64> = []
    /// The peers whose data has another lineage, each with a summary of its keys and revision.
    private(set) var otherLineages: [(member: String, dataSummary: String)] = []
    /// The members that differed from the majority in the last comparison of each part.
    private(set) var differingMembers: [DataPart: [UInt64]] = [:]
    /// The peers that may have applied a kind of entry differently, and could not be compared.
    private(set) var unverifiedEntries: [(member: UInt64, entry: String)] = []
    /// The cluster ID of each member of another cluster that keeps connecting, in hexadecimal.
    private(set) var foreignPeers: [UInt64: String] = [:]
    /// The connected peers to which a new TLS connection fails.
    private(set) var failingHandshakes: Set<UInt64> = []
    /// The free bytes on the file systems of the directories `data` and `wal`.
    private(set) var availableBytes: [String: Int] = [:]
    /// The followers that catch up with this member, by their IDs.
    private(set) var followerLags: [UInt64: FollowerLag] = [:]
    /// The memory of the member's stored data, by kind.
    private(set) var storedMemory: [String: Int] = [:]
    /// The memory limit of the member, and its kind, such as `memory.max`.
    private(set) var memoryLimit: (bytes: Int, source: String)?
    /// The members that have raised NOSPACE because their memory is full.
    private(set) var membersWithoutMemory: Set<UInt64> = []
    private(set) var lockouts: [Lockout] = []
    /// How often the member has received the call Status, which few clients make.
    private(set) var statusCalls: Double?
    /// `ServerConfig.sharedSettings`. etcd reports only its quota.
    package private(set) var settings: [String: String] = [:]
    /// When the certificates expire that clients use, by their serial numbers.
    private(set) var clientCertificates: [String: Int] = [:]
    package private(set) var revoked: Set<Revocation> = []
    /// The number of revocation lists that are complete in `revoked`.
    private var revocationLists: Int = 0

    /// The entries of the lists for clients and for peers; `nil` unless both are known.
    package var revocations: Set<Revocation>? { revocationLists == 2 ? revoked : nil }

    package init(_ text: String) {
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
            readLabels(of: name, in: line, value: Self.sum(nil, value))
        }
    }

    /// Stores a sample of one of the metrics whose labels matter.
    private mutating func readLabels(of name: String, in line: Substring, value: Double) {
        func label(_ name: String) -> String? { Self.label(name, in: line) }
        func id(_ name: String) -> UInt64? { label(name).flatMap { UInt64($0, radix: 16) } }
        switch name {
        case "etcd_network_active_peers":
            activePeers = activePeers ?? []
            if let peer = id("Remote"), value > 0 { activePeers?.insert(peer) }
        case "etcd_swift_peer_has_connected":
            if let peer = id("member_id"), value == 0 { peersWithoutStream.insert(peer) }
        case "etcd_swift_other_history":
            if let member = label("member") { otherLineages.append((member, label("holds") ?? "")) }
        case "etcd_swift_memory_limit_bytes":
            memoryLimit = label("source").map { (max(0, Int(value)), $0) }
        case "etcd_swift_stored_memory_bytes":
            if let kind = label("kind") { storedMemory[kind] = max(0, Int(value)) }
        case "etcd_swift_memory_alarm":
            if let member = id("server_id") { membersWithoutMemory.insert(member) }
        case "etcd_swift_part_mismatch":
            if let member = id("member_id"), let part = DataPart(rawValue: label("part") ?? "") {
                differingMembers[part, default: []].append(member)
            }
        case "etcd_swift_unverified_entry":
            if let peer = id("member_id") { unverifiedEntries.append((peer, label("entry") ?? "")) }
        case "etcd_swift_foreign_peer":
            if let peer = id("member_id") { foreignPeers[peer] = label("cluster_id") }
        case "etcd_swift_peer_handshake_failing":
            if let peer = id("member_id") { failingHandshakes.insert(peer) }
        case "etcd_swift_disk_available_bytes":
            if let directory = label("directory") { availableBytes[directory] = max(0, Int(value)) }
        case "etcd_swift_catch_up_entries":
            guard let member = id("member_id") else { break }
            followerLags[member] = FollowerLag(
                member: MemberID(member),
                step: label("step").flatMap(FollowerLag.Step.init) ?? .entries, entries: Int(value),
                rates: label("gains").flatMap(Bool.init).map {
                    FollowerLag.Rates(received: 0, written: 0, gains: $0)
                },
                problem: label("problem").flatMap(FollowerLag.Problem.init))
        case "etcd_swift_catch_up_bytes_per_second":
            guard let member = id("member_id") else { break }
            if label("kind") == "received" { followerLags[member]?.rates?.received = Int(value) }
            if label("kind") == "written" { followerLags[member]?.rates?.written = Int(value) }
        case "etcd_swift_locked_out_calls_total":
            guard let method = label("method"), let reason = label("reason") else { break }
            lockouts.append(Lockout(method: method, reason: reason, count: Int(value)))
        case "etcd_swift_locked_out_timestamp_seconds":
            let place = lockouts.firstIndex {
                $0.method == label("method") && $0.reason == label("reason")
            }
            if let place { lockouts[place].last = (label("client") ?? "", Int(value)) }
        case "grpc_server_started_total" where label("grpc_method") == "Status": statusCalls = value
        case ServerConfig.settingMetric:
            if let name = label("name") { settings[name] = label("value") }
        case "etcd_server_quota_backend_bytes" where settings["quota-backend-bytes"] == nil:
            settings["quota-backend-bytes"] = String(Int(value))
        case "etcd_swift_tls_certificate_expiry_timestamp_seconds"
        where label("file") == LoadedCertificate.clientPlace:
            if let serial = label("serial") { clientCertificates[serial] = Int(value) }
        case "etcd_swift_tls_revocations": revocationLists += 1
        case "etcd_swift_tls_revoked":
            guard let serial = label("serial").flatMap(SerialNumber.init(text:)) else { break }
            revoked.insert(Revocation(isOfPeer: label("side") == "peer", serial: serial))
        case "etcd_server_id": memberID = id("server_id")
        case "etcd_server_version": serverVersion = label("server_version")
        case "etcd_swift_version": ownVersion = label("version")
        case "etcd_cluster_version": clusterVersion = label("cluster_version")
        default: break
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

    package subscript(_ name: String) -> Double? { values[name] }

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

    /// Returns the increase of a counter between the two readings, such as `3 in 2 s`.
    func increaseText(_ name: String) -> String {
        "\(Int((rate(name) * seconds).rounded())) in \(max(1, Int(seconds))) s"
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

//  The measurements of a healthy cluster, and changes to them.

import EtcdProto
import EtcdTLS

@testable import EtcdDiagnosis

extension Measurements {
    static let day = 86_400
    static let testTime = 1_800_000_000

    /// - Parameter names: of the members.
    static func healthy(_ names: String...) -> Measurements {
        let names = names.isEmpty ? ["a", "b", "c"] : names
        var measured = Measurements()
        measured.now = testTime
        measured.knowsAlarms = true
        measured.keyCount = 2_000
        measured.members = names.enumerated().map { number, name in
            var member = Member(id: UInt64(number + 1))
            member.name = name
            member.clientURLs = ["https://\(name):2379"]
            member.status = StatusResponse(
                header: ResponseHeader(clusterID: 0xc1, memberID: member.id, revision: 5_000),
                version: "3.7.1",
                dbSize: 60 << 20, leader: 1, raftIndex: 9_000, raftTerm: 2, raftAppliedIndex: 8_990,
                dbSizeInUse: 50 << 20, dbSizeQuota: 100 << 20)
            member.read = .succeeded
            member.proposal = .succeeded
            member.hasHealthPage = true
            member.clockLead = -0.4...0.6
            member.hash = HashKVResponse(hash: 7, compactRevision: 4_000, hashRevision: 5_000)
            return member
        }
        for place in names.indices { measured.setMetrics(place, "") }
        return measured
    }

    /// Makes a member unreachable for the command.
    mutating func silence(_ place: Int) {
        let known = members[place]
        members[place] = Member(
            id: known.id, name: known.name, clientURLs: known.clientURLs, failure: "refused")
    }

    /// Makes a member respond without a leader.
    mutating func isolate(_ place: Int) {
        members[place].status?.leader = 0
        members[place].read = .failed("timeout")
    }

    /// Adds an endpoint that serves reads, and lists the members with these IDs.
    mutating func addEndpoint(
        _ address: String, cluster: UInt64 = 0xc1, member: UInt64, lists: UInt64...
    ) {
        let status = StatusResponse(header: ResponseHeader(clusterID: cluster, memberID: member))
        endpoints.append(
            Endpoint(
                address: address, status: status, read: .succeeded,
                listed: lists.map { ClusterMember(id: $0) }))
    }

    /// Replaces the metrics of a member, read in an interval of two seconds.
    mutating func setMetrics(_ place: Int, _ latest: String, earlier: String = "") {
        let common = """
            process_start_time_seconds \(Self.testTime - 3_600)
            etcd_debugging_mvcc_compact_revision 4000
            etcd_debugging_mvcc_keys_total 2000
            etcd_swift_version{version="0.2.0"} 1

            """
        members[place].metrics = MemberMetrics(
            latest: MetricsReading(common + latest), earlier: MetricsReading(common + earlier),
            seconds: 2)
    }

    /// Lets the leader report that member 2 lacks 6 000 entries, while clients write 3 MB/s.
    mutating func setCatchUp(step: String, problem: String, received: Int?) {
        let rates = (received.map { [("received", $0), ("written", 3_000_000)] } ?? []).map {
            "etcd_swift_catch_up_bytes_per_second{member_id=\"2\",kind=\"\($0)\"} \($1)\n"
        }
        let gains = received.map { "\($0 > 3_000_000)" } ?? "unknown"
        let labels = "member_id=\"2\",step=\"\(step)\",gains=\"\(gains)\",problem=\"\(problem)\""
        setMetrics(0, "etcd_swift_catch_up_entries{\(labels)} 6000\n" + rates.joined())
    }

    /// Lets the first member report calls of Status without a token, the last `age` seconds ago.
    mutating func setLockout(age: Int, clusterVersion: String = "3.7") {
        let labels = #"method="Status",reason="no_user""#
        setMetrics(
            0,
            "etcd_cluster_version{cluster_version=\"\(clusterVersion)\"} 1\n"
                + "etcd_swift_locked_out_calls_total{\(labels)} 12\n"
                + "etcd_swift_locked_out_timestamp_seconds{\(labels),client=\"10.0.0.7\"} "
                + "\(now - age)")
    }

    /// Gives a member hourly backups, and one more metric of them.
    mutating func setBackups(_ place: Int, _ sample: String = "", age: Int = 60) {
        let samples = ["interval_seconds 3600", "newest_timestamp_seconds \(now - age)", sample]
        setMetrics(place, samples.map { "etcd_swift_backup_\($0)\n" }.joined())
    }

    /// Gives a member hourly backups, and an archive with an interval of 10 s.
    mutating func setArchive(_ place: Int, lag: Int) {
        setBackups(
            place, "archive_interval_seconds 10\netcd_swift_backup_archive_lag_seconds \(lag)")
    }

    mutating func add(_ certificate: String, lifetime: Int, left: Int) {
        certificates.append(
            Certificate(
                place: "https://a:2379",
                summary: CertificateSummary(
                    name: certificate, notBefore: now + left - lifetime, notAfter: now + left)))
    }
}

/// Returns the metrics of a member with this many MB of keys, and 25 MB of v2 keys.
func storedMemory(keys: Int) -> String {
    """
    etcd_swift_stored_memory_bytes{kind="keys"} \(keys * 1_000_000)
    etcd_swift_stored_memory_bytes{kind="v2_keys"} 25000000
    etcd_swift_stored_memory_limit_bytes 100000000

    """
}

//  An example of each fault that `diagnose` finds.

import EtcdDataDirectory
import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdDiagnosis

/// A healthy cluster of three members, and one change.
struct Fault: CustomTestStringConvertible, Sendable {
    let testDescription: String
    let severity: Finding.Severity
    /// Parts of the evidence.
    let evidence: [String]
    let measured: Measurements

    init(
        _ name: String, _ severity: Finding.Severity, _ evidence: String...,
        change: (inout Measurements) -> Void
    ) {
        testDescription = name
        self.severity = severity
        self.evidence = evidence
        var measured = Measurements.healthy()
        change(&measured)
        self.measured = measured
    }
}

let faults: [Fault] = [
    Fault("unreachable", .problem, "x:1: connection refused") {
        $0 = Measurements()
        $0.unreachable = [("x:1", "connection refused")]
    },
    Fault("member-down", .problem, "refused; 2 of 3 voters respond") {
        $0.members[2].status = nil
        $0.members[2].failure = "refused"
    },
    Fault("member-waits", .problem, "situation no-login: denied") {
        $0.members[2].status = nil
        $0.members[2].wait = MemberWait(.repairing, situation: .noLogin, reason: "denied")
    },
    Fault("member-down", .problem, "refused") {
        $0.members.removeLast()
        $0.hasAllMembers = false
        $0.unreachable = [("c:2379", "refused")]
    },
    Fault("no-leader", .problem, "leader 0, term 2") {
        for place in 0..<3 { $0.isolate(place) }
    },
    Fault("unhealthy", .problem, "/health: RANGE ERROR") {
        $0.members[1].healthError = "RANGE ERROR"
    },
    Fault("leader-changes", .warning, "a saw 20 changes in 60 minutes") {
        $0.setMetrics(0, "etcd_server_leader_changes_seen_total 20")
    },
    Fault("even-voters", .warning, "2 of 2 members vote") { $0.members.removeLast() },
    Fault("member-not-started", .problem, "https://d:2380 has no name") {
        $0.members[2].name = ""
        $0.members[2].clientURLs = []
        $0.members[2].peerURLs = ["https://d:2380"]
        $0.members[2].status = nil
    },
    Fault("learner", .note, "ten minutes") {
        $0.members.append(Measurements.healthy("d", "e", "f").members[0])
        $0.members[3].isLearner = true
    },
    Fault("lag", .warning, "entry 3000 of 9000") { $0.members[1].status?.raftAppliedIndex = 3_000 },
    Fault("catching-up", .warning, "lacks 6000 entries; it gains: it receives 12 MB/s") {
        $0.members[1].status?.raftAppliedIndex = 3_000
        $0.setCatchUp(step: "entries", problem: "none", received: 12_000_000)
    },
    Fault("catching-up", .problem, "it restores a snapshot, and lacks 6000 entries after that") {
        $0.members[1].status = nil
        $0.members[1].wait = MemberWait(.starting, situation: nil)
        $0.setCatchUp(step: "restore", problem: "none", received: nil)
    },
    Fault("catching-up", .warning, "it is sent a snapshot") {
        $0.setCatchUp(step: "snapshot", problem: "none", received: nil)
        let stuck = "etcd_server_proposals_applied_total 5\netcd_server_proposals_committed_total 9"
        $0.setMetrics(1, stuck, earlier: stuck)
    },
    Fault("cannot-catch-up", .problem, "does not gain: it receives 2.0 MB/s, and clients write 3.0")
    {
        $0.members[1].status = nil
        $0.members[1].wait = MemberWait(.starting, situation: nil)
        $0.setCatchUp(step: "snapshot", problem: "slow", received: 2_000_000)
    },
    Fault("no-space", .problem, "alarm NOSPACE; the database uses 52 MB of 105 MB") {
        $0.alarms = [AlarmMember(memberID: 2, alarm: .nospace)]
    },
    Fault("memory-low", .warning, "85 % of its share of 100 MB (keys 60 MB, v2 keys 25 MB)") {
        $0.setMetrics(1, storedMemory(keys: 60))
    },
    Fault("memory-full", .problem, "101 % of its share of 100 MB") {
        $0.setMetrics(1, storedMemory(keys: 76))
    },
    Fault("no-memory", .problem, "below 90 %; it takes 101 % of its share of 100 MB") {
        $0.alarms = [AlarmMember(memberID: 2, alarm: .nospace)]
        $0.setMetrics(1, storedMemory(keys: 76) + #"etcd_swift_memory_alarm{server_id="2"} 1"#)
    },
    Fault("corrupt", .problem, "CORRUPT") {
        $0.alarms = [AlarmMember(memberID: 2, alarm: .corrupt)]
    },
    Fault("contents-differ", .problem, "a 7, b 7, c 8") {
        $0.members[2].hash?.hash = 8
    },
    Fault("contents-differ", .problem, "a 7, b 7, c 9") {
        // It runs etcd.
        $0.members[2].metrics = nil
        $0.members[2].hash?.hash = 9
    },
    Fault("contents-differ", .problem, "etcd_swift_part_mismatch is 1 for c") {
        $0.setMetrics(0, #"etcd_swift_part_mismatch{member_id="3",part="v2 keys"} 1"#)
    },
    Fault("older-permission-checks", .warning, "c runs etcd 3.5.16") {
        $0.setMetrics(0, "etcd_swift_auth_enabled 1")
        for place in 0..<3 { $0.members[place].status?.version = "3.5.16" }
        // This is how the console sees a member that runs etcd.
        $0.members[2].metrics = nil
        $0.members[2].status?.header = nil
    },
    Fault("unverified-entry", .problem, "c after a put") {
        $0.setMetrics(0, #"etcd_swift_unverified_entry{member_id="3",entry="a put"} 1"#)
    },
    Fault("damaged-files", .problem, "db: page 7") { $0.fileErrors = ["db: page 7"] },
    Fault("space-low", .warning, "(90 %)", "/registry/events/ 40 MB, 'a b' 5.0 MB") {
        $0.members[0].status?.dbSizeInUse = 90 << 20
        $0.prefixes = [
            PrefixSize(prefix: Bytes("/registry/events/"), bytes: 40_000_000),
            PrefixSize(prefix: Bytes("a b"), bytes: 5_000_000),
        ]
    },
    Fault("history", .warning, "5000 revisions", "for 3 keys") {
        $0.members[0].status?.dbSizeInUse = 60 << 20
        $0.setMetrics(
            0, "etcd_debugging_mvcc_compact_revision -4000\netcd_debugging_mvcc_keys_total -1997")
    },
    Fault("free-pages", .warning, "21 MB of 63 MB are in use") {
        // The quota of etcd limits the file.
        for place in 0..<3 {
            $0.members[place].metrics = nil
            $0.members[place].status?.dbSize = 60 << 20
            $0.members[place].status?.dbSizeInUse = 20 << 20
        }
    },
    Fault("slow-disk", .warning, "40 of 1000 WAL fsyncs took longer than 0.512 s") {
        $0.setMetrics(
            0,
            """
            etcd_disk_wal_fsync_duration_seconds_bucket{le="0.128"} 900
            etcd_disk_wal_fsync_duration_seconds_bucket{le="0.512"} 960
            etcd_disk_wal_fsync_duration_seconds_count 1000
            """)
    },
    Fault("slow-disk", .warning, "currently take 0.2 s") {
        $0.setMetrics(0, "etcd_swift_slow_disk_seconds 0.2")
    },
    Fault("clocks-differ", .warning, "by at least 29 s") {
        $0.members[1].clockLead = 29.8...30.9
    },
    Fault("certificate", .problem, "valid until 2027-01-") {
        $0.add("member", lifetime: 365 * Measurements.day, left: 5 * Measurements.day)
    },
    Fault("certificate", .problem, "found at https://a:2379") {
        $0.add("expired", lifetime: 365 * Measurements.day, left: -5)
    },
    Fault("certificate", .warning) {
        $0.add("renew", lifetime: 365 * Measurements.day, left: 20 * Measurements.day)
    },
    Fault("peer-port", .warning, "http://a:2380 needs no certificate") {
        $0.peerPortAccess = ["http://a:2380 needs no certificate"]
    },
    Fault("versions-differ", .warning, "a 3.7.1", "c 3.6.14") {
        $0.members[2].status?.version = "3.6.14"
    },
    Fault("downgrade", .warning, "3.7.1") {
        $0.members[0].status?.downgradeInfo = DowngradeInfo(enabled: true, targetVersion: "3.6")
    },
    Fault("version-held", .note, "the cluster version is 3.4.0") {
        let metrics =
            "etcd_swift_version{version=\"0.1.0\"} 1\n"
            + "etcd_cluster_version{cluster_version=\"3.4\"} 1"
        for member in $0.members.indices { $0.setMetrics(member, metrics, earlier: metrics) }
    },
    Fault("polling", .warning, "500 reads per second, but 0 changes") {
        $0.setMetrics(0, "etcd_mvcc_range_total 2000", earlier: "etcd_mvcc_range_total 1000")
    },
    Fault("watch-leak", .warning, "4000 watches on 2 streams, 100 more per second") {
        $0.setMetrics(
            0, "etcd_debugging_mvcc_watcher_total 4000\netcd_debugging_mvcc_watch_stream_total 2",
            earlier: "etcd_debugging_mvcc_watcher_total 3800")
    },
    Fault("clients-locked-out", .note, "12 calls, the last from 10.0.0.7 5 minutes ago") {
        $0.setLockout(age: 300)
    },
    Fault("v2-keys-open", .problem, "--enable-v2 is set") {
        $0.setMetrics(0, "etcd_swift_v2_keys_open 1")
    },
    Fault("settings-differ", .warning, "ETCD_BACKUP_URL: a directory on a, but none on b") {
        $0.setMetrics(0, #"etcd_swift_setting{name="backup-url",value="a directory"} 1"#)
        $0.setMetrics(1, #"etcd_swift_setting{name="backup-url",value="none"} 1"#)
    },
    Fault("auth-disabled", .problem, "set on b") { $0.setMetrics(1, "etcd_swift_auth_missing 1") },
    Fault("require-auth-missing", .warning) {
        $0.setMetrics(0, #"etcd_swift_setting{name="require-auth",value="implied"} 1"#)
    },
    Fault("revocations-differ", .warning, "of b lack the serial number 0a") {
        let lists = "etcd_swift_tls_revocations{side=\"client\"} 0\n"
        $0.setMetrics(0, lists + lists + #"etcd_swift_tls_revoked{serial="0a",side="client"} 1"#)
        $0.setMetrics(1, lists + lists)
    },
    Fault("client-certificate", .warning, "serial number 0b", "used on c") {
        let labels = #"file="use by a client",name="0b",serial="0b",side="client""#
        let end = $0.now + 29 * 86_400
        $0.setMetrics(2, "etcd_swift_tls_certificate_expiry_timestamp_seconds{\(labels)} \(end)")
    },
    Fault("lease-leak", .warning, "3000 leases; of 32 sampled leases, 31 have no keys") {
        $0.leases.count = 3_000
        $0.leases.sampled = 32
        $0.leases.unused = Array(100..<131)
    },
    Fault("failed-writes", .warning, "3 in 2 s") {
        $0.setMetrics(
            0, "etcd_server_proposals_failed_total 9",
            earlier: "etcd_server_proposals_failed_total 6")
    },
    Fault("slow-requests", .warning, "500 in 60 minutes") {
        $0.setMetrics(
            0, "etcd_server_slow_apply_total 500", earlier: "etcd_server_slow_apply_total 500")
    },
    Fault("peers-disconnected", .problem, "b has no connection") {
        let page = """
            etcd_network_active_peers{Local="2",Remote="1"} 1
            etcd_network_active_peers{Local="2",Remote="3"} 0
            """
        $0.setMetrics(1, page, earlier: page)
    },
    Fault("peers-disconnected", .problem, "c has no connection") {
        // etcd omits a peer that it has never reached.
        let page = "etcd_network_active_peers{Local=\"3\",Remote=\"1\"} 1"
        $0.setMetrics(2, page, earlier: page)
    },
    Fault("slow-network", .warning, "18 of 20 round trips") {
        $0.setMetrics(
            0,
            """
            etcd_network_peer_round_trip_time_seconds_bucket{To="2",le="0.2048"} 2
            etcd_network_peer_round_trip_time_seconds_count{To="2"} 20
            """)
    },
    Fault("clusters-differ", .problem, "x:1: cluster a, y:1: cluster b") {
        $0.addEndpoint("x:1", cluster: 10, member: 1, lists: 1)
        $0.addEndpoint("y:1", cluster: 11, member: 2, lists: 2)
    },
    Fault("duplicate-member", .problem, "x:1: member 1", "y:1: member 1") {
        for address in ["x:1", "y:1"] { $0.addEndpoint(address, member: 1, lists: 1) }
        $0.copies = $0.endpoints
    },
    Fault("members-differ", .problem, "x:1 lists 1 member, but not 2") {
        $0.addEndpoint("y:1", member: 2, lists: 1, 2, 3)
        $0.addEndpoint("x:1", member: 1, lists: 1)
        $0.members[0].hash?.hash = 8
    },
    Fault("cluster-id-mismatch", .problem, "member 9 of cluster c2", "has 2000 v3 keys") {
        $0 = .healthy("a")
        $0.setMetrics(0, #"etcd_swift_foreign_peer{member_id="9",cluster_id="c2"} 1"#)
    },
    Fault("cluster-id-mismatch", .warning) {
        $0.setMetrics(0, #"etcd_swift_foreign_peer{member_id="9",cluster_id="c2"} 1"#)
    },
    Fault("write-failed", .problem, "timeout") { $0.members[1].proposal = .failed("timeout") },
    Fault("advertised-url", .warning, "10.0.0.1:2379, but advertises http://0.0.0.0:2379") {
        $0.members[0].endpoint = "10.0.0.1:2379"
        $0.members[0].clientURLs = ["http://0.0.0.0:2379"]
    },
    Fault("read-failed", .problem, "timeout") { $0.members[1].read = .failed("timeout") },
    Fault("force-new-cluster", .problem) { $0.setMetrics(0, "etcd_swift_force_new_cluster 1") },
    Fault("force-new-cluster", .warning, "command line") {
        $0 = .healthy("a")
        $0.members[0].hasForceFlag = true
    },
    Fault("disk-low", .problem, "2.0 MB free for the WAL") {
        $0.setMetrics(0, #"etcd_swift_disk_available_bytes{directory="wal"} 2e6"#)
    },
    Fault("disk-low", .warning, "300 MB free for the database") {
        $0.setMetrics(0, #"etcd_swift_disk_available_bytes{directory="data"} 3e8"#)
    },
    Fault("files-missing", .problem) { $0.setMetrics(0, "etcd_swift_files_missing 1") },
    Fault("disk-full", .problem) {
        $0.setMetrics(0, "etcd_swift_disk_full 1")
        $0.members[0].healthError = "ALARM NOSPACE"
    },
    Fault("space-low", .problem, "(99 %)") { $0.members[0].status?.dbSizeInUse = 99 << 20 },
    Fault("peer-handshake", .problem, "from a to b") {
        $0.setMetrics(
            0,
            """
            etcd_network_active_peers{Local="1",Remote="2"} 1
            etcd_network_active_peers{Local="1",Remote="3"} 1
            etcd_swift_peer_handshake_failing{member_id="2"} 1
            """)
    },
    Fault("join-user-invalid", .warning) { $0.setMetrics(0, "etcd_swift_join_user_invalid 1") },
    Fault("later-backups", .warning, "is 1 on a") { $0.setBackups(0, "later_lines 1") },
    Fault("not-measured", .unknown, "c: refused; the state of the peer connections is unknown") {
        $0.silence(2)
        for place in 0..<2 { $0.members[place].metrics = nil }
        for place in 0..<2 { $0.members[place].status?.dbSizeQuota = 0 }
        $0.derivePeerViews()
    },
    Fault("not-measured", .unknown, "linearizable read") {
        for place in 0..<3 { $0.members[place].read = .notTried }
    },
    Fault("stalled", .problem, "entry 90 of 95") {
        $0.setMetrics(0, "", earlier: "etcd_server_proposals_committed_total 95")
        let page = "etcd_server_proposals_applied_total 90"
        $0.setMetrics(1, page, earlier: page)
    },
    Fault("backups-fail", .problem, "34 failures in a row") {
        for place in 0..<3 { $0.setBackups(place, "consecutive_failures 34") }
    },
    Fault("backups-fail", .warning, "on b") {
        $0.setBackups(0)
        $0.setBackups(1, "consecutive_failures 34")
    },
    Fault("backup-overdue", .problem, "no backup for 10000 s") { $0.setBackups(0, age: 10_000) },
    Fault("backup-overdue", .problem, "no backup for 3600 s") {
        $0.setMetrics(0, "etcd_swift_backup_interval_seconds 60")
    },
    Fault("archive-lags", .problem, "the last 61 s") {
        $0.setBackups(0)
        $0.setArchive(1, lag: 61)
    },
    Fault("archive-lags", .warning, "the last 300 s") {
        $0.setArchive(0, lag: 60)
        $0.setArchive(1, lag: 300)
    },
    Fault("revision-went-back", .problem, "is 1 on a") { $0.setBackups(0, "revision_went_back 1") },
    Fault("backup-keys-differ", .warning, "no encryption on b; one set of keys on a") {
        $0.setBackups(0, "recipients_hash 7")
        $0.setBackups(1)
    },
    Fault("backups-of-others", .note, "is 2 on a") { $0.setBackups(0, "other_lines 2") },
    Fault("corrupt", .problem, "any member made since the last clean check are suspect") {
        $0.setBackups(0, "unusable 0")
        $0.alarms = [AlarmMember(memberID: 0, alarm: .corrupt)]
    },
    Fault("backups-lost", .warning, "is 3 on a") { $0.setBackups(0, "unusable 3") },
    Fault("backup-store-full", .warning, "is 1 on a") { $0.setBackups(0, "store_full 1") },
    Fault("failed-reads", .warning, "4 in 2 s") {
        $0.setMetrics(0, "etcd_server_read_indexes_failed_total 4")
    },
    // The clients have almost used up their share.
    Fault("descriptors-low", .warning, "49000 of 65536") {
        $0.setMetrics(0, "process_open_fds 49000\nprocess_max_fds 65536")
    },
    Fault("slow-watchers", .warning, "7 are behind") {
        let page = "etcd_debugging_mvcc_slow_watcher_total 7"
        $0.setMetrics(0, page, earlier: page)
    },
    Fault("audit-log-failing", .problem, "writable is 0") {
        $0.setMetrics(0, "etcd_swift_audit_log_writable 0")
    },
    Fault("repair-pending", .problem, "is 1") { $0.setMetrics(0, "etcd_swift_repair_pending 1") },
    Fault("repair-login-missing", .note, "--join-user") {
        $0.setMetrics(0, "etcd_swift_repair_login_missing 1")
    },
    Fault("other-history", .problem, "m9 has 300 keys at revision 301") {
        $0.setMetrics(
            0, "etcd_swift_other_history{member=\"m9\",holds=\"300 keys at revision 301\"} 1")
    },
    Fault("database-replaced", .problem, "is above 0") {
        $0.setMetrics(0, "etcd_swift_kept_databases 1")
    },
    Fault("repaired", .warning, "less than a day ago") {
        $0.setMetrics(0, "etcd_swift_repair_last_timestamp_seconds \($0.now - 60)")
    },
    Fault("tls-files-invalid", .problem, "is not 0") {
        $0.setMetrics(0, "etcd_swift_tls_reload_failing{side=\"peer\"} 1")
    },
    Fault("v2-read-only", .note, "is 0 on a") {
        $0.setMetrics(0, "etcd_swift_v2_keys_writable 0", earlier: "etcd_swift_v2_keys_writable 0")
    },
    Fault("not-measured", .note, "not compacted the same") {
        $0.members[2].hash?.compactRevision = 4_500
    },
    Fault("not-measured", .unknown, "no page") {
        $0.gaps = [.init(subject: "x", reason: "no page", next: .shell("x"), isEssential: true)]
    },
    Fault("not-measured", .note, "denied") {
        $0.gaps = [.init(subject: "leases", reason: "denied", next: .client("x"))]
    },
]

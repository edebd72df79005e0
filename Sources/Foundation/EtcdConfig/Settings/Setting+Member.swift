//  The settings of section Member.

import RuntimeCore

extension Setting {
    private static let ownDatabase = "this program's storage engine does not need it"

    static let member: [Setting] = [
        Setting(
            "name", .string, "default", .member,
            "Name of this member, as it appears in --initial-cluster."),
        Setting("data-dir", .string, "${name}.etcd", .member, "Path of the data directory."),
        Setting(
            "wal-dir", .string, "", .member,
            "Separate directory for the WAL. If empty, the WAL is in the data directory."),
        Setting(
            "snapshot-count", .uint(bits: 64), "100000", .member,
            "Number of applied entries after which a snapshot is written to disk."),
        Setting(
            "snapshot-catchup-entries", .uint(bits: 64), "5000", .member,
            "If set, a member that lacks more entries gets a snapshot, even if that is larger.",
            aliases: [
                "experimental-snapshot-catchup-entries", "experimental-snapshot-catch-up-entries",
            ]),
        Setting(
            "heartbeat-interval", .uint(bits: 64), "100", .member,
            "Time in milliseconds between heartbeats of the leader."),
        Setting(
            "election-timeout", .uint(bits: 64), "1000", .member,
            "Time in milliseconds without a heartbeat before an election; at least 5 heartbeat "
                + "intervals."),
        Setting(
            "initial-election-tick-advance", .bool, "true", .member,
            "Shorten the election timeout once at startup, so that a leader is elected sooner."),
        Setting(
            "leader-priority", .int, "0", .member,
            "Preference for this member as leader, from -100 to 100. A healthy voting member with "
                + "the highest value leads."),
        Setting(
            "proactive-leader-changes", .bool, "true", .member,
            "Replace a dead, slow or lower-priority leader sooner than etcd does."),
        Setting(
            "auto-repair", .bool, "true", .member,
            "Repair corrupted files automatically, from this member's WAL or from the other "
                + "members."),
        Setting(
            "auto-repair-limit", .uint(bits: 64), "5", .member,
            "Maximum number of automatic repairs in 24 hours. After that, corruption stops the "
                + "member."),
        Setting(
            "scrub-interval", .duration, "1h", .member,
            "Time between background scans of the WAL and the database for corruption. 0 turns "
                + "them off."),
        Setting(
            "listen-peer-urls", .urls, "http://localhost:2380", .member,
            "URLs to listen on for connections from other members."),
        Setting(
            "listen-client-urls", .urls, "http://localhost:2379", .member,
            "URLs to listen on for connections from clients."),
        Setting(
            "listen-client-http-urls", .urls, "", .member,
            "URLs to listen on for HTTP clients only, without gRPC."),
        Setting(
            "max-snapshots", .uint(bits: 64), "5", .member,
            "Number of snapshot files to keep. 0 keeps all.",
            deprecation: "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
        Setting(
            "max-wals", .uint(bits: 64), "5", .member,
            "Number of WAL files to keep. 0 keeps all."),
        Setting(
            "max-request-bytes", .uint(bits: 64), "1572864", .member,
            "Maximum size of a client request in bytes."),
        Setting(
            "max-learners", .int, "1", .member,
            "Maximum number of learners (non-voting members) in the cluster."),
        Setting(
            "emulated-version", .choice(["auto"] + ProgramVersion.emulated.map(\.majorMinor)),
            "auto", .member,
            "The etcd release that the member acts as, 3.3 to 3.7; auto keeps the version of an "
                + "existing cluster. To upgrade the cluster version, set a newer release on all "
                + "members."),
        Setting(
            "socket-reuse-port", .bool, "false", .member,
            "Set SO_REUSEPORT on listening sockets.",
            support: .accepted("it is never set in this release"),
            yaml: .at("socket-options.reuse-port")),
        Setting(
            "socket-reuse-address", .bool, "false", .member,
            "Set SO_REUSEADDR on listening sockets.",
            support: .accepted("it is always set in this release"),
            yaml: .at("socket-options.reuse-address")),
    ]

    static let memberLimits: [Setting] = [
        Setting(
            "quota-backend-bytes", .int, "0", .member,
            "Space quota: bytes in use in the v3 database at which the NOSPACE alarm is raised. 0 "
                + "means 2 GiB."),
        Setting(
            "backend-bbolt-freelist-type", .string, "map", .member,
            "Free list of the v3 database: map or array.", support: .accepted(ownDatabase),
            aliases: ["experimental-backend-bbolt-freelist-type"]),
        Setting(
            "backend-batch-interval", .duration, "0s", .member,
            "Maximum time between commits of the v3 database. 0 means 100ms."),
        Setting(
            "backend-batch-limit", .int, "0", .member,
            "Maximum number of operations between commits of the v3 database. 0 means 10000."),
        Setting(
            "bootstrap-defrag-threshold-megabytes", .uint(bits: 64), "0", .member,
            "Defragment the v3 database at startup if that frees this many megabytes. 0 turns it "
                + "off.",
            aliases: ["experimental-bootstrap-defrag-threshold-megabytes"]),
        Setting(
            "max-txn-ops", .uint(bits: 64), "128", .member,
            "Maximum number of operations in one v3 transaction."),
        Setting(
            "max-concurrent-streams", .uint(bits: 32), "4294967295", .member,
            "Maximum number of open gRPC streams on one client connection."),
        Setting(
            "grpc-keepalive-min-time", .duration, "5s", .member,
            "Minimum time that a gRPC client must leave between its pings."),
        Setting(
            "grpc-keepalive-interval", .duration, "2h", .member,
            "Time between pings to gRPC clients. 0 turns them off."),
        Setting(
            "grpc-keepalive-timeout", .duration, "20s", .member,
            "Timeout of a ping to a gRPC client."),
        Setting(
            "enable-grpc-gateway", .bool, "true", .member,
            "Serve the v3 API as JSON over HTTP."),
        Setting(
            "raft-read-timeout", .duration, "5s", .member,
            "Timeout of reads on peer connections.",
            support: .accepted("it is always 5s in this release"), yaml: .nowhere),
        Setting(
            "raft-write-timeout", .duration, "5s", .member,
            "Timeout of writes on peer connections.",
            support: .accepted("it is always 5s in this release"), yaml: .nowhere),
        Setting(
            "memory-mlock", .bool, "false", .member,
            "Lock the v3 database into memory.", support: .accepted(ownDatabase),
            aliases: ["experimental-memory-mlock"]),
        Setting(
            "feature-gates", .gates, "", .member,
            "Feature gates as NAME=true or NAME=false, comma separated."),
        Setting(
            "next-cluster-version-compatible", .bool, "false", .member,
            "Let a member of release 3.4 join a cluster of release 3.5.",
            support: .accepted("this release can always join 3.4 and 3.5 clusters")
        ),
    ]
}

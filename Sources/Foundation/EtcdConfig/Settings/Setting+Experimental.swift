//  The settings of sections Experimental and Unsafe, and those for the integrity of the v3
//  database.

extension Setting {
    static let integrity: [Setting] = [
        Setting(
            "corrupt-check-time", .duration, "0s", .experimental,
            "Time between etcd's corruption checks, which compare the members' data. 0 turns them "
                + "off.",
            aliases: ["experimental-corrupt-check-time"]),
        Setting(
            "compare-interval", .duration, "1h", .experimental,
            "Time between checks for data inconsistency, which compare this member's keys with the "
                + "majority. 0 turns them off."),
        Setting(
            "compact-hash-check-time", .duration, "1m", .experimental,
            "Time between checks for a compaction, which CompactHashCheck follows by a comparison.",
            aliases: ["experimental-compact-hash-check-time"]),
        Setting(
            "compaction-batch-limit", .int, "0", .experimental,
            "Maximum number of revisions that one step of a compaction deletes. 0 means 1000.",
            aliases: ["experimental-compaction-batch-limit"]),
        Setting(
            "compaction-sleep-interval", .duration, "0s", .experimental,
            "Pause between the steps of a compaction. 0 means 10ms.",
            aliases: ["experimental-compaction-sleep-interval"]),
        Setting(
            "watch-progress-notify-interval", .duration, "0s", .experimental,
            "Time between progress notifications to v3 watchers. 0 means 10m.",
            aliases: ["experimental-watch-progress-notify-interval"]),
        Setting(
            "downgrade-check-time", .duration, "5s", .experimental,
            "Time between checks whether a downgrade is complete.",
            support: .accepted("the leader always checks this every 4s"),
            aliases: ["experimental-downgrade-check-time"]),
    ]

    static let experimental: [Setting] =
        formerGates + [
            Setting(
                "experimental-enable-v2v3", .string, "", .experimental,
                "Serve the v2 API from v3 keys under this prefix.",
                support: .unsupported("the v2 API has its own store")),
            Setting(
                "experimental-v3demo", .bool, "false", .experimental,
                "Serve the v3 API of etcd 2.3.",
                support: .accepted("the v3 API is served on the client port")),
            Setting(
                "experimental-gRPC-addr", .string, "127.0.0.1:2378", .experimental,
                "Address of the v3 API of etcd 2.3.",
                support: .accepted("the v3 API is served on the client port")),
        ]

    private static let formerGates = FeatureGate.allCases.compactMap { gate in
        gate.formerFlag.map {
            Setting(
                $0, .bool, String(gate.isEnabledByDefault), .experimental,
                "Deprecated form of --feature-gates=\(gate.rawValue)=true.")
        }
    }

    static let unsafe: [Setting] = [
        Setting(
            "force-new-cluster", .bool, "false", .unsafe,
            "For disaster recovery: keep the data, and remove all other members from the cluster. "
                + "Writes that this member has not received are lost."),
        Setting(
            "unsafe-no-fsync", .bool, "false", .unsafe,
            "Skip fsync, so that a power failure loses acknowledged writes.",
            support: .accepted("this release always calls fsync")),
    ]
}

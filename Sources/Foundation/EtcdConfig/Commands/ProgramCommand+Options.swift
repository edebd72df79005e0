//  The options of commands that are not settings of a member.

extension ProgramCommand {
    static let healthcheckOptions: [ToolFlag] = [
        .text("endpoints", "Client URLs, comma separated.", placeholder: "URLS"),
        .boolean(
            "serializable", "Check only the member itself, so that it passes even without a quorum."
        ),
        .text("timeout", "Timeout of the requests; 5s by default.", placeholder: "TIME"),
        .text(
            "cacert", "CA certificates that verify the members; by default, those of the system.",
            placeholder: "FILE"),
        .text("cert", "Client certificate to present to the members.", placeholder: "FILE"),
        .text("key", "Private key for --cert.", placeholder: "FILE"),
        .boolean("insecure-skip-tls-verify", "Do not verify the members' certificates."),
    ]

    static let discoveryOptions: [ToolFlag] = [
        .text("size", "Number of members of the new cluster.", placeholder: "N"),
        .text(
            "endpoints", "Client URLs of the running cluster; http://127.0.0.1:2379 by default.",
            placeholder: "LIST"),
        .text(
            "protocol",
            "Discovery protocol. v3, the default, creates a token for --discovery-token (etcd 3.6 "
                + "and later). v2 creates a URL for --discovery (etcd 2.0 to 3.6).",
            placeholder: "v2|v3"
        ),
        .text("token", "Token to use instead of a random one."),
        .text(
            "user", "User for authentication with the running cluster.",
            placeholder: "NAME[:PASSWORD]"),
        .text("password", "Password of --user."),
        .text(
            "cacert", "CA certificates that verify the running cluster.",
            placeholder: "FILE"),
        .text("cert", "Client certificate to present to the running cluster.", placeholder: "FILE"),
        .text("key", "Private key for --cert.", placeholder: "FILE"),
        .boolean("insecure-skip-tls-verify", "Do not verify the cluster's certificate."),
    ]

    /// The options of `gateway start`, with the same descriptions as in etcd.
    static let gatewayOptions: [ToolFlag] = [
        .text(
            "discovery-srv", "DNS domain used to bootstrap initial cluster", placeholder: "DOMAIN"),
        .text("discovery-srv-name", "service name to query when using DNS discovery"),
        .list("endpoints", "comma separated etcd cluster endpoints", initial: "127.0.0.1:2379"),
        .boolean("insecure-discovery", "accept insecure SRV records"),
        .text("listen-addr", "listen address", initial: "127.0.0.1:23790", placeholder: "ADDRESS"),
        .duration(
            "retry-delay", "duration of delay before retrying failed endpoints", initial: "1m0s"),
        .text(
            "trusted-ca-file",
            "path to the client server TLS CA file for verifying the discovered endpoints "
                + "when discovery-srv is provided.", placeholder: "FILE"),
    ]

    private static let configFile = ToolFlag.text(
        "config-file",
        "Configuration of the member; by default, the ETCD_* variables and the settings of its "
            + "systemd service.", placeholder: "PATH")
    private static let memberDirectory = ToolFlag.text(
        "data-dir", "Data directory of the member; by default, that of its configuration.",
        placeholder: "DIR")

    /// The options of all commands that use a backup store.
    package static let storeOptions = [configFile] + S3Settings.flags
    /// The options of the commands that work on the store of this machine's member.
    package static let memberStoreOptions = [memberDirectory] + storeOptions
    package static let checkOptions = [memberDirectory, walDirectory, configFile]

    /// The options of the commands that read encrypted backups.
    package static let keyOptions: [ToolFlag] = [
        .list("identity-file", "Files of age-keygen with the secret keys for encrypted backups."),
        .boolean("allow-unencrypted", "Use unencrypted files where encrypted ones are expected."),
    ]

    /// The options with which `recover` compares the member with its backups.
    package static let recoverOptions =
        [.boolean("discard-newer", "Recover even if the backup store has newer writes.")]
        + storeOptions

    /// The options of `snapshot restore` that etcdutl lacks, besides those that select a backup.
    package static let memberRestoreOptions: [ToolFlag] =
        keyOptions + [
            .boolean(
                "move-aside", "Keep existing data in a subdirectory, and restore in its place."),
            .boolean("discard-newer", "Restore even if the other members still serve clients."),
            .boolean(
                "dry-run", "Download and verify the backup, print a report, and change nothing."),
        ]

    /// The options of `snapshot restore` for point-in-time recovery.
    package static let restorePointOptions: [ToolFlag] = [
        .text(
            "at",
            "With a URL, restore the state at this time, such as 2026-12-22T07:00Z or \"10m "
                + "ago\". Without an archive, it must be the time of a backup.",
            initial: "latest", placeholder: "TIME"),
        .unsigned(
            "revision", "With a URL, restore the state right after this revision was written."),
        .unsigned(
            "index", "With a URL, restore the state right after the Raft entry with this index."),
        .text(
            "output", "Write an unencrypted snapshot file instead of a data directory.",
            placeholder: "FILE"),
    ]

    // The options below are used only for the manual page and for completions. Their commands parse
    // flags by their own definitions, which have etcd's descriptions.

    static let clientOptions: [ToolFlag] = [
        .text(
            "endpoints", "Client URL of the member; 127.0.0.1:2379 by default.", placeholder: "LIST"
        ),
        .text("cacert", "CA certificates that verify the member.", placeholder: "FILE"),
        .text("cert", "Client certificate to present to the member.", placeholder: "FILE"),
        .text("key", "Private key for --cert.", placeholder: "FILE"),
        .boolean("insecure-skip-tls-verify", "Do not verify the member's certificate."),
        .text("user", "User for authentication.", placeholder: "NAME[:PASSWORD]"),
        .text("password", "Password of --user."),
    ]

    static let diagnoseOptions: [ToolFlag] = [
        .text("write-out", "Format of the output.", placeholder: "simple|json"),
        .text(
            "data-dir", "Examine this data directory of a stopped member instead of a cluster.",
            placeholder: "DIR"),
        .text(
            "config-file",
            "Configuration file of the stopped member, for its data directory, quota and "
                + "certificates.",
            placeholder: "PATH"),
        .boolean("compare", "Compare the keys of all members, even if they use more than 256 MiB."),
    ]

    static let dataDirectory = ToolFlag.text(
        "data-dir", "The data directory; required.", placeholder: "DIR")

    static let walDirectory = ToolFlag.text(
        "wal-dir", "WAL directory, if it is not in the data directory.", placeholder: "DIR")

    static let restoreOptions: [ToolFlag] =
        memberRestoreOptions + restorePointOptions + [
            .text("data-dir", "The data directory to create.", placeholder: "DIR"), walDirectory,
            .text(
                "line", "ID of the backup line, if the URL has several.",
                placeholder: "ID"),
            .text("name", "Name of the member."),
            .text("initial-cluster", "All members as NAME=URL.", placeholder: "LIST"),
            .text("initial-cluster-token", "Unique name for the restored cluster."),
            .text(
                "initial-advertise-peer-urls",
                "URLs at which the other members connect to this member.",
                placeholder: "URLS"),
            .text(
                "bump-revision",
                "How much to raise the latest revision, so that watchers notice the restore. The "
                    + "default is 0. For a URL, an older backup or a corrupted WAL, it is a "
                    + "billion above all known revisions.", placeholder: "N"),
            .boolean(
                "mark-compacted",
                "Compact the history up to the raised revision; needs --bump-revision."),
            .boolean(
                "skip-checksums", "Restore a corrupted database. Keys may be wrong or missing."),
            .boolean(
                "skip-hash-check", "Accept a database file that was copied from a data directory."),
        ]
}

//  The options of commands that are not settings of a member.

extension ProgramCommand {
    static let healthcheckOptions: [Option] = [
        Option(name: "endpoints", value: "URLS", help: "Client URLs, comma separated."),
        Option(
            name: "serializable", value: "",
            help: "Check the member itself, even without a quorum."),
        Option(name: "timeout", value: "TIME", help: "Timeout of the requests; 5s by default."),
        Option(
            name: "cacert", value: "FILE",
            help: "Authorities that sign the members' certificates; the system's by default."),
        Option(name: "cert", value: "FILE", help: "Certificate to show to the members."),
        Option(name: "key", value: "FILE", help: "Key of that certificate."),
        Option(
            name: "insecure-skip-tls-verify", value: "",
            help: "Do not verify the members' certificates."),
    ]

    static let discoveryOptions: [Option] = [
        Option(name: "size", value: "N", help: "Number of members of the new cluster."),
        Option(
            name: "endpoints", value: "LIST",
            help: "Client URLs of the running cluster; http://127.0.0.1:2379 by default."),
        Option(
            name: "protocol", value: "v2|v3",
            help: "v2: a token for --discovery (etcd 2.0 to 3.6). v3, the default: one for "
                + "--discovery-token and --discovery-endpoints (etcd 3.6 on)."),
        Option(name: "token", value: "TEXT", help: "The token, instead of a random one."),
        Option(
            name: "user", value: "NAME[:PASSWORD]", help: "Log in to the running cluster."),
        Option(name: "password", value: "TEXT", help: "Password of --user."),
        Option(
            name: "cacert", value: "FILE",
            help: "Authorities that sign the running cluster's certificates."),
        Option(name: "cert", value: "FILE", help: "Certificate to show to it."),
        Option(name: "key", value: "FILE", help: "Key of that certificate."),
        Option(
            name: "insecure-skip-tls-verify", value: "", help: "Do not verify its certificate."),
    ]

    /// With etcd's texts, since `gateway start --help` is identical to etcd's.
    static let gatewayOptions: [Option] = [
        Option(
            name: "discovery-srv", value: "DOMAIN",
            help: "DNS domain used to bootstrap initial cluster"),
        Option(
            name: "discovery-srv-name", value: "TEXT",
            help: "service name to query when using DNS discovery"),
        Option(
            name: "endpoints", value: "LIST",
            help: "comma separated etcd cluster endpoints (default [127.0.0.1:2379])"),
        Option(name: "insecure-discovery", value: "", help: "accept insecure SRV records"),
        Option(
            name: "listen-addr", value: "ADDRESS",
            help: "listen address (default \"127.0.0.1:23790\")"),
        Option(
            name: "retry-delay", value: "TIME",
            help: "duration of delay before retrying failed endpoints (default 1m0s)"),
        Option(
            name: "trusted-ca-file", value: "FILE",
            help: "path to the client server TLS CA file for verifying the discovered endpoints "
                + "when discovery-srv is provided."),
    ]

    static let clientOptions: [Option] = [
        Option(
            name: "endpoints", value: "LIST",
            help: "Client URL of the member; 127.0.0.1:2379 by default."),
        Option(name: "cacert", value: "FILE", help: "Authorities that sign its certificate."),
        Option(name: "cert", value: "FILE", help: "Certificate to show to it."),
        Option(name: "key", value: "FILE", help: "Key of that certificate."),
        Option(
            name: "insecure-skip-tls-verify", value: "", help: "Do not verify its certificate."),
        Option(name: "user", value: "NAME[:PASSWORD]", help: "Log in."),
        Option(name: "password", value: "TEXT", help: "Password of --user."),
    ]

    static let diagnoseOptions: [Option] = [
        Option(name: "write-out", value: "simple|json", help: "Format of the output."),
        Option(
            name: "data-dir", value: "DIR",
            help: "Data directory of a stopped member, to examine instead of a cluster."),
        Option(
            name: "config-file", value: "PATH",
            help: "Settings file of the stopped member: its directory, quota and certificates."),
        Option(
            name: "compare", value: "",
            help: "Compare the keys of all members, also if they use more than 256 MiB."),
    ]

    static let dataDirectory = Option(
        name: "data-dir", value: "DIR", help: "The data directory; required.")

    static let directoryOptions: [Option] = [
        dataDirectory,
        Option(
            name: "wal-dir", value: "DIR", help: "Directory of the log, if it has one of its own."),
    ]

    /// Of an S3-compatible store with backups.
    static let storeOptions = [
        Option(
            name: "backup-s3-endpoint", value: "URL",
            help: "The store; AWS_ENDPOINT_URL by default."),
        Option(
            name: "backup-s3-region", value: "TEXT",
            help: "Region of the bucket; AWS_REGION by default."),
        Option(
            name: "backup-s3-credentials-file", value: "PATH",
            help: "File with the keys of the store; AWS_ACCESS_KEY_ID and others by default."),
    ]

    static let restoreOptions: [Option] =
        directoryOptions + [
            Option(
                name: "at", value: "TIME",
                help: "Which backup of a URL: the newest one until this time, such as "
                    + "2026-12-22T07:00Z; the latest by default."),
            Option(
                name: "line", value: "ID",
                help: "Which line of history, if the URL has backups of several."),
            Option(name: "name", value: "TEXT", help: "Name of the member."),
            Option(name: "initial-cluster", value: "LIST", help: "All members as NAME=URL."),
            Option(
                name: "initial-cluster-token", value: "TEXT",
                help: "Token that distinguishes clusters."),
            Option(
                name: "initial-advertise-peer-urls", value: "URLS",
                help: "URLs under which other members reach this one."),
            Option(
                name: "bump-revision", value: "N",
                help: "How much to raise the latest revision, so that watchers notice; a billion "
                    + "for a URL, otherwise 0."),
            Option(
                name: "mark-compacted", value: "",
                help: "Compact the history up to the raised revision; needs --bump-revision."),
            Option(
                name: "skip-hash-check", value: "",
                help: "Take a file that was copied from a data directory."),
        ]
}

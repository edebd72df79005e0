//  The settings of section Clustering, including discovery and compaction.

extension Setting {
    static let clustering: [Setting] = [
        Setting(
            "initial-advertise-peer-urls", .urls, "http://localhost:2380", .clustering,
            "URLs at which the other members connect to this member."),
        Setting(
            "initial-cluster", .string, "${name}=${initial-advertise-peer-urls}", .clustering,
            "All members as NAME=URL, comma separated. Applies only to an empty data directory."
        ),
        Setting(
            "initial-cluster-state", .choice(["new", "existing", "auto"]), "new", .clustering,
            "How a member without data starts: 'new' bootstraps a cluster, 'existing' joins one, "
                + "and 'auto' asks the other members whether to bootstrap, join or replace its "
                + "old membership."),
        Setting(
            "initial-cluster-token", .string, "etcd-cluster", .clustering,
            "Unique name for the bootstrap, which separates clusters that use the same addresses."),
        Setting(
            "advertise-client-urls", .urls, "http://localhost:2379", .clustering,
            "URLs at which clients connect to this member. Required with --listen-client-urls."),
        Setting(
            "strict-reconfig-check", .bool, "true", .clustering,
            "Reject membership changes that would lose the quorum."),
        Setting(
            "pre-vote", .bool, "true", .clustering,
            "Use Raft's pre-vote, so that a member that reconnects does not cause an election."),
        Setting(
            "enable-v2", .bool, "", .clustering,
            "Unset, the v2 API is served, and v3 authentication protects it. false turns it off. "
                + "true opens it to all clients despite v3 authentication, as in etcd."),
        Setting(
            "v2-deprecation",
            .choice([
                "not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone",
            ]),
            "write-only", .clustering, "Stage of the v2 API's removal.",
            support: .accepted("the v2 API is always available; --enable-v2=false turns it off"),
            deprecation: "--v2-deprecation is deprecated and scheduled for removal in v3.8. The "
                + "default value is enforced, ignoring user input."),
        Setting(
            "auto-compaction-mode", .string, "periodic", .clustering,
            "When old revisions are compacted: periodic (by age), revision (by count), or quota "
                + "(by age, but only once half of the quota is in use)."),
        Setting(
            "auto-compaction-retention", .string, "0", .clustering,
            "How much history automatic compaction keeps: an age, or a number of revisions. 0 "
                + "keeps all.",
            aliases: ["experimental-auto-compaction-retention"]),
    ]

    static let discovery: [Setting] = [
        Setting(
            "discovery", .string, "", .clustering,
            "URL of a v2 discovery service, with its token, for the bootstrap."),
        Setting(
            "discovery-fallback", .choice(["exit", "proxy"]), "proxy", .clustering,
            "What to do if v2 discovery finds that the cluster is full: exit, or run as a v2 proxy."
        ),
        Setting(
            "discovery-proxy", .string, "", .clustering,
            "HTTP proxy for requests to the v2 discovery service."),
        Setting(
            "discovery-srv", .string, "", .clustering,
            "DNS domain whose SRV records list the members, for the bootstrap."),
        Setting(
            "discovery-srv-name", .string, "", .clustering,
            "Suffix of the SRV service name, for several clusters in one domain."),
        Setting(
            "discovery-token", .string, "", .clustering, "Token of the v3 discovery service.",
            yaml: .at("discovery-config.token")),
        Setting(
            "discovery-endpoints", .list, "", .clustering,
            "Endpoints of the v3 discovery service.",
            yaml: .at("discovery-config.client.endpoints")),
        tuning(
            "discovery-dial-timeout", .duration, "2s", "client.dial-timeout",
            "Timeout for connecting to the v3 discovery service."),
        tuning(
            "discovery-request-timeout", .duration, "5s", "client.request-timeout",
            "Timeout of one request to the v3 discovery service."),
        tuning(
            "discovery-keepalive-time", .duration, "2s", "client.keepalive-time",
            "Time between pings to the v3 discovery service."),
        tuning(
            "discovery-keepalive-timeout", .duration, "6s", "client.keepalive-timeout",
            "Timeout of a ping to the v3 discovery service."),
        tuning(
            "discovery-insecure-transport", .bool, "true", "client.secure.insecure-transport",
            "Connect to the v3 discovery service without TLS."),
        tuning(
            "discovery-insecure-skip-tls-verify", .bool, "false",
            "client.secure.insecure-skip-tls-verify",
            "Do not verify the v3 discovery service's certificate."),
        tuning(
            "discovery-cert", .string, "", "client.secure.cert",
            "Client certificate to present to the v3 discovery service."),
        tuning(
            "discovery-key", .string, "", "client.secure.key",
            "Private key for --discovery-cert."),
        tuning(
            "discovery-cacert", .string, "", "client.secure.cacert",
            "CA certificates that verify the v3 discovery service."),
        tuning(
            "discovery-user", .string, "", "client.auth.username",
            "User name for the v3 discovery service, or user:password."),
        tuning(
            "discovery-password", .string, "", "client.auth.password",
            "Password of --discovery-user."),
    ]

    private static func tuning(
        _ name: String, _ kind: SettingKind, _ standard: String, _ key: String, _ help: String
    ) -> Setting {
        Setting(
            name, kind, standard, .clustering, help,
            yaml: .at("discovery-config.\(key)"))
    }
}

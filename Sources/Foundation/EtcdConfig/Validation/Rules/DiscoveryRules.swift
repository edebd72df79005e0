//  Rules for the discovery of the members of a new cluster.

struct DiscoveryRules {
    private static let serviceSettings = ["discovery", "discovery-proxy"]
    private static let registrySettings = [
        "discovery-token", "discovery-endpoints", "discovery-cert", "discovery-key",
        "discovery-cacert", "discovery-user", "discovery-password",
    ]

    let settings: Settings
    let member: ConfiguredMember
    let findings: ConfigDiagnostics

    func check() {
        if Self.serviceSettings.contains(where: settings.hasText),
            let other = Self.registrySettings.first(where: settings.hasText)
        {
            findings.error(
                other,
                "both v2 discovery settings (discovery, discovery-proxy) and v3 discovery settings "
                    + "(\(Self.registrySettings.joined(separator: ", "))) are set")
        }
        if settings.hasText("discovery-token") != settings.hasText("discovery-endpoints") {
            findings.error(
                settings.hasText("discovery-token") ? "discovery-endpoints" : "discovery-token",
                "both --discovery-token and --discovery-endpoints must be set")
        }
        // etcd 3.6 ignores it in a YAML file; its sample file contains it.
        let fallback = settings.origin("discovery-fallback")
        if settings.hasText("discovery-endpoints"), settings.hasText("discovery-fallback"),
            settings.text("discovery-fallback") == "proxy",
            !fallback.isLike(.yamlFile(path: "", line: 0))
        {
            findings.error(
                "discovery-fallback",
                "v2 proxy is deprecated, and --discovery-fallback can't be configured as "
                    + "\"proxy\"", suggesting: "exit")
        }
        if settings.hasText("discovery-cert") != settings.hasText("discovery-key") {
            findings.error(
                settings.hasText("discovery-cert") ? "discovery-key" : "discovery-cert",
                "--discovery-cert and --discovery-key must be set together")
        }
        for name in ["discovery-dial-timeout", "discovery-request-timeout"]
        where settings.milliseconds(name) == 0 {
            let standard = Setting.named(name)?.standard ?? ""
            findings.error(
                name, "--\(name) must be longer than a millisecond", suggesting: standard)
        }
        let methods = ["discovery", "discovery-endpoints", "discovery-srv"]
        if methods.contains(where: settings.hasText), member.isInitialized {
            findings.note(
                .warning, "discovery",
                settings.hasText("discovery-srv")
                    ? "server has already been initialized; cluster settings are ignored"
                    : "discovery token is ignored since cluster already initialized; valid logs "
                        + "are found", ["data-dir": member.dataDirectory])
        }
    }
}

//  Checks all settings and reports all problems at once. The rules are in the folder `Rules`, one
//  type for each topic.

/// The result of validating the settings: the configuration, and all problems found.
struct ConfigValidation {
    let settings: Settings
    /// The configuration. It may be used only if no problem is an error.
    let config: ServerConfig
    let problems: [ConfigProblem]
    let notices: [ConfigNotice]

    init(_ sources: SettingSources, host: ConfigHost) {
        let findings = ConfigDiagnostics(sources)
        settings = sources.settings
        var config = settings.serverConfig(CheckedSettings(sources, host: host, findings))
        config.rootPassword = sources.rootPassword
        config.requiresAuth = settings.isSet("require-auth") ? settings.flag("require-auth") : nil
        self.config = config
        AuthRules(settings: settings, findings: findings).checkAdministrator(config, host: host)
        ProtectionRules(settings: settings, findings: findings).checkPeerPort(config, host: host)
        problems = findings.problems
        notices = findings.notices
    }
}

/// The values that the rules derive from the settings. After an error, a value is a placeholder, so
/// that the remaining rules can run.
struct CheckedSettings {
    let member: ConfiguredMember
    let gates: Set<FeatureGate>
    let log: LogRules.Result
    let prefixRates: [ServerConfig.PrefixRate]
    let compaction: ServerConfig.Compaction
    let advertised: (peers: [ConfigURL], clients: [ConfigURL])
    let cluster: [ServerConfig.ClusterEntry]
    let tls: (client: TLSSettings, peer: TLSSettings)
    let backup: BackupSettings?
    let tokens: ServerConfig.AuthTokens
    let bcryptCost: Int
    let localAddress: String
    let tracing: TracingSettings?

    /// Runs all rules. The problems are reported in the order of the rules.
    fileprivate init(_ sources: SettingSources, host: ConfigHost, _ findings: ConfigDiagnostics) {
        let settings = sources.settings
        let member = ConfiguredMember(settings, host: host)
        self.member = member
        let sourceRules = SourceRules(settings: settings, member: member, findings: findings)
        let gateRules = FeatureGateRules(settings: settings, findings: findings)
        let protectionRules = ProtectionRules(settings: settings, findings: findings)
        let authRules = AuthRules(settings: settings, findings: findings)

        if !host.isTool { UnreadRules(sources, member: member).check(findings) }
        sourceRules.check(invalidVariables: host.invalidVariables)
        gates = gateRules.check()
        LimitRules(settings: settings, findings: findings).check()
        log = LogRules(settings: settings, findings: findings).check()
        protectionRules.checkV2()
        prefixRates = protectionRules.prefixRates()
        compaction = CompactionRules(settings: settings, findings: findings).check()
        advertised = AddressRules(settings: settings, member: member, findings: findings).check()
        cluster = ClusterRules(
            settings: settings, member: member, peerURLs: advertised.peers, findings: findings
        ).check()
        tls = TLSRules(settings: settings, findings: findings).check()
        sourceRules.checkDefaults()
        backup = BackupRules(settings: settings, findings: findings).check()
        tokens = authRules.tokens()
        bcryptCost = authRules.bcryptCost()
        let setsAddress = gates.contains(.setMemberLocalAddr) && !member.isProxy
        localAddress = setsAddress ? gateRules.localAddress(among: advertised.peers) : ""
        tracing = TracingRules(settings: settings, findings: findings).check()
    }
}

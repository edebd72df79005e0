//  Rules for joining a running cluster (`--join`).

struct JoinRules {
    let settings: Settings
    let member: ConfiguredMember
    /// The peer URLs that this member advertises.
    let peerURLs: [ConfigURL]
    let findings: ConfigDiagnostics

    func check() {
        findings.tolerating(if: member.isInitialized && settings.join == nil) { checkLogin() }
        if settings.formsOrJoins, !settings.hasText("initial-cluster") {
            findings.error(
                "initial-cluster-state",
                "--initial-cluster-state auto needs --initial-cluster with all expected members")
        }
        guard let join = settings.join else {
            guard settings.hasText("replace") else { return }
            if member.isInitialized {
                findings.note(
                    .info, "replace", "server has already been initialized; --replace is ignored")
            } else {
                findings.error(
                    "replace", "--replace needs --join with a client URL of the running cluster",
                    corrections: [settings.line("join", "http://HOST:2379")])
            }
            return
        }
        for name in ["initial-cluster", "discovery", "discovery-endpoints", "discovery-srv"]
        where settings.hasText(name) {
            findings.error(
                name, "--join reads the members from the running cluster; remove --\(name)")
        }
        if member.isProxy {
            findings.error(
                "join", "--join starts a member, and --proxy a proxy; remove one of them")
        }
        if !join.replaces.isEmpty, !join.promotes {
            findings.error(
                "auto-promote-learners",
                "--replace needs --auto-promote-learners, because the new member must become a "
                    + "voting member",
                suggesting: "true")
        }
        if member.isInitialized {
            findings.note(
                .info, "join", "server has already been initialized; --join is ignored",
                ["data-dir": member.dataDirectory])
        } else {
            checkReachable(from: settings.urls("join"))
        }
    }

    private func checkLogin() {
        let join = settings.joining
        if join.user.isEmpty == join.passwordFile.isEmpty { return }
        findings.error(
            join.user.isEmpty ? "join-password-file" : "join-user",
            "--join-user and --join-password-file must be set together")
    }

    /// Rejects a loopback peer URL if the cluster is on other hosts, because its members could not
    /// connect to that URL.
    private func checkReachable(from members: [ConfigURL]) {
        guard members.contains(where: { !$0.scheme.isUnix && !$0.hostIsLoopback }),
            let url = peerURLs.first(where: \.hostIsLoopback)
        else { return }
        let reachable = url.replacing(host: member.reachableHost)
        let listens = settings.urls("listen-peer-urls").contains { !$0.hostIsLoopback }
        findings.error(
            "initial-advertise-peer-urls",
            "the members of --join cannot connect to \(url), a loopback address",
            corrections: (listens ? [] : [settings.line("listen-peer-urls", reachable)]) + [
                settings.line("initial-advertise-peer-urls", reachable)
            ])
    }
}

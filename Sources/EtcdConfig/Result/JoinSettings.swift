//  How a member without data joins a running cluster (`--join`).

package struct JoinSettings: Sendable, Hashable {
    /// Client URLs of members of the cluster; never empty.
    package let endpoints: [String]
    /// Empty for no login.
    package let user: String
    package let passwordFile: String
    /// Name or id of the lost member that this one replaces; empty for none.
    package let replaces: String
    /// Whether the member becomes a voter as soon as it has caught up.
    package let promotes: Bool
}

extension ConfigValidation {
    var joinSettings: JoinSettings? {
        let urls = settings.urls("join")
        if urls.isEmpty { return nil }
        return JoinSettings(
            endpoints: urls.map(\.text), user: settings.text("join-user"),
            passwordFile: settings.text("join-password-file"), replaces: settings.text("replace"),
            promotes: settings.flag("auto-promote-learners"))
    }

    mutating func checkJoin() {
        let isInitialized = host.isInitialized(dataDirectory, settings.text("wal-dir"))
        guard let join = joinSettings else {
            for name in ["replace", "join-user", "join-password-file"] where given(name) {
                if isInitialized {
                    note(.info, name, "server has already been initialized; --\(name) is ignored")
                    continue
                }
                error(
                    name, "--\(name) needs --join with a client URL of the running cluster",
                    corrections: [settings.line("join", "http://HOST:2379")])
            }
            return
        }
        for name in ["initial-cluster", "discovery", "discovery-endpoints", "discovery-srv"]
        where given(name) {
            error(name, "--join reads the members from the running cluster; remove --\(name)")
        }
        if isProxy {
            error("join", "--join starts a member, and --proxy a proxy; remove one of them")
        }
        if join.user.isEmpty != join.passwordFile.isEmpty {
            error(
                join.user.isEmpty ? "join-password-file" : "join-user",
                "--join-user and --join-password-file must be set together")
        }
        if !join.replaces.isEmpty, !join.promotes {
            error(
                "auto-promote-learners",
                "--replace needs a member that becomes a voter",
                corrections: [settings.line("auto-promote-learners", "true")])
        }
        if isInitialized {
            note(
                .info, "join", "server has already been initialized; --join is ignored",
                ["data-dir": dataDirectory])
        } else {
            checkReachable(from: settings.urls("join"))
        }
    }

    /// Rejects a loopback address for members on other hosts: they could not send their data.
    private mutating func checkReachable(from members: [ConfigURL]) {
        guard members.contains(where: { !$0.scheme.isUnix && !$0.hostIsLoopback }),
            let url = advertisedPeerURLs.first(where: \.hostIsLoopback)
        else { return }
        let reachable = url.replacing(host: reachableHost)
        let listens = settings.urls("listen-peer-urls").contains { !$0.hostIsLoopback }
        error(
            "initial-advertise-peer-urls",
            "the members of --join cannot connect to \(url), a loopback address",
            corrections: (listens ? [] : [settings.line("listen-peer-urls", reachable)])
                + [settings.line("initial-advertise-peer-urls", reachable)])
    }
}

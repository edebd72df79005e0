//  Rules for the rate limits, and warnings about settings that let clients bypass authentication.

struct ProtectionRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    func checkV2() {
        if settings.isV2Open {
            findings.note(
                .warning, "enable-v2",
                "--enable-v2 is set: v3 users do not protect the v2 API, and any client can use it "
                    + "unless v2 users are enabled",
                [
                    "set-by": settings.origin("enable-v2").text,
                    "hint": "remove the setting; the v2 API is served by default",
                ])
        }
    }

    /// Returns the valid limits of `--rate-limit-per-prefix`.
    func prefixRates() -> [ServerConfig.PrefixRate] {
        settings.list("rate-limit-per-prefix").compactMap { item in
            if let rate = Self.rate(item) { return rate }
            findings.error(
                "rate-limit-per-prefix",
                "\"\(item)\" is not PREFIX=RATE, with a number of requests a second from 1 to "
                    + "\(UInt32.max)")
            return nil
        }
    }

    /// Parses `PREFIX=RATE`; returns `nil` if it is invalid. The prefix may contain an equals sign.
    private static func rate(_ item: String) -> ServerConfig.PrefixRate? {
        guard let equals = item.lastIndex(of: "="), equals > item.startIndex,
            let perSecond = UInt32(item[item.index(after: equals)...]), perSecond > 0
        else { return nil }
        return ServerConfig.PrefixRate(
            prefix: String(item[..<equals]), perSecond: UInt64(perSecond))
    }

    /// Warns if clients can bypass their restrictions through the peer port. A client of that port
    /// can send Raft messages, and so change any key and disable authentication.
    func checkPeerPort(_ config: ServerConfig, host: ConfigHost) {
        guard config.proxy.mode == .off, config.clientTLS.verifiesClients,
            (config.listenClientURLs + config.listenClientHTTPURLs).contains(
                where: \.scheme.isSecure)
        else { return }
        let client = config.clientTLS
        let peer = config.peerTLS
        let separate = settings.line("peer-trusted-ca-file", "/path/to/peer-ca.crt")
        if let url = config.openPeerURLs.first {
            findings.warning(
                "listen-peer-urls",
                "clients need a certificate, but the peer port \(url) needs none: "
                    + "\(ServerConfig.peerPortPower); use https with a CA for members only",
                corrections: [separate])
        }
        guard config.listenPeerURLs.contains(where: \.scheme.isSecure), peer.verifiesClients,
            peer.allowedCommonNames.isEmpty, peer.allowedHostNames.isEmpty,
            host.sharesAuthority(client.trustedCAFile, peer.trustedCAFile)
        else { return }
        findings.warning(
            "peer-trusted-ca-file",
            "the peer port accepts the certificates of clients, because it trusts their CA: "
                + "\(ServerConfig.peerPortPower); use a separate CA for members, or list them in "
                + "--peer-cert-allowed-cn", corrections: [separate])
    }
}

extension Settings {
    /// Whether `--enable-v2` was given, as opposed to being on by default.
    var isV2Open: Bool { isSet("enable-v2") && flag("enable-v2") }
}

extension ServerConfig {
    /// The part of warnings that explains why the peer port must be protected.
    package static let peerPortPower =
        "any client of that port can act as a member, change keys and disable authentication"

    /// The peer URLs that other hosts can use without a certificate.
    package var openPeerURLs: [ConfigURL] {
        listenPeerURLs.filter { url in
            !url.scheme.isUnix && !url.hostIsLoopback
                && !(url.scheme.isSecure && peerTLS.verifiesClients)
        }
    }
}

extension TLSSettings {
    fileprivate var verifiesClients: Bool { clientCertAuth || !trustedCAFile.isEmpty }
}

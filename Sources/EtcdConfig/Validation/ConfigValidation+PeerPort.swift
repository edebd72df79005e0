//  Warns if clients can bypass their restrictions through the peer port. A client of that port can
//  send Raft messages, and so change any key and disable authentication.

extension ConfigValidation {
    mutating func checkPeerPort(_ config: ServerConfig) {
        guard config.proxy.mode == .off, config.clientTLS.verifiesClients,
            (config.listenClientURLs + config.listenClientHTTPURLs).contains(
                where: \.scheme.isSecure)
        else { return }
        let (client, peer) = (config.clientTLS, config.peerTLS)
        let separate = settings.line("peer-trusted-ca-file", "/path/to/peer-ca.crt")
        if let url = config.openPeerURLs.first {
            doubt(
                "listen-peer-urls",
                "clients need a certificate, but the peer port \(url) needs none: "
                    + "\(ServerConfig.peerPortPower); use https with a CA for members only",
                corrections: [separate])
        }
        guard config.listenPeerURLs.contains(where: \.scheme.isSecure), peer.verifiesClients,
            peer.allowedCommonNames.isEmpty, peer.allowedHostNames.isEmpty,
            host.sharesAuthority(client.trustedCAFile, peer.trustedCAFile)
        else { return }
        doubt(
            "peer-trusted-ca-file",
            "the peer port accepts the certificates of clients, because it trusts their CA: "
                + "\(ServerConfig.peerPortPower); use a separate CA for members, or list them in "
                + "--peer-cert-allowed-cn", corrections: [separate])
    }
}

extension ServerConfig {
    /// Why the peer port must be protected, for messages.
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

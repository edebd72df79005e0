//  The TLS contexts of a member for clients and peers, created from its settings.

package import EtcdConfig
package import EtcdHTTPServer
import EtcdNet
package import EtcdTLS
package import Logging
import RuntimeCore

/// The TLS contexts of a member: one for clients, and one for peers.
package struct MemberTLS: Sendable {
    /// `nil` if no client or metrics listener uses TLS.
    private let client: TLSContext?
    /// The context for peers. Without peer TLS settings, it serves only outgoing connections, and
    /// trusts the system's CAs.
    package let peer: TLSContext
    private let config: ServerConfig
    private let directory: String
    /// The settings, with the paths of the self-signed certificates that exist.
    private let settings: (client: TLSSettings, peer: TLSSettings)
    package let watch: TLSWatch

    /// Reads all TLS files. An error that it throws must end the startup.
    ///
    /// - Parameters:
    ///   - directory: the directory of self-signed certificates.
    ///   - creates: whether to create missing ones. Without it, nothing is written.
    package init(_ config: ServerConfig, directory: String, creates: Bool = false, logger: Logger)
        throws
    {
        let generator = GeneratedCertificate(
            dataDirectory: directory, years: config.selfSignedCertYears, logger: logger)
        func provided(_ given: TLSSettings, _ side: String, _ urls: [ConfigURL]) throws
            -> TLSSettings
        {
            var settings = given
            guard given.isGenerated else { return given }
            try generator.provide(&settings, side, hosts: urls.map(\.host), creates: creates)
            return settings
        }
        settings.peer = try provided(config.peerTLS, "peer", config.listenPeerURLs)
        settings.client = try provided(config.clientTLS, "client", config.listenClientURLs)
        client =
            Self.servesClientsWithTLS(config)
            ? try Self.context(TLSOptions(settings.client), "client", logger) : nil
        peer = try Self.context(Self.peerOptions(settings.peer, config), "peer", logger)
        self.config = config
        self.directory = directory
        watch = TLSWatch(logger: logger, countsShortLived: config.requiresAuth == true)
    }

    /// Creates the self-signed certificates that are missing, logs the settings, and begins to
    /// watch the certificates.
    package func completed(logger: Logger) throws -> MemberTLS {
        let lacksFiles = [settings.client, settings.peer].contains {
            $0.isGenerated && $0.certFile.isEmpty
        }
        let tls =
            lacksFiles
            ? try MemberTLS(config, directory: directory, creates: true, logger: logger) : self
        Self.logSettings("peer", tls.settings.peer, logger)
        Self.logSettings("client", tls.settings.client, logger)
        if let client = tls.client { tls.watch.add(client, side: "client") }
        tls.watch.add(tls.peer, side: "peer")
        return tls
    }

    static func servesClientsWithTLS(_ config: ServerConfig) -> Bool {
        [config.listenClientURLs, config.listenClientHTTPURLs, config.listenMetricsURLs]
            .joined().contains(where: \.scheme.isSecure)
    }

    static func peerOptions(_ settings: TLSSettings, _ config: ServerConfig) -> TLSOptions {
        var options = TLSOptions(settings)
        options.dials = true
        // As in etcd: members found by DNS must have a certificate for the domain, unless a CA is
        // configured.
        if case .records(let domain, _) = config.discovery, options.trustedCAFile.isEmpty {
            options.dialledServerName = domain
        }
        return options
    }

    /// Logs the TLS settings of one side, `client` or `peer`, if they name a certificate.
    package static func logSettings(_ side: String, _ settings: TLSSettings, _ logger: Logger) {
        if settings.isEmpty { return }
        logger.info(
            "starting with \(side) TLS",
            metadata: [
                "tls-info": "\(settings.text)",
                "cipher-suites": .array(settings.cipherSuites.map { .string($0) }),
            ])
    }

    /// Creates a context that logs when it has reloaded its files.
    package static func context(_ options: TLSOptions, _ side: String, _ logger: Logger) throws
        -> TLSContext
    {
        let report: @Sendable (TLSNotice) -> Void = { notice in
            switch notice {
            case .reloaded(let files):
                logger.info(
                    "reloaded \(side) TLS files",
                    metadata: ["files": .array(files.map { .string($0) })])
            case .failed(let error, [options.revocationFile]):
                logger.error(
                    "cannot load the \(side) TLS revocation list; rejecting all certificates",
                    metadata: ["file": "\(options.revocationFile)", "error": "\(error)"])
            case .failed(let error, let files):
                logger.warning(
                    "cannot reload \(side) TLS files; keeping the previous ones",
                    metadata: [
                        "files": .array(files.map { .string($0) }), "error": "\(error)",
                    ])
            }
        }
        var options = options
        options.listsCertificates = true
        do {
            return try TLSContext(options, report: report)
        } catch {
            throw TLSError("cannot load the \(side) TLS files: \(error)")
        }
    }

    /// The TLS context of a proxy for requests to members. Missing client settings are taken from
    /// the peer settings.
    package static func asClient(_ config: ServerConfig, peer: TLSContext, logger: Logger) throws
        -> TLSContext
    {
        guard let options = optionsAsClient(config) else { return peer }
        return try context(options, "client", logger)
    }

    /// Returns the client TLS settings as options for requests to other members; `nil` if only peer
    /// TLS is configured.
    package static func optionsAsClient(_ config: ServerConfig) -> TLSOptions? {
        let settings = config.clientTLS
        if settings.isEmpty, settings.trustedCAFile.isEmpty { return nil }
        var options = settings.isGenerated ? TLSOptions() : TLSOptions(settings)
        options.dials = true
        options.trustsAnyServer = settings.isGenerated
        return options
    }

    /// Returns the options with which this member calls the client ports of its peers.
    package static func optionsForClientPorts(_ config: ServerConfig) -> TLSOptions {
        var options = optionsAsClient(config) ?? TLSOptions(config.peerTLS)
        options.dials = true
        // These lists restrict the clients of this member, not the servers that it calls.
        options.allowedCommonNames = []
        options.allowedHostNames = []
        return options
    }

    /// The user in the member's certificate, if its name is one of those reserved for members.
    package var memberUser: String? {
        guard config.clientTLS.clientCertAuth else { return nil }
        let own = client?.certificates().first { $0.file == config.clientTLS.certFile }
        return own.flatMap { $0.name.hasPrefix(SetupUser.memberPrefix) ? $0.name : nil }
    }

    /// The warning for a member from `setup` that lacks `--require-auth`.
    package static let impliedAuthWarning: String =
        "this member requires authentication only because it seems to be from setup; run setup "
        + "settings and install the new file, or set ETCD_REQUIRE_AUTH=true"

    /// Reloads all files.
    package func reload() {
        client?.reload()
        peer.reload()
    }

    // MARK: Listeners

    /// The TLS settings of a client listener. `schemes` are those of its URLs.
    package func forClients(_ schemes: [ConfigURL.Scheme]) -> ListenerTLS? {
        var tls = listener(client, "client", schemes)
        tls?.identifiesUsers = config.clientTLS.clientCertAuth
        return tls
    }

    package func forMetrics(_ schemes: [ConfigURL.Scheme]) -> ListenerTLS? {
        var tls = listener(client, "client", schemes)
        tls?.checksSourceAddress = !config.clientTLS.skipsClientSANVerification
        return tls
    }

    package func forPeers(_ schemes: [ConfigURL.Scheme]) -> ListenerTLS? {
        var tls = listener(peer, "peer", schemes)
        tls?.checksSourceAddress = !config.peerTLS.skipsClientSANVerification
        return tls
    }

    private func listener(
        _ context: TLSContext?, _ side: String, _ schemes: [ConfigURL.Scheme]
    ) -> ListenerTLS? {
        guard let context, schemes.contains(where: \.isSecure) else { return nil }
        let rejections = watch.rejections
        var tls = ListenerTLS(context: context) { rejections.note($0, side: side) }
        if context === client { tls.accepted = { [watch] in watch.noteUse(of: $0) } }
        tls.acceptsPlainText = !schemes.allSatisfy(\.isSecure)
        return tls
    }
}

extension TLSOptions {
    package init(_ settings: TLSSettings) {
        self.init()
        certificateFile = settings.certFile
        keyFile = settings.keyFile
        clientCertificateFile = settings.clientCertFile
        clientKeyFile = settings.clientKeyFile
        trustedCAFile = settings.trustedCAFile
        requiresClientCertificate = settings.clientCertAuth
        revocationFile = settings.crlFile
        allowedCommonNames = settings.allowedCommonNames
        allowedHostNames = settings.allowedHostNames
        cipherSuites = settings.cipherSuites
        minimumVersion = settings.minimumVersion == .tls13 ? .tls13 : .tls12
        maximumVersion = settings.maximumVersion == .tls12 ? .tls12 : .tls13
        trustsAnyServer = settings.isGenerated
    }
}

//  Finds the members of a cluster according to the discovery settings.

import EtcdClient
package import EtcdConfig
package import EtcdDataDirectory
import EtcdDiscovery
import EtcdHTTPClient
import EtcdMembership
package import EtcdProcessSupport
import EtcdTLS
import Glibc
package import Logging
package import NIOCore
import RuntimePosix

/// The discovered cluster already has all its members, without this process. Thrown only with
/// `--discovery-fallback proxy`.
package struct DiscoveryClusterFull: Error, Sendable, CustomStringConvertible {
    /// The members of the cluster.
    package let members: [ServerConfig.ClusterEntry]

    package var description: String { "discovery cluster is full" }
}

/// Finds the initial members of a cluster through a discovery service (v2 or v3) or DNS SRV
/// records.
package struct ClusterDiscovery: Sendable {
    private let config: ServerConfig
    private let loop: any EventLoop
    let systemd: ServiceManager
    private let logger: Logger

    package init(config: ServerConfig, loop: any EventLoop, systemd: ServiceManager, logger: Logger)
    {
        self.config = config
        self.loop = loop
        self.systemd = systemd
        self.logger = logger
    }

    /// Returns the members of the new or running cluster, including this one. With a discovery
    /// service, it first registers this member there.
    ///
    /// Throws `BootstrapError` or `DiscoveryClusterFull`.
    func run() async throws -> [ServerConfig.ClusterEntry] {
        if config.discovery == nil { return config.initialCluster }
        let waiting = Task {
            // Extend systemd's timeout. If systemd killed the process now, its registration would
            // remain and make the next startup fail.
            while !Task.isCancelled {
                systemd.starting(
                    status: "waiting for the other members of the cluster", moreSeconds: 60)
                try? await Task.sleep(for: .seconds(20))
            }
        }
        defer { waiting.cancel() }
        let found: DiscoveryOutcome
        do throws(DiscoveryError) {
            found = try await outcome()
        } catch {
            throw failure(error)
        }
        switch found {
        case .joined(let members): return members
        case .full(let members):
            guard case .service(let settings) = config.discovery, settings.fallsBackToProxy else {
                throw failure(.full)
            }
            throw DiscoveryClusterFull(members: members)
        }
    }

    /// Returns the members of the complete cluster for a process that is not one of them. Registers
    /// nothing.
    package func observe() async throws(BootstrapError) -> [ServerConfig.ClusterEntry] {
        do throws(DiscoveryError) {
            switch config.discovery {
            case nil: return config.initialCluster
            case .records(let domain, let suffix):
                return try await records(domain, suffix).members(withOwn: false)
            case .service(let settings):
                let client = try httpClient()
                defer { client.shutdown() }
                return try await service(settings, client).members()
            case .registry(let settings):
                return try await withRegistry(settings) { discovery async throws(DiscoveryError) in
                    try await discovery.members()
                }
            }
        } catch {
            throw failure(error)
        }
    }

    private func outcome() async throws(DiscoveryError) -> DiscoveryOutcome {
        switch config.discovery {
        case nil: return .joined(config.initialCluster)
        case .records(let domain, let suffix):
            return .joined(try await records(domain, suffix).members(withOwn: true))
        case .service(let settings):
            let client = try httpClient()
            defer { client.shutdown() }
            return try await service(settings, client).join(
                id: localID, entries: config.initialCluster)
        case .registry(let settings):
            return try await withRegistry(settings) { discovery async throws(DiscoveryError) in
                try await discovery.join(id: localID, entries: config.initialCluster)
            }
        }
    }

    private func records(_ domain: String, _ suffix: String) -> ServiceDiscovery {
        ServiceDiscovery(
            domain: domain, suffix: suffix, name: config.name,
            advertised: config.initialAdvertisePeerURLs, resolve: HostAddresses.resolve,
            logger: logger)
    }

    /// Calls `body` with a client of the v3 discovery service, and closes the client afterwards.
    private func withRegistry<Value: Sendable>(
        _ settings: DiscoverySettings.Registry,
        _ body: (Discovery) async throws(DiscoveryError) -> Value
    ) async throws(DiscoveryError) -> Value {
        let client = try registryClient(settings)
        defer { client.close() }
        return try await body(registry(settings, client))
    }

    /// The ID that this member will have, which depends on its peer URLs and the cluster token.
    private var localID: String {
        let own = ClusterFormation.initialMembers(
            config.initialCluster.map { ($0.name, $0.url.text) }, token: config.initialClusterToken)
        return own.first.map { "\($0.id)" } ?? ""
    }

    // MARK: Services

    private func service(_ settings: DiscoverySettings.Service, _ client: HTTPClient)
        throws(DiscoveryError) -> Discovery
    {
        let url = try DiscoveryURL(settings.url)
        let proxy = try HTTPProxyChoice.proxy(
            for: url, setting: settings.proxy, environment: ProcessEnvironment.variables)
        return Discovery(
            V2Registry(url, proxy: proxy, client: client, loop: loop), service: url.shown,
            logger: logger)
    }

    private func httpClient() throws(DiscoveryError) -> HTTPClient {
        do throws(TLSError) {
            return HTTPClient(loops: loop, tls: try TLSContext(Self.systemAuthorities))
        } catch {
            throw DiscoveryError(error.description)
        }
    }

    /// Throws if the TLS files for a discovery service of the v3 API cannot be loaded.
    package static func checkFiles(of config: ServerConfig) throws(BootstrapError) {
        guard case .registry(let settings) = config.discovery else { return }
        do {
            _ = try ClientSettings(settings, systemAuthorities).makeTLS()
        } catch {
            throw BootstrapError("cannot load the TLS files for discovery", cause: error)
        }
    }

    /// Trusts the CAs in the file that `SSL_CERT_FILE` names, if that variable is set, as Go does.
    private static var systemAuthorities: TLSOptions {
        var options = TLSOptions()
        options.trustedCAFile = ProcessEnvironment.variables["SSL_CERT_FILE"] ?? ""
        options.dials = !options.trustedCAFile.isEmpty
        return options
    }

    private func registry(_ settings: DiscoverySettings.Registry, _ client: Client) -> Discovery {
        Discovery(
            V3Registry(
                client, token: settings.token,
                requestTimeout: .milliseconds(Int64(clamping: settings.requestMilliseconds))),
            service: settings.endpoints.joined(separator: ","), logger: logger)
    }

    private func registryClient(_ settings: DiscoverySettings.Registry) throws(DiscoveryError)
        -> Client
    {
        do throws(TLSError) {
            return try Client(ClientSettings(settings, Self.systemAuthorities), loop: loop)
        } catch {
            throw DiscoveryError(error.description)
        }
    }

    // MARK: Errors

    private func failure(_ error: DiscoveryError) -> BootstrapError {
        explain(error)
        return BootstrapError(description: text(of: error))
    }

    private func text(of error: DiscoveryError) -> String {
        if case .records = config.discovery {
            return "error setting up initial cluster: \(error.description)"
        }
        return error.isAboutURLs
            ? error.description : "failed to join discovery cluster (\(error.description))"
    }

    /// Logs how to fix the error, with etcd's messages.
    private func explain(_ error: DiscoveryError) {
        let token: Logger.Metadata = ["discovery-token": "\(shownToken)", "error": "\(error)"]
        if case .records = config.discovery { return }
        switch error {
        case .duplicateID:
            logger.warning(
                "member has been registered with discovery service",
                metadata: token.merging(["name": "\(config.name)"]) { $1 })
            logger.warning(
                "but could not find valid cluster configuration",
                metadata: ["data-dir": "\(config.dataDirectory)"])
            logger.warning("check data dir if previous bootstrap succeeded")
            logger.warning("or use a new discovery token if previous bootstrap failed")
        case .duplicateName:
            logger.warning(
                "member with duplicated name has already been registered", metadata: token)
            logger.warning("cURL the discovery token URL for details")
            logger.warning(
                "do not reuse discovery token; generate a new one to bootstrap a cluster")
        case .full:
            logger.warning(
                "failed to bootstrap; discovery token was already used", metadata: token)
            logger.warning(
                "do not reuse discovery token; generate a new one to bootstrap a cluster")
        // etcd advises a new token after any error. That is wrong while other members still wait
        // with the old token.
        default: break
        }
    }

    private var shownToken: String {
        switch config.discovery {
        case .service(let settings): Secrets.hidden(inAddress: settings.url)
        case .registry(let settings): settings.token
        case .records, nil: ""
        }
    }
}

extension ClientSettings {
    fileprivate init(_ settings: DiscoverySettings.Registry, _ system: TLSOptions) {
        self.init(endpoints: settings.endpoints)
        let hasFiles = !(settings.certFile + settings.keyFile + settings.trustedCAFile).isEmpty
        tls = system
        if !settings.trustedCAFile.isEmpty { tls.trustedCAFile = settings.trustedCAFile }
        tls.clientCertificateFile = settings.certFile
        tls.clientKeyFile = settings.keyFile
        tls.trustsAnyServer = settings.skipsVerification
        prefersTLS = hasFiles || !settings.insecureTransport
        if !settings.user.isEmpty {
            user = User(name: settings.user, password: settings.password)
        }
        connection.dialTimeout = .milliseconds(Int64(clamping: settings.dialMilliseconds))
        if settings.keepAliveMilliseconds > 0 {
            // The minimum interval of gRPC clients: servers close connections with more frequent
            // pings.
            connection.keepAlive = .milliseconds(
                max(10_000, Int64(clamping: settings.keepAliveMilliseconds)))
        }
        connection.keepAliveTimeout = .milliseconds(
            Int64(clamping: settings.keepAliveTimeoutMilliseconds))
    }
}

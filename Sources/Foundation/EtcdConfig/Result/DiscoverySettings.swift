//  The discovery method for the members of a new cluster, if they are not listed.

import CommandLineParser

package enum DiscoverySettings: Sendable, Hashable {
    /// A token in the v2 key space of another cluster.
    case service(Service)
    /// A token in the v3 key space of another cluster.
    case registry(Registry)
    /// SRV records of a domain. The suffix of the service name may be empty.
    case records(domain: String, suffix: String)

    package struct Service: Sendable, Hashable {
        package let url: String
        /// The HTTP proxy for the service. If it is empty, variables such as `HTTP_PROXY` apply.
        package let proxy: String
        /// Whether to run as a proxy of the v2 API if the cluster is already full.
        package let fallsBackToProxy: Bool
    }

    package struct Registry: Sendable, Hashable {
        package let token: String
        package let endpoints: [String]
        package let dialMilliseconds: UInt64
        package let requestMilliseconds: UInt64
        package let keepAliveMilliseconds: UInt64
        package let keepAliveTimeoutMilliseconds: UInt64
        /// Whether to connect without TLS to endpoints that have no scheme, unless TLS files are
        /// set.
        package let insecureTransport: Bool
        package let skipsVerification: Bool
        // File paths; empty if not set.
        package let certFile: String
        package let keyFile: String
        package let trustedCAFile: String
        /// The user name; empty for no authentication.
        package let user: String
        package let password: String
    }
}

extension Settings {
    /// The configured discovery method; `nil` if there is none.
    var discovery: DiscoverySettings? {
        if hasText("discovery") {
            return .service(
                DiscoverySettings.Service(
                    url: text("discovery").trimmingBlanks,
                    proxy: text("discovery-proxy").trimmingBlanks,
                    fallsBackToProxy: text("discovery-fallback") == "proxy"))
        }
        if hasText("discovery-endpoints") { return .registry(registry) }
        if hasText("discovery-srv") {
            return .records(
                domain: text("discovery-srv").trimmingBlanks,
                suffix: text("discovery-srv-name").trimmingBlanks)
        }
        return nil
    }

    private var registry: DiscoverySettings.Registry {
        var user = text("discovery-user")
        var password = text("discovery-password")
        if password.isEmpty, case (let name, let given?) = PasswordText.split(user) {
            user = name
            password = given
        }
        return DiscoverySettings.Registry(
            token: text("discovery-token").trimmingBlanks,
            endpoints: list("discovery-endpoints"),
            dialMilliseconds: milliseconds("discovery-dial-timeout"),
            requestMilliseconds: milliseconds("discovery-request-timeout"),
            keepAliveMilliseconds: milliseconds("discovery-keepalive-time"),
            keepAliveTimeoutMilliseconds: milliseconds("discovery-keepalive-timeout"),
            insecureTransport: flag("discovery-insecure-transport"),
            skipsVerification: flag("discovery-insecure-skip-tls-verify"),
            certFile: text("discovery-cert"), keyFile: text("discovery-key"),
            trustedCAFile: text("discovery-cacert"), user: user, password: password)
    }

    /// The token from which member and cluster IDs are computed: the discovery token if there is
    /// one, and otherwise `--initial-cluster-token`.
    var clusterToken: String {
        switch discovery {
        case .service(let service): service.url
        case .registry(let registry): registry.token
        case .records, nil: text("initial-cluster-token")
        }
    }
}

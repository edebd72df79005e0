//  Endpoints, TLS and credentials of a client.

package import EtcdHTTPClient
package import EtcdNet
package import EtcdTLS
package import NIOCore

package struct ClientSettings: Sendable {
    package struct User: Sendable, Hashable {
        package let name: String
        package let password: String

        package init(name: String, password: String) {
            self.name = name
            self.password = password
        }
    }

    /// `http://host:port`, `https://host:port`, `unix://path`, or `host:port` alone. Never empty.
    package var endpoints: [String]
    /// The TLS options for endpoints with TLS. The system's CAs are trusted unless these name
    /// others.
    package var tls = TLSOptions()
    /// Whether to use TLS for endpoints without a scheme.
    package var prefersTLS = false
    /// If set, the client authenticates as this user before its first call, and again when the
    /// server rejects its token.
    package var user: User?
    /// Whether the client authenticates as `user` only after a call was denied without it.
    package var logsInOnDemand: Bool = false
    /// An auth token to send with all calls, instead of authenticating; empty for none.
    package var token = ""
    /// Whether the calls only test what is permitted, so that members do not report this client as
    /// locked out.
    package var isProbe = false
    /// How long a call waits while no endpoint can be connected, before it fails with the errors of
    /// the endpoints. With `nil` it waits until its deadline, as in etcd's client. Unless this is
    /// zero, reads and watches are also retried on the same endpoint.
    package var outageTimeout: TimeAmount? = .zero
    /// The longest request that is sent.
    package var requestBytesMax = Int.max
    /// Called on an event loop with the reason why a call was still waiting at its deadline.
    package var onTimeout: (@Sendable (RemoteMethod, GRPCStatus) -> Void)?
    package var connection = GRPCClientSettings()

    package init(endpoints: [String]) {
        precondition(!endpoints.isEmpty)
        self.endpoints = endpoints
    }

    /// Reads the TLS files. All connections with these settings can share the result.
    package func makeTLS() throws(TLSError) -> TLSContext { try TLSContext(diallingTLS) }

    /// The options of the context that `makeTLS` creates.
    package var diallingTLS: TLSOptions {
        var options = tls
        options.dials = true
        options.dialledProtocols = ["h2"]
        return options
    }

    /// Returns whether the client may use an endpoint that a cluster has named. A client that was
    /// configured with TLS must not move to an endpoint without it (`TLSRequirement`).
    package func permits(_ endpoint: String) -> Bool {
        TLSRequirement(given: endpoints.map(origin)).permits(origin(endpoint))
    }

    /// Returns a copy of these settings with other endpoints. If the first of the current endpoints
    /// has TLS, new endpoints without a scheme use TLS, too.
    package func with(endpoints others: [String]) -> ClientSettings {
        var settings = self
        settings.prefersTLS = prefersTLS || TLSRequirement.isSecure(origin(endpoints[0]))
        settings.endpoints = others
        return settings
    }

    /// Converts an endpoint, in any form that etcd's client accepts, to an origin such as
    /// `https://10.0.0.1:2379`.
    ///
    /// An endpoint without a scheme, or with the scheme `unix`, uses TLS if the first of
    /// `endpoints` does, as in etcd. If the scheme of the first endpoint does not decide that
    /// either, `prefersTLS` does.
    package func origin(_ endpoint: String) -> String {
        let parsed = EndpointSyntax(endpoint)
        let first = EndpointSyntax(endpoints.first ?? "").scheme
        let isSecure = first == "https" || first == "unixs" || (prefersTLS && first != "http")
        switch parsed.scheme {
        case "": return "\(isSecure ? "https" : "http")://\(parsed.address)"
        case "unix" where isSecure: return "unixs://\(parsed.address)"
        default: return "\(parsed.scheme)://\(parsed.address)"
        }
    }
}

//  The settings of listeners, from the configuration.

package import EtcdConfig
import EtcdHTTPServer
import RuntimePosix

extension ListenerSettings {
    /// Creates the settings for a listener that accepts requests from the web pages that `--cors`
    /// lists.
    package init(_ config: ServerConfig, maxConnections: Int) {
        self.init(maxConnections: maxConnections)
        origins = CORSPolicy(config.cors, hosts: config.ownHosts)
        origins.followsCORSFlag = true
    }

    /// The settings for connections of clients.
    package init(clientsOf config: ServerConfig, maxConnections: Int) {
        self.init(config, maxConnections: maxConnections)
        readBytesMax = 32 << 10
        memoryBytes = AvailableMemory.bytes()
        http2.concurrentStreams = min(http2.concurrentStreams, config.maxConcurrentStreams)
        http2.clientPingMilliseconds = config.keepAliveMinMilliseconds
        // If `--listen-client-http-urls` is set, the other client URLs serve only gRPC, so gRPC's
        // limit on pings applies to them.
        http2.limitsPingsOverTLS = !config.listenClientHTTPURLs.isEmpty
        http2.pingMilliseconds = config.keepAliveIntervalMilliseconds
        http2.pingTimeoutMilliseconds = config.keepAliveTimeoutMilliseconds
    }
}

extension ServerConfig {
    /// The host names that a browser may use in the `Host` header of a request without TLS.
    package var ownHosts: [String] {
        let urls = [
            advertiseClientURLs, initialAdvertisePeerURLs, listenClientURLs, listenClientHTTPURLs,
            listenMetricsURLs,
        ]
        return hostWhitelist + urls.joined().map(\.host)
    }
}

//  The settings of listeners, from the configuration.

package import EtcdConfig
import EtcdHTTPServer

extension ListenerSettings {
    /// The settings for a listener that the listed web pages may use.
    package init(_ config: ServerConfig, maxConnections: Int) {
        self.init(maxConnections: maxConnections)
        origins = CORSPolicy(config.cors, hosts: config.ownHosts)
        origins.followsCORSFlag = true
    }

    /// The settings for connections of clients.
    package init(clientsOf config: ServerConfig, maxConnections: Int) {
        self.init(config, maxConnections: maxConnections)
        readBytesMax = 32 << 10
        http2.concurrentStreams = min(http2.concurrentStreams, config.maxConcurrentStreams)
        http2.clientPingMilliseconds = config.keepAliveMinMilliseconds
        // With separate URLs for HTTP, the other ones serve gRPC only.
        http2.limitsPingsOverTLS = !config.listenClientHTTPURLs.isEmpty
        http2.pingMilliseconds = config.keepAliveIntervalMilliseconds
        http2.pingTimeoutMilliseconds = config.keepAliveTimeoutMilliseconds
    }
}

extension ServerConfig {
    /// The names by which browsers may address this process without TLS.
    package var ownHosts: [String] {
        let urls = [
            advertiseClientURLs, initialAdvertisePeerURLs, listenClientURLs, listenClientHTTPURLs,
            listenMetricsURLs,
        ]
        return hostWhitelist + urls.joined().map(\.host)
    }
}

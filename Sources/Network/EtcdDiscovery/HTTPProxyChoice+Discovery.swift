//  Selects the HTTP proxy for requests to a discovery service.

package import EtcdHTTPClient

extension HTTPProxyChoice {
    /// Returns the proxy for requests to `url`, or `nil` for none.
    ///
    /// - Parameter setting: `--discovery-proxy`, which overrides `environment`; empty if not set.
    package static func proxy(
        for url: DiscoveryURL, setting: String, environment: [String: String]
    ) throws(DiscoveryError) -> HTTPClientProxy? {
        do throws(HTTPClientError) {
            if !setting.isEmpty { return try parse(setting, from: "--discovery-proxy") }
            return try HTTPProxyChoice(environment: environment).proxy(for: url.origin)
        } catch {
            throw DiscoveryError(error.description)
        }
    }
}

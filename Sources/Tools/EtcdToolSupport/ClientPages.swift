//  Reads the HTTP pages of a client port, such as `/metrics` and `/health`.

package import EtcdClient
package import EtcdHTTPClient
package import EtcdTLS
package import NIOCore
import NIOHTTP1
import NIOPosix

/// An HTTP client that uses the certificates and proxies of `ClientSettings`. Callable from any
/// task.
package struct ClientPages: Sendable {
    private static let bytesMax = 16 << 20

    private let settings: ClientSettings
    private let timeout: TimeAmount
    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let http: HTTPClient

    /// - Parameter timeout: for each page.
    package init(_ settings: ClientSettings, timeout: TimeAmount) throws(TLSError) {
        self.settings = settings
        self.timeout = timeout
        var options = settings.tls
        options.dials = true
        http = HTTPClient(loops: loop, tls: try TLSContext(options))
    }

    /// Returns the response, whatever its status; `nil` if the request fails or times out.
    ///
    /// - Parameter token: for a page that needs authentication.
    package func get(_ target: String, at endpoint: String, token: String = "") async
        -> HTTPClientResponse?
    {
        let origin = settings.origin(endpoint)
        var request = HTTPClientRequest(
            origin: origin, target: target, headers: token.isEmpty ? [:] : ["Authorization": token])
        request.proxy = try? settings.connection.proxies.proxy(for: origin)
        return try? await http.execute(
            request, on: loop, timeout: timeout, maximumBody: Self.bytesMax
        ).get()
    }

    package func close() { http.shutdown() }
}

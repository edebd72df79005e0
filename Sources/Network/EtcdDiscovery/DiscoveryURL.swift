//  The URL of a v2 discovery token: a path in the v2 key space of an etcd cluster.

import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import RuntimeCore

package struct DiscoveryURL: Sendable, Hashable {
    /// The part of the URL before the path: `scheme://host[:port]`.
    let origin: String
    /// The path from its first slash on, still percent-encoded, and without a trailing slash. Never
    /// empty.
    let path: String
    /// The value of the Authorization header, from the user information before an `@`.
    let authorization: String?
    /// The URL for messages, without user and password.
    package let shown: String

    /// Parses a discovery URL. The error has the text of Go's URL parser or of etcd.
    package init(_ text: String) throws(DiscoveryError) { try self.init(text, user: nil) }

    /// Parses a discovery URL. `given` is the `name:password` to use if the URL has no user, and is
    /// not percent-encoded.
    init(_ text: String, user given: String?) throws(DiscoveryError) {
        shown = Secrets.hidden(inAddress: text)
        let parts = URLParts(text)
        guard parts.hasAuthority else {
            throw DiscoveryError(
                "discovery: invalid discovery URL \"\(shown)\": it must be http:// or https://, a "
                    + "host, and the path of a token")
        }
        guard parts.scheme == "http" || parts.scheme == "https" else {
            throw DiscoveryError("unsupported protocol scheme \"\(parts.scheme)\"")
        }
        let user =
            parts.user.map { String($0) } ?? given.map { PercentCoding.encode(form: Bytes($0)) }
        let segments = parts.path.split(separator: "/")
        if segments.isEmpty { throw .tokenNotFound }
        path = segments.map { "/" + $0 }.joined()
        origin = "\(parts.scheme)://\(parts.hostAndPort)"
        authorization = user.map { HTTPProxyChoice.basic($0) }
        do throws(HTTPClientError) {
            _ = try HTTPClientProxy(origin: origin)
            guard path.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) else {
                throw HTTPClientError(.badAddress, "bad path \"\(path)\"")
            }
        } catch {
            // With a slash in a password, the error would quote its beginning as the port.
            let reason = user == nil && text.contains("@") ? "bad address" : error.description
            throw DiscoveryError("discovery: invalid discovery URL \"\(shown)\": \(reason)")
        }
    }
}

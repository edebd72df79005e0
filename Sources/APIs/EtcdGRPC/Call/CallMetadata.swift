//  Metadata that a client sends with a call.

package import EtcdHTTPServer
package import EtcdRequests

/// The metadata of one call that etcd evaluates (Protocol/grpc-v3.md 3). A class, since several
/// objects of a call share it.
package final class CallMetadata: Sendable {
    /// The auth token, without a leading `Bearer `.
    package let token: String?
    /// The client requires a leader: the call fails if this member has none.
    package let requiresLeader: Bool
    /// The client's timeout, counted from the arrival of the call.
    package let timeoutMilliseconds: UInt64?
    /// The call was relayed by a JSON gateway: the certificate is the gateway's, not the user's.
    package let isFromGateway: Bool
    package let clientAPIVersion: String?
    /// False if the client's API version is not valid UTF-8.
    package let hasValidAPIVersion: Bool
    /// The header field that identifies the client's span (W3C Trace Context). For gRPC calls it is
    /// read only if tracing is enabled.
    package let traceparent: String?
    /// How many bytes of each value the console wants from a read-only transaction; `nil` for whole
    /// values.
    package let excerptBytes: Int?
    /// The caller is `diagnose` or the console. They try calls to learn whether these are
    /// permitted, so a rejection does not mean that a client is locked out.
    package let isProbe: Bool
    /// Set only for calls of the gateway.
    package let userAgent: String?
    package let connection: ConnectionInfo

    package init(
        token: String? = nil, requiresLeader: Bool = false, timeoutMilliseconds: UInt64? = nil,
        isFromGateway: Bool = false, clientAPIVersion: String? = nil,
        hasValidAPIVersion: Bool = true, traceparent: String? = nil, excerptBytes: Int? = nil,
        isProbe: Bool = false, userAgent: String? = nil, connection: ConnectionInfo
    ) {
        self.token = token
        self.requiresLeader = requiresLeader
        self.timeoutMilliseconds = timeoutMilliseconds
        self.isFromGateway = isFromGateway
        self.clientAPIVersion = clientAPIVersion
        self.hasValidAPIVersion = hasValidAPIVersion
        self.traceparent = traceparent
        self.excerptBytes = excerptBytes
        self.isProbe = isProbe
        self.userAgent = userAgent
        self.connection = connection
    }

    /// The caller's credentials, for the request handler.
    package var context: CallContext {
        CallContext(
            token: token, commonName: isFromGateway ? nil : connection.commonName,
            host: connection.host)
    }

    /// Removes the scheme that web clients put before the token.
    package static func withoutScheme(_ token: String) -> String {
        token.hasPrefix("Bearer ") ? String(token.dropFirst(7)) : token
    }
}

//  The auth token of a client, and how the client gets a new one.

import EtcdHTTPClient
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

/// Authenticates with the user's password and keeps the token. All calls of a channel that need a
/// token at the same time share one Authenticate request. Use on the event loop of that channel
/// only.
final class ChannelLogin: GRPCClientCallDelegate {
    static let invalidToken = "etcdserver: invalid auth token"
    static let permissionDenied = "etcdserver: permission denied"
    private static let oldRevision = "etcdserver: revision of auth store is old"
    private static let missingToken = "etcdserver: user name is empty"
    private static let disabled = "etcdserver: authentication is not enabled"
    /// The timeout of one Authenticate request. Calls that have more time left send another one.
    private static let timeout = TimeAmount.seconds(30)

    private let user: ClientSettings.User?
    private let isOnDemand: Bool
    /// The current token. It is `nil` while the client must authenticate, and empty if calls need
    /// no token.
    private var token: String?
    private var response: Bytes?
    private var waiting: [(Result<String, GRPCStatus>) -> Void] = []

    init(_ settings: ClientSettings) {
        user = settings.user
        isOnDemand = settings.logsInOnDemand
        token = settings.token.isEmpty && user != nil && !isOnDemand ? nil : settings.token
    }

    var hasUser: Bool { user != nil }

    /// Returns whether a call carries this token. That of a v2 user (`V2Token`) goes only to the
    /// services that may need it, because a member of etcd may reject every call that has it.
    static func sends(_ token: String, to method: RemoteMethod) -> Bool {
        guard token.hasPrefix("v2-") else { return !token.isEmpty }
        return method.service == "etcdserverpb.Auth" || method.service.hasPrefix("etcdswift.")
            || ["Snapshot", "MemberAdd", "MemberUpdate"].contains(method.name)
    }

    /// Passes the token to `body`. Authenticates first if there is no token.
    func withToken(
        over channel: ClusterChannel, _ body: @escaping (Result<String, GRPCStatus>) -> Void
    ) {
        guard token == nil, let user else { return body(.success(token ?? "")) }
        waiting.append(body)
        guard waiting.count == 1 else { return }
        let request = AuthenticateRequest(name: user.name, password: user.password)
        let options = CallOptions(deadline: .now() + Self.timeout, token: "")
        channel.begin(request.method, request, options: options, receiver: self)
    }

    /// Returns whether a call that was rejected with this error can succeed when it is retried. If
    /// that needs a new token, the next call authenticates again. A member has not executed a call
    /// that it rejects for its credentials.
    ///
    /// - Parameters:
    ///   - error: the message of a status, or the reason why a watch was not created.
    ///   - used: the token of the call.
    func recovers(from error: String, token used: String) -> Bool {
        let isOld = error.hasSuffix(Self.oldRevision)
        // A certificate is checked again with each call. A token from the settings cannot be
        // replaced.
        guard hasUser else { return isOld && used.isEmpty }
        // The user of the client's certificate may lack the permission.
        let isDenied = isOnDemand && error.hasSuffix(Self.permissionDenied)
        let isMissing = used.isEmpty && (isDenied || error.hasSuffix(Self.missingToken))
        guard isOld || isMissing || error.hasSuffix(Self.invalidToken) else { return false }
        discard(used)
        return true
    }

    /// Makes the next call authenticate again, unless another call has already replaced the token
    /// `used`.
    func discard(_ used: String) {
        if hasUser, token == used { token = nil }
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) { response = message }

    func ended(_ status: GRPCStatus) {
        let result = Result { () throws(GRPCStatus) -> String in
            if status.message == Self.disabled { return "" }
            guard let response else { throw status }
            return try AuthenticateResponse(received: response).token
        }
        response = nil
        token = try? result.get()
        let bodies = waiting
        waiting = []
        for body in bodies { body(result) }
    }
}

//  The permission of an open stream to read keys. etcd checks it only when a watch begins.

import EtcdAuth
package import RuntimeCore

/// The caller of a stream, as it was when the stream began to read. The permit outlasts the expiry
/// of the caller's token, but not its revocation.
package struct StreamPermit: Sendable {
    /// Empty if auth was disabled.
    fileprivate let caller: AuthInfo
    fileprivate let hasToken: Bool
    /// The auth revision of the last check.
    fileprivate var checkedRevision: UInt64 = 0

    /// Whether the permit depends on the keys. Otherwise it ends when auth is enabled.
    package var hasUser: Bool { !caller.username.isEmpty }
}

extension RequestHandler {
    package func permit(_ context: CallContext) -> StreamPermit {
        StreamPermit(
            caller: (try? authInfo(context).get()) ?? AuthInfo(), hasToken: context.token != nil)
    }

    /// Returns an error if the stream must end: its login is revoked, or its user may no longer
    /// read all of its keys. Call it after taking events and before sending them.
    ///
    /// - Parameter keys: evaluated only if users or roles have changed since the last call.
    package func revocation(
        of permit: inout StreamPermit, keys: @autoclosure () -> [(key: Bytes, end: Bytes)]
    ) -> ServerError? {
        let auth = v3.auth
        let revision = auth.revision
        guard auth.isEnabled, revision != permit.checkedRevision else { return nil }
        if !permit.hasUser || permit.hasToken && auth.isRevoked(permit.caller) {
            return .auth(.invalidToken)
        }
        // No change of the revision during the check must reject the user.
        let user = AuthInfo(username: permit.caller.username, revision: .max)
        for (key, end) in keys() {
            if let error = auth.rejection(user, .read, key.isEmpty ? Bytes([0]) : key, end) {
                return .auth(error)
            }
        }
        permit.checkedRevision = revision
        return nil
    }
}

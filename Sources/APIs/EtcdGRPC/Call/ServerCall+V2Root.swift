//  The password of a v2 administrator in the v3 API, while only v2 authentication is enabled.

import EtcdAuth
import EtcdHTTPServer
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

extension ServerCall {
    /// Calls `body` as soon as this member can tell whether the caller's token is a v2 root's.
    func verifyV2Token(on handler: RequestHandler, then body: @escaping () -> Void) {
        guard handler.access.denial(.clients, context) != nil,
            let login = handler.access.v2Login(context)
        else { return body() }
        verifyV2Root(login, on: handler) { _ in body() }
    }

    /// Passes a token to `then` if `login` has the password of a v2 user with the role root, and
    /// otherwise `nil`.
    func verifyV2Root(
        _ login: Login, on handler: RequestHandler,
        then: @escaping (V2Token?) -> Void
    ) {
        let name = Bytes(login.name)
        guard let hash = handler.access.v2RootHash(of: name) else { return then(nil) }
        let remote = metadata.connection.remoteAddress
        waitWithoutID(on: handler, timeoutMilliseconds: nil) { address in
            handler.passwords.compare(
                login.password, with: hash,
                for: PasswordRequester(remoteAddress: remote, user: login.name), address: address)
            return nil
        } then: { reply in
            guard case .passwordMatches(true) = reply else {
                handler.authLog.v2PasswordRejected(user: name.text, from: remote)
                return then(nil)
            }
            then(
                V2Token(
                    user: name, password: login.password, key: hash, now: handler.clock.now().wall))
        }
    }
}

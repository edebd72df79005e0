//  Authorization for the v2 API (Protocol/http-v2.md 7). A request has the roles of the user that
//  it names, or the role `guest` without one.

import EtcdAuth
import EtcdFrontEnd
import EtcdNet
import EtcdServer
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// Checks permissions. Shared by all event loops; results arrive on the event loop of the request.
final class V2Access: Sendable {
    private let handler: RequestHandler
    private let dispatchers: ReplyDispatchers
    private let verified = VerifiedPasswords()

    init(handler: RequestHandler, dispatchers: ReplyDispatchers) {
        self.handler = handler
        self.dispatchers = dispatchers
    }

    var isEnabled: Bool { handler.v2State.isAuthEnabled }

    /// Whether the caller has the role root. While v2 authentication is off, every caller has it,
    /// unless v3 authentication is enabled: both APIs manage the same cluster, so the v2 API must
    /// not bypass the permissions of the v3 API.
    func checkRoot(_ exchange: Exchange, then: @escaping (Bool) -> Void) {
        guard isEnabled else { return then(isAdministrator(exchange)) }
        identify(exchange) { identity in
            if case .user(let user) = identity {
                then((user.roles ?? []).contains(V2Role.root))
            } else {
                then(false)
            }
        }
    }

    /// Passes `nil` to `then` if the caller is authenticated, or if there are no users; otherwise
    /// the API that it must log in to. Ignores certificates, because the JSON gateway does.
    func checkLogin(_ exchange: Exchange, then: @escaping (String?) -> Void) {
        if handler.v3.auth.isEnabled {
            let context = CallContext(token: exchange.head.headers.first(name: "authorization"))
            return then(handler.authenticationError(context) == nil ? nil : "v3")
        }
        guard isEnabled else { return then(nil) }
        identify(exchange) { identity in
            if case .user = identity { then(nil) } else { then("v2") }
        }
    }

    /// Checks the v3 API's token or the client's certificate.
    private func isAdministrator(_ exchange: Exchange) -> Bool {
        guard handler.v3.auth.isEnabled else { return true }
        let context = CallContext(
            token: exchange.head.headers.first(name: "authorization"),
            commonName: exchange.head.connection.commonName)
        return handler.adminPermissionError(context) == nil
    }

    /// Whether the request may access `key`, and with `recursive` all keys below it.
    ///
    /// - Parameter key: the part of the URL after `/v2/keys`.
    func checkKey(
        _ exchange: Exchange, key: Bytes, recursive: Bool, then: @escaping (Bool) -> Void
    ) {
        guard isEnabled else { return then(true) }
        let isWrite = exchange.method != "GET" && exchange.method != "HEAD"
        identify(exchange) { identity in
            let v2State = self.handler.v2State
            switch identity {
            case .unauthenticated: then(false)
            case .guest:
                // As in etcd, the permissions of `guest` are checked as if no request were
                // recursive.
                let role = V2AuthRecords.role(V2Role.guest, in: v2State)
                then(role?.allows(key, write: isWrite, recursive: false) ?? false)
            case .user(let user):
                then(
                    (user.roles ?? []).contains { name in
                        V2AuthRecords.role(name, in: v2State)?.allows(
                            key, write: isWrite, recursive: recursive) ?? false
                    })
            }
        }
    }

    // MARK: identity

    private enum Identity {
        /// The credentials are invalid.
        case unauthenticated
        case guest
        case user(V2User)
    }

    private func identify(_ exchange: Exchange, then: @escaping (Identity) -> Void) {
        let header = exchange.head.headers.first(name: "authorization") ?? ""
        if header.isEmpty {
            let user = exchange.head.connection.commonName.flatMap {
                V2AuthRecords.user(Bytes($0), in: handler.v2State)
            }
            return then(user.map { .user($0) } ?? .guest)
        }
        guard let credentials = BasicCredentials(header) else { return then(.unauthenticated) }
        check(credentials, exchange, then: then)
    }

    private func check(
        _ credentials: BasicCredentials, _ exchange: Exchange,
        then: @escaping (Identity) -> Void
    ) {
        guard let user = V2AuthRecords.user(credentials.name, in: handler.v2State) else {
            return then(.unauthenticated)
        }
        if verified.contains(credentials.password, user.password) { return then(.user(user)) }
        // Converting invalid UTF-8 would change the password.
        let password = credentials.password.text
        guard Bytes(password) == credentials.password else { return then(.unauthenticated) }
        ReplyWait.forWork(exchange, handler, dispatchers) { address in
            let requester = PasswordRequester(
                remoteAddress: exchange.head.connection.remoteAddress, user: user.name.text)
            handler.compare(password, with: user.password, for: requester, address: address)
            return nil
        } then: { reply in
            guard case .passwordMatches(true) = reply else { return then(.unauthenticated) }
            self.verified.insert(credentials.password, user.password)
            // The user may have changed during the comparison: check the password again, and use
            // the current roles.
            guard
                let current = V2AuthRecords.user(credentials.name, in: self.handler.v2State),
                current.password == user.password
            else { return then(.unauthenticated) }
            then(.user(current))
        }
    }
}

//  Finds out who has sent an HTTP request.
//
//  A client certificate never identifies a v3 user here: etcd gives it no rights over HTTP, so
//  reverse proxies often present the certificates of powerful users.

import EtcdAuth
import EtcdHTTPServer
import EtcdNet
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The client of an HTTP request, with the credentials that it has proved.
struct Caller {
    var context = CallContext(v2: .stranger)
    /// The user; empty if the client has not proved a name.
    var name = ""
    /// The hash that the caller's password has matched; `nil` if it has given no password.
    fileprivate var hash: Bytes?
}

/// Verifies the credentials of HTTP requests. Results arrive on the event loop of the request.
struct CallerIdentification: Sendable {
    let handler: RequestHandler
    let dispatchers: ReplyDispatchers

    /// Returns who the caller is if the password in its request is correct.
    func claim(of head: HTTPRequestHead, for requirement: Requirement) -> CallContext {
        claim(of: head, head.basicCredentials, for: requirement)
    }

    private func claim(
        of head: HTTPRequestHead, _ credentials: BasicCredentials?, for requirement: Requirement
    ) -> CallContext {
        guard let credentials else {
            guard let token = head.token else { return CallContext(v2: certifiedUser(head)) }
            return CallContext(token: token, v2: .stranger)
        }
        if isV2User(credentials.name, for: requirement) {
            return CallContext(v2: .user(credentials.name))
        }
        let name = credentials.name.text
        let isUsable = Bytes(name) == credentials.name && !credentials.password.isEmpty
        return CallContext(commonName: isUsable ? name : nil, v2: .stranger)
    }

    /// Returns whether a name and a password are meant for the v2 users, and not for the v3 users.
    private func isV2User(_ name: Bytes, for requirement: Requirement) -> Bool {
        guard handler.access.hasV2Users else { return false }
        switch requirement {
        case .v2Keys, .v2Administrator: return true
        case .v2Status: return V2AuthRecords.user(name, in: handler.v2State) != nil
        default: return handler.access.hasOnlyV2Users
        }
    }

    private func certifiedUser(_ head: HTTPRequestHead) -> CallContext.V2Identity {
        guard handler.access.hasV2Users, let name = head.connection.commonName.map({ Bytes($0) }),
            V2AuthRecords.user(name, in: handler.v2State) != nil
        else { return .guest }
        // Without --enable-v2, etcd has no v2 API, and so gives the certificate no rights. Its user
        // does not count as a guest either, because guests may have more rights.
        return handler.settings.isV2Open ? .user(name) : .stranger
    }

    /// Passes the caller to `then`. Responds with an error instead if too many passwords wait.
    func identify(
        _ exchange: Exchange, for requirement: Requirement, then: @escaping (Caller) -> Void
    ) {
        let credentials = exchange.head.basicCredentials
        let claim = claim(of: exchange.head, credentials, for: requirement)
        func found(_ caller: Caller) {
            var caller = caller
            caller.name = name(of: caller.context)
            exchange.client.audit?.record.user = caller.name
            then(caller)
        }
        guard let credentials else { return found(Caller(context: claim)) }
        let password = credentials.password
        func fail() {
            handler.authLog.v2PasswordRejected(
                user: credentials.name.text, from: exchange.remoteAddress)
            then(Caller())
        }
        guard let hash = hash(of: claim) else { return fail() }
        let caller = Caller(context: claim, hash: hash)
        if handler.passwords.isVerified(password, hash) { return found(caller) }
        // A password is valid UTF-8.
        guard Bytes(password.text) == password else { return fail() }
        ReplyWait.forWork(exchange, handler, dispatchers) { address in
            let requester = PasswordRequester(
                remoteAddress: exchange.remoteAddress, user: credentials.name.text)
            handler.passwords.compare(password, with: hash, for: requester, address: address)
        } then: { reply in
            if case .failed(let error) = reply {
                // The password may be correct, so the client must retry.
                return exchange.respond(
                    status: 503, contentType: ContentType.json, body: messageJSON(error.text),
                    extra: [("Retry-After", "1")])
            }
            guard case .passwordMatches(true) = reply, isCurrent(caller) else { return fail() }
            found(caller)
        }
    }

    /// Returns false if the caller's user has been deleted, or has another password by now.
    func isCurrent(_ caller: Caller) -> Bool {
        caller.hash == nil || caller.hash == hash(of: caller.context)
    }

    private func hash(of claim: CallContext) -> Bytes? {
        if case .user(let name) = claim.v2 {
            return V2AuthRecords.user(name, in: handler.v2State)?.password
        }
        return claim.commonName.flatMap { try? handler.v3.auth.credentials(of: $0).hash }
    }

    private func name(of context: CallContext) -> String {
        if case .user(let name) = context.v2 { name.text } else { handler.access.userName(context) }
    }
}

extension HTTPRequestHead {
    var basicCredentials: BasicCredentials? {
        headers.first(name: "authorization").flatMap { BasicCredentials($0) }
    }
}

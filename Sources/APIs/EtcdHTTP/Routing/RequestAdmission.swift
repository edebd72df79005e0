//  Rejects HTTP requests beyond a rate limit, and those that the audit log cannot record.

import EtcdHTTPServer
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import RuntimeCore

/// Checks requests against the limits. Its methods return false after they have responded with an
/// error. Shared by all event loops.
struct RequestAdmission: Sendable {
    /// The rate limits; `nil` if there are none.
    let limits: RequestLimits?
    let handler: RequestHandler

    /// Checks the audit log's capacity and the caller's rate limit, before any other work.
    func admits(_ exchange: Exchange) -> Bool {
        if exchange.client.audit?.admit() == false {
            return reject(exchange, status: 503, AuditRecord.backlogText)
        }
        guard limits != nil, exchange.path.prefix(4) == Bytes("/v2/") else { return true }
        // The user name is not verified yet, so requests without a certificate count by address.
        let connection = exchange.head.connection
        let user =
            connection.commonName.map { "user \($0)" } ?? connection.remoteAddress.withoutPort
        return admits(exchange, user: user, keys: [])
    }

    /// Counts a valid and permitted request towards the limits of prefixes, which all users share.
    func admits(_ exchange: Exchange, key: Bytes) -> Bool {
        exchange.client.audit?.needsNoUser = true
        return limits == nil || admits(exchange, user: nil, keys: [NamedKeys(key)])
    }

    private func admits(_ exchange: Exchange, user: String?, keys: [NamedKeys]) -> Bool {
        limits?.admits(user: user, keys: keys, now: handler.clock.monotonic()) != false
            || reject(exchange, status: 429, ServerError.tooManyRequests.text)
    }

    private func reject(_ exchange: Exchange, status: Int, _ message: String) -> Bool {
        exchange.respond(
            status: status, contentType: ContentType.json, body: messageJSON(message),
            extra: [("Retry-After", "1")])
        return false
    }
}

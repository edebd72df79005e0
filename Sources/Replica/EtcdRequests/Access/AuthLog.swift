//  etcd's log messages about rejected clients, and about changes of v2 users.

package import EtcdAuth
import EtcdReplica
import EtcdStateMachine
import Logging
package import RuntimeCore

/// Logs failed authentications, denied requests and changes of v2 users, which only the member that
/// serves the request knows of. (The apply role logs changes of v3 users.) Thread-safe.
///
/// No message contains a password, a token or a value. Any client can cause these messages, so
/// their fields are truncated, and their texts are constant so that the logger can sample them.
package struct AuthLog: Sendable {
    private static let fieldBytesMax = 512
    /// The errors of credentials and permissions.
    package static let denials: [AuthError] = [
        .authFailed, .noPasswordUser, .invalidToken, .revisionOld, .permissionDenied, .userEmpty,
    ]

    package let lockedOut: LockedOutClients
    private let logger: Logger
    private let auth: AuthStore

    init(_ replica: Replica) {
        logger = replica.logger
        auth = replica.v3.auth
        lockedOut = LockedOutClients(logger: logger, clock: replica.clock)
    }

    /// Logs the error of a v3 call that concerns the caller's credentials or permissions.
    ///
    /// - Parameters:
    ///   - error: one of `denials`.
    ///   - user: the name of the caller, or the name in its Authenticate request.
    ///   - write: the method and the keys of the request; `nil` for a read. As in etcd, a denied
    ///     read is not logged, because health checks and proxies send such reads all the time.
    package func callFailed(
        _ error: AuthError, from remote: String, user: @autoclosure () -> String,
        write: @autoclosure () -> String?
    ) {
        let user = user()
        // etcd logs the errors of its auth store, which have another prefix.
        var fields = ["user": user, "error": error.text.replacing("etcdserver:", with: "auth:")]
        if error == .authFailed || error == .noPasswordUser {
            if error == .authFailed, auth.user(user) != nil {
                log(.info, "invalid password", ["user-name": user], remote)
            }
            return log(.warning, "invalid authentication was requested", fields, remote)
        }
        fields["request"] = write()
        if error == .invalidToken {
            log(.warning, "invalid auth token", fields, remote)
        } else if error == .revisionOld {
            let text: Logger.Message =
                "request auth revision is less than current node auth revision"
            log(.warning, text, fields, remote)
        } else if fields["request"] != nil {
            log(.warning, "failed to apply request", fields, remote)
        }
    }

    /// Logs that a request of the v2 API had the wrong password, or named an unknown user.
    package func v2PasswordRejected(user: String, from remote: String) {
        log(.warning, "incorrect password", ["user-name": user], remote)
    }

    /// Logs that a request of the v2 API for a key was denied.
    ///
    /// - Parameter user: the name that the request claims; empty for a guest.
    package func v2KeyDenied(_ key: Bytes, user: String, from remote: String) {
        let key = key.prefix(AuthLog.fieldBytesMax).text
        if user.isEmpty {
            let fields = ["role-name": "guest", "key": key]
            return log(.warning, "invalid access for a guest role on key", fields, remote)
        }
        log(.warning, "invalid access for user on key", ["user-name": user, "key": key], remote)
    }

    /// Logs that a request of the v2 API was denied, for a path that is not a key.
    package func v2PathDenied(_ path: Bytes, user: String, from remote: String) {
        let path = path.prefix(AuthLog.fieldBytesMax).text
        let fields = ["root-user": user, "resource-path": path]
        log(.warning, "a user does not have root role for resource", fields, remote)
    }

    /// Logs a change of the v2 users or roles, such as "created a user".
    package func v2Changed(_ message: String, _ fields: [String: String], from remote: String) {
        log(.info, "\(message)", fields, remote)
    }

    /// Logs that a user was deleted or got a new password, while the other API has a user of the
    /// same name.
    ///
    /// - Parameter api: the API of the user that remains, `v2` or `v3`.
    package func namesakeRemains(_ name: String, api: String, from remote: String) {
        let fields = ["user-name": name, "api": api]
        log(
            .warning, "a user of the other API has this name, and keeps its password", fields,
            remote)
    }

    private func log(
        _ level: Logger.Level, _ message: Logger.Message, _ fields: [String: String],
        _ remote: String
    ) {
        var metadata: Logger.Metadata = fields.mapValues {
            .string(String(decoding: $0.utf8.prefix(AuthLog.fieldBytesMax), as: UTF8.self))
        }
        metadata["remote"] = .string(remote)
        logger.log(level: level, message, metadata: metadata)
    }
}

//  Bounds the streaming calls of unauthenticated clients while authentication is enabled. Such a
//  call costs a few bytes to open, and may stay open indefinitely without a request.

import EtcdHTTPServer
import EtcdNet
import NIOCore
import RuntimeCore

/// Counts the open streaming calls of unauthenticated clients. Shared by all event loops.
///
/// A health probe, or a client whose token has expired, has a few such calls on its connection.
/// These cost less than the connection itself. So the first `freePerConnection` calls of a
/// connection count against no limit and have no timeout.
final class AnonymousStreams: Sendable {
    static let freePerConnection = 4
    /// The maximum number of calls beyond `freePerConnection`, for all connections together.
    static let sharedMax = 1_024
    /// How long a call beyond `freePerConnection` may stay open, unless it is a health watch.
    static let timeout = TimeAmount.seconds(30)
    /// The error for a call without a token that exceeds the limit or the timeout.
    static let tooMany = GRPCStatus(
        .unavailable, "etcdserver: too many streams without a valid token or certificate")

    /// The place of one call in the count. Releasing this object frees the place.
    final class Slot {
        private let owner: AnonymousStreams
        /// The call's connection. It is retained, so that no other connection gets its object
        /// identifier.
        private let connection: ConnectionInfo
        /// Whether the call counts towards `sharedMax`.
        let isShared: Bool
        var timer: Scheduled<Void>?

        fileprivate init(_ owner: AnonymousStreams, _ connection: ConnectionInfo, isShared: Bool) {
            self.owner = owner
            self.connection = connection
            self.isShared = isShared
        }

        deinit {
            timer?.cancel()
            owner.release(ObjectIdentifier(connection), isShared: isShared)
        }
    }

    private struct State {
        var free: [ObjectIdentifier: Int] = [:]
        var shared = 0
    }

    private let state = Locked(State())

    /// Counts a new call of `connection`. Returns `nil` if the limit is reached.
    func admit(_ connection: ConnectionInfo) -> Slot? {
        let client = ObjectIdentifier(connection)
        let isShared: Bool? = state.withLock { state in
            if state.free[client, default: 0] < Self.freePerConnection {
                state.free[client, default: 0] += 1
                return false
            }
            guard state.shared < Self.sharedMax else { return nil }
            state.shared += 1
            return true
        }
        return isShared.map { Slot(self, connection, isShared: $0) }
    }

    private func release(_ client: ObjectIdentifier, isShared: Bool) {
        state.withLock { state in
            if isShared {
                state.shared -= 1
            } else if let count = state.free[client] {
                state.free[client] = count > 1 ? count - 1 : nil
            }
        }
    }
}

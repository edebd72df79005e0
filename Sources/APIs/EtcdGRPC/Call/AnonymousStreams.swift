//  Bounds the streaming calls of clients that are not authenticated while auth is enabled. Such a
//  call costs a few bytes to open, and may stay open indefinitely without a request.

import EtcdHTTPServer
import EtcdNet
import NIOCore
import RuntimeCore

/// Counts the open calls. Shared by all event loops.
///
/// A health probe, or a client whose token has expired, has a few on its connection. These cost
/// less than the connection itself, and have neither a limit nor a timeout.
final class AnonymousStreams: Sendable {
    static let freePerConnection = 4
    /// The limit of further calls, for all connections together.
    static let sharedMax = 1_024
    /// How long such a further call may stay open, unless it is a health watch.
    static let timeout = TimeAmount.seconds(30)
    /// The error of calls without a token.
    static let tooMany = GRPCStatus(
        .unavailable, "etcdserver: too many streams without a valid token or certificate")

    /// Counts one call until it is released.
    final class Slot {
        private let owner: AnonymousStreams
        /// Retained, so that no other connection gets its identifier.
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

    /// Returns `nil` if the limit is reached.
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

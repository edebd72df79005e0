//  Bounds the streaming calls of clients that are not authenticated while auth is enabled. Such a
//  call costs a few bytes to open, and may stay open indefinitely without a request.

import EtcdNet
import Synchronization

/// Counts the open calls. Shared by all event loops.
///
/// A health probe, or a client whose token has expired, has a few on its connection. These are
/// always admitted, and cost less than the connection itself.
final class AnonymousStreams: Sendable {
    static let perConnection = 4
    /// Further calls, for all connections together.
    static let sharedMax = 1_024
    /// So that one connection cannot take all of them.
    static let connectionMax = 128
    /// For calls without a token.
    static let tooMany = GRPCStatus(
        .unavailable, "etcdserver: too many streams without a valid token or certificate")

    /// Counts one call until it is released.
    final class Slot {
        private let owner: AnonymousStreams
        /// Retained, so that no other connection gets its identifier.
        private let connection: ConnectionInfo

        fileprivate init(_ owner: AnonymousStreams, _ connection: ConnectionInfo) {
            self.owner = owner
            self.connection = connection
        }

        deinit { owner.release(ObjectIdentifier(connection)) }
    }

    private struct State {
        var counts: [ObjectIdentifier: Int] = [:]
        var shared = 0
    }

    private let state = Mutex(State())

    /// Returns `nil` if a limit is reached.
    func admit(_ connection: ConnectionInfo) -> Slot? {
        let client = ObjectIdentifier(connection)
        let isAdmitted = state.withLock { state in
            let count = state.counts[client] ?? 0
            if count >= Self.perConnection {
                guard count < Self.connectionMax, state.shared < Self.sharedMax else {
                    return false
                }
                state.shared += 1
            }
            state.counts[client] = count + 1
            return true
        }
        return isAdmitted ? Slot(self, connection) : nil
    }

    private func release(_ client: ObjectIdentifier) {
        state.withLock { state in
            let count = (state.counts[client] ?? 1) - 1
            if count >= Self.perConnection { state.shared -= 1 }
            state.counts[client] = count > 0 ? count : nil
        }
    }
}

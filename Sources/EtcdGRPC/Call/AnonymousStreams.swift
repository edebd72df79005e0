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
    /// UNAVAILABLE, so that clients retry: this member may lag behind their login.
    static let tooMany = GRPCStatus(
        .unavailable, "etcdserver: too many streams without a valid token or certificate")

    /// Counts one call until it is released.
    final class Slot {
        private let owner: AnonymousStreams
        private let client: String

        fileprivate init(_ owner: AnonymousStreams, _ client: String) {
            self.owner = owner
            self.client = client
        }

        deinit { owner.release(client) }
    }

    private struct State {
        var counts: [String: Int] = [:]
        var shared = 0
    }

    private let state = Mutex(State())

    /// - Parameter client: the address and port of the connection.
    func admit(_ client: String) throws(GRPCStatus) -> Slot {
        let isAdmitted = state.withLock { state in
            let count = state.counts[client] ?? 0
            if count >= Self.perConnection {
                guard state.shared < Self.sharedMax else { return false }
                state.shared += 1
            }
            state.counts[client] = count + 1
            return true
        }
        guard isAdmitted else { throw Self.tooMany }
        return Slot(self, client)
    }

    private func release(_ client: String) {
        state.withLock { state in
            let count = (state.counts[client] ?? 1) - 1
            if count >= Self.perConnection { state.shared -= 1 }
            state.counts[client] = count > 0 ? count : nil
        }
    }
}

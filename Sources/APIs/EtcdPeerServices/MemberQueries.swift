//  Requests from the background tasks of a member to its own replica.

package import EtcdBackend
import EtcdReplica
package import EtcdRequests
package import EtcdStateMachine
package import NIOCore

/// Async requests to the local replica. If the calling task is cancelled, every method returns at
/// once with `nil` or false.
package struct MemberQueries: Sendable {
    private let handler: RequestHandler
    private let loop: any EventLoop

    package init(handler: RequestHandler, loop: any EventLoop) {
        self.handler = handler
        self.loop = loop
    }

    var mayGiveData: Bool { handler.status.may(.giveData) }

    /// Waits until this member has applied all entries that were committed before the call. Returns
    /// false if that fails.
    ///
    /// - Parameter limit: `nil` for the request timeout.
    package func barrier(within limit: TimeAmount? = nil) async -> Bool {
        let reply = await fetch(within: limit) { address in
            handler.reads.linearizableBarrier(address: address).map { $0 }
        }
        if case .barrier? = reply { return true }
        return false
    }

    /// Returns the database as it is now; `nil` if the member stops.
    package func database() async -> (pinned: BackendSnapshot, index: UInt64, revision: Int64)? {
        // The database is committed first, which on a slow disk can exceed the request timeout.
        let reply = await fetch(within: .minutes(10)) {
            address -> Result<RequestID?, ServerError> in
            handler.maintenance.openDatabase(address: address).map { .failure($0) } ?? .success(nil)
        }
        guard case .database(let pinned, let index, let revision)? = reply else { return nil }
        return (pinned, index, revision)
    }

    /// Sends a request to the replica and returns its reply, or `nil` after the timeout.
    ///
    /// - Parameter start: sends the request. Returns its ID, to be unregistered if no reply
    ///   arrives, or `nil` if it has none.
    package func fetch(
        within limit: TimeAmount? = nil, _ start: (ReplyAddress) -> Result<RequestID?, ServerError>
    ) async -> Reply? {
        let limit = limit ?? .milliseconds(Int64(clamping: handler.requestTimeoutMilliseconds))
        let waiting = ReplyFuture(loop, limit: limit)
        let request: RequestID?
        switch start(waiting.address) {
        case .success(let id): request = id
        case .failure(let error): return .failed(error)
        }
        let reply: Reply? = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                waiting.whenReplied { continuation.resume(returning: $0) }
            }
        } onCancel: {
            waiting.complete(nil)
        }
        if reply == nil, let request { handler.proposer.unregister(request) }
        return reply
    }
}

//  Requests of the daemon's tasks to the running member.

package import EtcdBackend
package import EtcdRequests
import EtcdStateMachine
package import NIOCore

/// If the calling task is cancelled, every method returns at once with `nil` or false.
package struct MemberQueries: Sendable {
    private let handler: RequestHandler
    private let loop: any EventLoop

    package init(handler: RequestHandler, loop: any EventLoop) {
        self.handler = handler
        self.loop = loop
    }

    /// Returns true when all entries that were committed before are applied here.
    package func barrier() async -> Bool {
        let reply = await fetch { address in
            handler.reads.linearizableBarrier(address: address).map { $0 }
        }
        if case .barrier? = reply { return true }
        return false
    }

    /// Returns the database as it is now; `nil` if the member stops.
    package func database() async -> BackendSnapshot? {
        // The commit before it can take longer than a request on a slow disk.
        let reply = await fetch(within: .minutes(10)) {
            address -> Result<RequestID?, ServerError> in
            handler.maintenance.openDatabase(address: address).map { .failure($0) } ?? .success(nil)
        }
        if case .database(let database)? = reply { return database }
        return nil
    }

    /// - Parameter start: returns the request to unregister if no reply arrives, or `nil` if it
    ///   registers none.
    private func fetch(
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

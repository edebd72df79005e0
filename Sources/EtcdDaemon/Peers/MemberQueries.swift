//  Requests of the daemon's tasks to the running member.

import EtcdBackend
import EtcdServer
import NIOCore

/// If the calling task is cancelled, every method returns at once with `nil` or false.
struct MemberQueries: Sendable {
    let handler: RequestHandler
    let loop: any EventLoop

    /// Returns true when all entries that were committed before are applied here.
    func barrier() async -> Bool {
        let reply = await fetch { address in
            handler.linearizableBarrier(address: address).map { $0 }
        }
        if case .barrier? = reply { return true }
        return false
    }

    /// Returns the database as it is now; `nil` if the member stops.
    func database() async -> BackendSnapshot? {
        let reply = await fetch { address -> Result<RequestID?, ServerError> in
            handler.openDatabase(address: address).map { .failure($0) } ?? .success(nil)
        }
        if case .database(let database)? = reply { return database }
        return nil
    }

    /// - Parameter start: returns the request to unregister if no reply arrives, or `nil` if it
    ///   registers none.
    private func fetch(_ start: (ReplyAddress) -> Result<RequestID?, ServerError>) async -> Reply? {
        let limit = TimeAmount.milliseconds(Int64(clamping: handler.requestTimeoutMilliseconds))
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
            waiting.give(nil)
        }
        if reply == nil, let request { handler.unregister(request) }
        return reply
    }
}

//  Runs the procedures of a member from its tasks.

import EtcdPeerServices
import EtcdRequestDispatch
import EtcdRequests
import NIOCore
import RuntimeCore

/// Lets an async task run a `CoordinatedProcedure`, such as a hash comparison, on an event loop.
struct ProcedureRunner: Sendable {
    let handler: RequestHandler
    let dispatcher: ReplyDispatcher
    let relay: PeerRelay

    /// Runs a procedure on the dispatcher's event loop. Returns its outcome, or `nil` as soon as
    /// the calling task is cancelled.
    ///
    /// - Parameter terms: yields when a term starts.
    @discardableResult
    func run<Body: CoordinatedProcedure>(_ procedure: Body, terms: AsyncStream<Void>? = nil) async
        -> Body.Outcome?
    {
        let loop = dispatcher.eventLoop
        let (outcomes, outcome) = AsyncStream.makeStream(of: Body.Outcome.self)
        let driver = NIOLoopBoundBox.makeEmptyBox(
            valueType: ProcedureDriver<Body>.self, eventLoop: loop)
        loop.execute { [handler] in
            driver.value = ProcedureDriver(
                procedure, handler: handler, dispatcher: dispatcher, relay: relay
            ) { outcome.yield($0) }
            driver.value?.run(.start(nil))
        }
        defer { loop.execute { driver.value?.cancel() } }
        return await withTaskGroup(of: Void.self) { group in
            if let terms {
                group.addTask {
                    for await _ in terms { loop.execute { driver.value?.run(.termStarted) } }
                }
            }
            defer { group.cancelAll() }
            return await outcomes.first { _ in true }
        }
    }
}

//  Passes the response of a unary call to an async task.

import EtcdHTTPClient
import EtcdNet
import NIOCore
import RuntimeCore

/// Completes a promise with the result of a unary `ClusterCall`, which delivers a response only if
/// it succeeds. Use on the call's event loop only.
final class UnaryReceiver: GRPCClientCallDelegate {
    private var promise: EventLoopPromise<Bytes>?
    var call: ClusterCall?

    init(_ promise: EventLoopPromise<Bytes>) { self.promise = promise }

    func cancel() {
        call?.abort()
        ended(.canceled)
    }

    func received(_ message: Bytes) { promise.take()?.succeed(message) }

    func ended(_ status: GRPCStatus) { promise.take()?.fail(status) }
}

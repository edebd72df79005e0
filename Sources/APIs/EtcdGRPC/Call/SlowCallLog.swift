//  The log of slow unary calls and their requests (--warning-unary-request-duration).

import EtcdMVCC
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
package import Logging
import NIOCore
package import RuntimeCore

/// Logs the unary calls that exceed a duration. Shared by all event loops.
package final class SlowCallLog: Sendable {
    private let limit: TimeAmount
    private let logger: Logger
    private let clock: any Clock
    private let reportsAll: @Sendable () -> Bool
    private let timeText: @Sendable (WallTime) -> String

    /// - Parameters:
    ///   - reportsAll: whether the debug level is enabled. Called at the end of every call;
    ///     querying the logger each time would be too slow.
    ///   - timeText: formats a time as the log does.
    package init(
        limitNanoseconds: UInt64, handler: RequestHandler, logger: Logger,
        reportsAll: @escaping @Sendable () -> Bool,
        timeText: @escaping @Sendable (WallTime) -> String
    ) {
        limit = .nanoseconds(Int64(clamping: limitNanoseconds))
        clock = handler.clock
        self.logger = logger
        self.reportsAll = reportsAll
        self.timeText = timeText
    }

    /// Whether to log a call that ends now: it was slow, or the debug level is enabled.
    func shouldLog(_ spent: TimeAmount) -> Bool { spent > limit || reportsAll() }

    /// Logs a call that ends now.
    ///
    /// - Parameter response: `nil` when the call failed.
    func note(
        _ method: MethodDescriptor, spent: TimeAmount, from remote: String,
        request: any ProtobufMessage, response: (any ProtobufMessage)?
    ) {
        let began = clock.now().wall.unixNanoseconds - spent.nanoseconds
        logger.log(
            level: spent > limit ? .warning : .debug, "request stats",
            metadata: [
                "start time": "\(timeText(WallTime(unixNanoseconds: began)))",
                "time spent": "\(SlowCallLog.text(spent))", "remote": "\(remote)",
                "response type": "\(method.path)",
                "request count": "\(SlowCallLog.count(request))",
                "request size": "\(request.measure())",
                "response count": "\(response.map { SlowCallLog.count($0) } ?? 0)",
                "response size": "\(response?.measure() ?? 0)",
                "request content": "\(SlowCallLog.content(request))",
            ])
    }

    private static func text(_ time: TimeAmount) -> String {
        let microseconds = time.nanoseconds / 1_000
        return "\(microseconds / 1_000).\(String(1_000 + microseconds % 1_000).dropFirst())ms"
    }

    /// The number of keys or operations in a message, or -1 if it has none to count.
    private static func count(_ message: any ProtobufMessage) -> Int {
        switch message {
        case is RangeRequest, is DeleteRangeRequest, is PutResponse: 0
        case is PutRequest: 1
        case let txn as TxnRequest: txn.success.count + txn.failure.count
        case let range as RangeResponse: Int(range.count)
        case let delete as DeleteRangeResponse: Int(delete.deleted)
        case let txn as TxnResponse: txn.responses.count
        default: -1
        }
    }

    /// The keys of a request, without its values; empty for a request without keys.
    static func content(_ message: any ProtobufMessage) -> String {
        switch message {
        case let range as RangeRequest: RequestText.range(range)
        case let put as PutRequest: RequestText.put(put)
        case let delete as DeleteRangeRequest: RequestText.deleteRange(delete)
        case let txn as TxnRequest: RequestText.txn(txn)
        default: ""
        }
    }
}

//  Counts the requests and bytes of a call for its client and its keys (Usage.md).

import EtcdAuth
import EtcdHTTPServer
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
package import EtcdUsage
import NIOCore
import RuntimeCore

extension ServerCall {
    /// Counts a request, or else only the responses since the last count.
    ///
    /// - Parameter requestBytes: `nil` without a new request.
    func countUsage(requestBytes: Int? = nil, at time: NIODeadline) {
        let sent = transport.sentBytes
        let bytes = (requestBytes ?? 0) + sent - exchange(&countedBytes, with: sent)
        account?.count(Use(bytes: bytes, isRequest: requestBytes != nil), at: time)
    }

    /// Counts a read for its keys. Call it after the response was sent.
    func count(read: borrowing RangeRequest) {
        account?.count(
            Use(bytes: (requestBytes ?? 0) + countedBytes),
            of: UsedKeys(read.key, rangeEnd: read.rangeEnd), at: start)
    }

    func count(write keys: @autoclosure () -> UsedKeys) {
        account?.count(Use(bytes: requestBytes ?? 0, isWrite: true), of: keys(), at: start)
    }

    /// Counts each operation that a transaction has executed for its own keys.
    func countOperations(of request: TxnRequest, _ response: TxnResponse) {
        guard let account else { return }
        let operations = response.succeeded ? request.success : request.failure
        for (operation, result) in zip(operations, response.responses) {
            switch (operation.request, result.response) {
            case (.range(let range), .range(let read)):
                account.count(
                    Use(bytes: range.key.count + read.measure()),
                    of: UsedKeys(range.key, rangeEnd: range.rangeEnd), at: start)
            case (.put(let put), _):
                let use = Use(bytes: put.key.count + put.value.count, isWrite: true)
                account.count(use, of: UsedKeys(put.key), at: start)
            case (.deleteRange(let delete), _):
                account.count(
                    Use(bytes: delete.key.count, isWrite: true),
                    of: UsedKeys(delete.key, rangeEnd: delete.rangeEnd), at: start)
            case (.txn(let inner), .txn(let innerResponse)):
                countOperations(of: inner, innerResponse)
            default: break
            }
        }
    }
}

/// Finds the accounts of calls. Shared by all event loops.
package final class CallAccounts: Sendable {
    private let ledgers: ClientLedgers
    private let handler: RequestHandler

    package init(_ ledgers: ClientLedgers, handler: RequestHandler) {
        self.ledgers = ledgers
        self.handler = handler
    }

    func account(
        _ metadata: CallMetadata, api: ClientAPI, on loop: any EventLoop, agent: () -> String?
    ) -> ClientAccount? {
        let connection = metadata.connection
        var credential = metadata.token ?? (api == .grpc ? connection.commonName : nil)
        if let last = ClientAccount.last(of: connection, api, credential: credential) {
            return last
        }
        if credential != nil, !handler.v3.auth.isEnabled {
            credential = nil
            if let last = ClientAccount.last(of: connection, api, credential: nil) { return last }
        }
        return ledgers.ledger(of: loop)?.account(
            of: connection, api: api, credential: credential,
            user: { handler.access.userName(metadata.context) }, agent: agent)
    }
}

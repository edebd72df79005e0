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
        guard let account = transport.account else { return }
        let sent = transport.sentBytes
        let use = Use(
            bytes: (requestBytes ?? 0) + sent - exchange(&countedBytes, with: sent),
            isRequest: requestBytes != nil, isWrite: writesUsedKeys)
        account.count(use, at: time)
        if let usedKeys { account.count(use, of: usedKeys, at: time) }
    }

    /// Counts each operation that a transaction has executed for its own keys.
    func countOperations(of request: TxnRequest, _ response: TxnResponse) {
        guard let account = transport.account else { return }
        let operations = response.succeeded ? request.success : request.failure
        for (operation, result) in zip(operations, response.responses) {
            switch (operation.request, result.response) {
            case (.range(let range), .range(let read)):
                let keys = UsedKeys(range.key, rangeEnd: range.rangeEnd)
                account.count(Use(bytes: range.key.count + read.measure()), of: keys, at: start)
            case (.put(let put), _):
                let use = Use(bytes: put.key.count + put.value.count, isWrite: true)
                account.count(use, of: UsedKeys(put.key), at: start)
            case (.deleteRange(let delete), _):
                let keys = UsedKeys(delete.key, rangeEnd: delete.rangeEnd)
                account.count(Use(bytes: delete.key.count, isWrite: true), of: keys, at: start)
            case (.txn(let inner), .txn(let innerResponse)):
                countOperations(of: inner, innerResponse)
            default: break
            }
        }
    }
}

/// Finds the accounts of calls. Shared by all event loops.
package struct CallAccounts: Sendable {
    private let ledgers: ClientLedgers
    private let handler: RequestHandler

    package init(_ ledgers: ClientLedgers, handler: RequestHandler) {
        self.ledgers = ledgers
        self.handler = handler
    }

    func account(
        _ metadata: CallMetadata, api: ClientAPI, on loop: any EventLoop, agent: () -> String?
    ) -> ClientAccount? {
        ledgers.ledger(of: loop)?.account(
            of: metadata.connection, api: api,
            credential: handler.v3.auth.isEnabled
                ? metadata.token ?? metadata.context.commonName : nil,
            user: { handler.access.userName(metadata.context) }, agent: agent)
    }
}

//  Counts v2 requests for their clients and their keys (Usage.md).

import EtcdHTTPServer
import EtcdProto
import EtcdUsage
import EtcdV2Store
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

extension V2KeysHandler {
    /// Counts a v2 request for its client, and returns the client's account.
    ///
    /// - Parameter user: empty unless the client has proved its name.
    @discardableResult
    func count(_ exchange: borrowing Exchange, user: String = "", valueBytes: Int = 0)
        -> ClientAccount?
    {
        let credential = user.isEmpty ? nil : user
        var account = ClientAccount.last(of: exchange.head.connection, .v2, credential: credential)
        if account == nil {
            let headers = exchange.head.headers
            account = ledgers?.ledger(of: exchange.eventLoop)?.account(
                of: exchange.head.connection,
                api: headers.contains(name: CORSPolicy.consoleField) ? .console : .v2,
                credential: credential, user: { user },
                agent: { headers.first(name: "user-agent") })
        }
        account?.count(Use(bytes: exchange.path.count + valueBytes), at: .now())
        return account
    }
}

extension ClientAccount {
    /// Counts a part of a response for the client, and for the keys of its request.
    func count(responseBytes bytes: Int, to read: borrowing V2Request, isFirst: Bool = true) {
        count(Use(bytes: bytes, isRequest: false), at: lastUse)
        count(Use(bytes: bytes, isRequest: isFirst), of: read.usedKeys)
    }

    /// Notes the result of a write.
    func wrote(_ event: borrowing V2Event) {
        guard event.node.expiration != nil, event.action != .delete else { return }
        renewed(v2Key: event.node.key.dropFirst(V2KeysRequest.keyPrefix.count), at: .now())
    }
}

extension V2Request {
    var usedKeys: UsedKeys {
        let key = path.dropFirst(V2KeysRequest.keyPrefix.count)
        return UsedKeys(
            key.isEmpty ? Bytes("/") : key,
            rangeEnd: recursive ? RangeEnd.of(prefix: Bytes(key.array + "/".utf8)) : .empty,
            isV2: true)
    }
}

extension V2Event {
    /// Whether the write has only extended a TTL. Many clients do that by writing the same value.
    var isRenewal: Bool {
        guard let old = previous?.expiration, let new = node.expiration else { return false }
        return new >= old && previous?.isDirectory == node.isDirectory
            && (node.isDirectory || previous?.value == node.value)
    }
}

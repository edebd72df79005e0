//  Counts v2 requests for their clients and their keys (Usage.md).

import EtcdHTTPServer
import EtcdProto
import EtcdUsage
import EtcdV2Store
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The client and the keys of one v2 request.
struct V2Usage {
    let account: ClientAccount
    /// `nil` unless the request is a permitted one for keys.
    let keys: UsedKeys?

    /// Counts a request.
    ///
    /// - Parameter user: empty unless the client has proved its name.
    @discardableResult
    init?(
        _ exchange: Exchange, in ledgers: ClientLedgers?, user: String = "",
        operation: V2Request? = nil
    ) {
        guard let ledger = ledgers?.ledger(of: exchange.eventLoop) else { return nil }
        let headers = exchange.head.headers
        account = ledger.account(
            of: exchange.head.connection,
            api: headers.contains(name: CORSPolicy.consoleField) ? .console : .v2,
            credential: user.isEmpty ? nil : user, user: { user },
            agent: { headers.first(name: "user-agent") })
        keys = operation.map { operation in
            let key = operation.path.dropFirst(V2KeysRequest.keyPrefix.count)
            guard operation.recursive else {
                return UsedKeys(key.isEmpty ? [0x2F] : key, isV2: true)
            }
            return UsedKeys(
                key.isEmpty ? [0x2F] : key, rangeEnd: Bytes(key.array + [0x30]), isV2: true)
        }
        let use = Use(
            bytes: exchange.head.target.utf8.count + (operation?.value.count ?? 0),
            isWrite: operation.map { $0.method != .get && $0.method != .quorumGet } ?? false)
        count(use, hasKeys: operation?.wait == false)
    }

    /// - Parameter hasKeys: false for a watch, which is no load on its keys.
    private func count(_ use: Use, hasKeys: Bool) {
        let now = NIODeadline.now()
        account.count(use, at: now)
        if hasKeys, let keys { account.count(use, of: keys, at: now) }
    }

    func count(responseBytes bytes: Int, isEvent: Bool = false) {
        count(Use(bytes: bytes, isRequest: false), hasKeys: !isEvent)
    }

    /// Notes the result of a write.
    func wrote(_ event: V2Event) {
        guard event.node.expiration != nil, event.action != .delete else { return }
        account.renewed(v2Key: event.node.key.dropFirst(V2KeysRequest.keyPrefix.count), at: .now())
    }
}

extension V2Event {
    /// Whether the write has only extended a TTL. Many clients do that by writing the same value.
    var isRenewal: Bool {
        guard let previous, let old = previous.expiration, let new = node.expiration else {
            return false
        }
        return new >= old && previous.isDirectory == node.isDirectory
            && (node.isDirectory || previous.value == node.value)
    }
}

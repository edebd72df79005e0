//  The keys of a request, to which the rate limits of prefixes apply.

import EtcdProto
import EtcdRequestDispatch
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPC

@Suite(.oneAtATime) struct NamedKeysTests {
    @Test("a transaction cannot hide a key in a comparison, a branch or a nested transaction")
    func transaction() {
        let delete = DeleteRangeRequest(key: Bytes("d"), rangeEnd: Bytes("e"))
        let inner = TxnRequest(failure: [RequestOp(request: .deleteRange(delete))])
        let txn = TxnRequest(
            compare: [Compare(key: Bytes("a"))],
            success: [RequestOp(request: .put(PutRequest(key: Bytes("b")))), RequestOp()],
            failure: [
                RequestOp(request: .range(RangeRequest(key: Bytes("c")))),
                RequestOp(request: .txn(inner)),
            ])
        let keys = NamedKeys.all(in: txn)
        #expect(keys.map(\.key.text) == ["a", "b", "c", "d"])
        #expect(keys.last?.rangeEnd == Bytes("e"))
    }
}

//  The prefix of a namespace in requests and responses.

import EtcdProto
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdGRPCProxy

@Suite("Namespace", .oneAtATime)
struct KeyNamespaceTests {
    private let namespace = KeyNamespace(Bytes("app/"))

    @Test("ranges stay within the namespace")
    func ends() {
        #expect(namespace.end(.empty) == .empty)
        #expect(namespace.end(Bytes("b")) == Bytes("app/b"))
        // `/` precedes `0`.
        #expect(namespace.end([0]) == Bytes("app0"))
        #expect(KeyNamespace([1, 0xFF]).end([0]) == [2])
        #expect(KeyNamespace([0xFF, 0xFF]).end([0]) == [0])
        #expect(KeyNamespace(.empty).end([0]) == [0])
    }

    @Test("a transaction gets the prefix in all its parts, and its response loses it")
    func txn() throws {
        let put = RequestOp(request: .put(PutRequest(key: Bytes("p"))))
        let inner = TxnRequest(success: [put])
        let request = TxnRequest(
            compare: [Compare(key: Bytes("c"), rangeEnd: [0])],
            success: [RequestOp(request: .range(RangeRequest(key: Bytes("r")))), put],
            failure: [
                RequestOp(request: .txn(inner)),
                RequestOp(
                    request: .deleteRange(DeleteRangeRequest(key: Bytes("d"), rangeEnd: [0]))),
            ])
        guard case .txn(let converted) = namespace.toCluster(.txn(request)) else {
            Issue.record("the request is not a transaction")
            return
        }
        #expect(converted.compare.first?.key == Bytes("app/c"))
        #expect(converted.compare.first?.rangeEnd == Bytes("app0"))
        #expect(converted.success.first?.request?.range?.key == Bytes("app/r"))
        #expect(converted.success.last?.request?.put?.key == Bytes("app/p"))
        let nested = try #require(converted.failure.first?.request?.txn)
        #expect(nested.success.first?.request?.put?.key == Bytes("app/p"))
        #expect(converted.failure.last?.request?.deleteRange?.rangeEnd == Bytes("app0"))

        let found = RangeResponse(kvs: [KeyValue(key: Bytes("app/r"), value: Bytes("v"))])
        let response = TxnResponse(responses: [
            ResponseOp(response: .range(found)),
            ResponseOp(response: .put(PutResponse(prevKV: KeyValue(key: Bytes("app/p"))))),
        ])
        guard case .txn(let shown) = namespace.fromCluster(.txn(response)) else {
            Issue.record("the response is not a transaction")
            return
        }
        #expect(shown.responses.first?.response?.range?.kvs.first?.key == Bytes("r"))
        #expect(shown.responses.last?.response?.put?.prevKV?.key == Bytes("p"))
    }

    @Test("keys of other namespaces are recognised")
    func foreign() {
        #expect(namespace.fromCluster(Bytes("app/a")) == Bytes("a"))
        #expect(namespace.fromCluster(Bytes("ap")) == nil)
        #expect(namespace.fromCluster(Bytes("bpp/a")) == nil)
    }
}

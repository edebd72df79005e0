//  The index of a restored store.

import EtcdV2Store
import RuntimeCore
import TestSupport
import Testing

@Suite("The index after a restore", .oneAtATime)
struct RaisedIndexTests {
    @Test("a watch from an earlier index fails, also in a saved store, and a new one works")
    func watches() throws {
        let store = V2Store()
        try store.put("/a", "1")
        store.raiseIndex(steps: 1)
        let copy = V2Store()
        try copy.recover(Bytes(store.save()))
        for store in [store, copy] {
            let index = store.currentIndex
            #expect(index == 100_000_001)
            for since in [1, 205, index] {
                let error = #expect(throws: V2Error.self) { try store.wait("/a", since: since) }
                #expect(error?.code == .eventIndexCleared)
            }
            let watch = try store.wait("/a", since: index + 1)
            #expect(try store.put("/a", "2").previous?.modifiedIndex == 1)
            #expect(store.takeDeliveries().map(\.watch) == [watch])
        }
    }

    @Test("fifty restores keep an index within the 32 bits that it had, and keep its order")
    func bits() {
        var random = RandomSource(seed: 1)
        for limit in [UInt64(1) << 31, 1 << 32] {
            for _ in 0..<1_000 {
                let index = limit - UInt64.random(in: 20_000_000...(1 << 31), using: &random)
                let raised = V2Store.raised(index, steps: 50)
                #expect(raised >= index + 5_000_000 && raised < limit)
                #expect(V2Store.raised(index + 1_000, steps: 50) >= raised)
            }
        }
    }
}

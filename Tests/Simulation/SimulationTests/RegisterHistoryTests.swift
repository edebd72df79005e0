//  Tests the linearizability checker with short sequences of operations.

import EtcdProto
import RuntimeCore
import Simulator
import TestSupport
import Testing

@Suite("Linearizability of registers", .oneAtATime)
struct RegisterHistoryTests {
    private func operation(
        _ action: KVRegisterOperation.Action, _ times: ClosedRange<UInt64>,
        _ outcome: KVRegisterOperation.Outcome
    ) -> KVRegisterOperation {
        var operation = KVRegisterOperation(action: action, invokedAt: times.lowerBound)
        operation.returnedAt = times.upperBound
        operation.outcome = outcome
        return operation
    }

    private let start: UInt64 = 1_000_000_000_000

    private func at(_ first: UInt64, _ last: UInt64) -> ClosedRange<UInt64> {
        start + first...start + last
    }

    @Test("a read during two overlapping writes can return either value")
    func overlapping() {
        let history = [
            operation(.put(Bytes("a")), at(0, 10), .written(2)),
            operation(.read, at(20, 40), .found(nil)),
            operation(.delete, at(15, 50), .deleted(true)),
        ]
        #expect(Linearizability.violation(in: history) == nil)
    }

    @Test("a read that misses an acknowledged write is rejected")
    func staleRead() {
        let history = [
            operation(.put(Bytes("a")), at(0, 10), .written(2)),
            operation(.read, at(20, 30), .found(nil)),
        ]
        #expect(Linearizability.violation(in: history) != nil)
    }

    @Test("a write without a response may have taken effect")
    func lostAnswer() {
        let lost = KVRegisterOperation(action: .delete, invokedAt: start + 15)
        let written = operation(.put(Bytes("a")), at(0, 10), .written(2))
        let gone = operation(.read, at(20, 30), .found(nil))
        #expect(Linearizability.violation(in: [written, lost, gone]) == nil)
        #expect(Linearizability.violation(in: [written, lost]) == nil)
        #expect(Linearizability.violation(in: [written, gone]) != nil)
    }

    @Test("any of many lost writes can explain a version")
    func lostWrites() {
        var history = (0..<40).map { number in
            KVRegisterOperation(action: .put(Bytes("lost-\(number)")), invokedAt: start + 1)
        }
        history.append(operation(.put(Bytes("a")), at(20, 30), .written(60)))
        func read(version: Int64) -> KVRegisterOperation {
            var found = KeyValue()
            found.value = Bytes("a")
            found.version = version
            found.modRevision = 60
            return operation(.read, at(40, 50), .found(found))
        }
        #expect(Linearizability.violation(in: history + [read(version: 21)]) == nil)
        #expect(Linearizability.violation(in: history + [read(version: 42)]) != nil)
    }

    @Test("revisions of one register ascend in the order of its writes")
    func revisionsAscend() {
        let history = [
            operation(.put(Bytes("a")), at(0, 10), .written(7)),
            operation(.put(Bytes("b")), at(20, 30), .written(5)),
        ]
        #expect(Linearizability.violation(in: history) != nil)
    }

    @Test("of two swaps with the same expected value, one must fail")
    func swapsExclude() {
        func swaps(_ second: KVRegisterOperation.Outcome) -> [KVRegisterOperation] {
            [
                operation(.put(Bytes("a")), at(0, 10), .written(2)),
                operation(.swap(expected: 2, new: Bytes("b")), at(20, 40), .written(3)),
                operation(.swap(expected: 2, new: Bytes("c")), at(20, 40), second),
            ]
        }
        #expect(Linearizability.violation(in: swaps(.mismatch)) == nil)
        #expect(Linearizability.violation(in: swaps(.written(4))) != nil)
    }
}

//  When the apply role saves the key index.

import EtcdMVCC
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Saving the key index", .oneAtATime)
struct IndexSavingTests {
    /// Returns the seconds in which saves were completed, under a steady load of half a minute. A
    /// save begins after 100 changes.
    private func saves(putsPerSecond: Int) -> [UInt64] {
        var settings = V3State.Settings()
        settings.indexChangesMin = 100
        let fixture = ReplicaFixture(settings: settings)
        var role = fixture.replica.makeApplyRole(v3: fixture.v3)
        var index: LogIndex = 0
        var seconds: [UInt64] = []
        for time in stride(from: UInt64(0), to: 30_000, by: 100) {
            let puts = (0..<putsPerSecond / 10).map { _ in
                index = index.next
                return Entry.put(bytes: 1, at: index)
            }
            var inputs = [ApplyInput.entries(puts)]
            while !inputs.isEmpty {
                inputs = run(&role, at: time, inputs).compactMap {
                    if case .background(let work) = $0 { work() } else { nil }
                }
                for case .indexSaved(.complete) in inputs { seconds.append(time / 1_000) }
            }
        }
        return seconds
    }

    @Test("under a steady load, the index is saved after enough changes, at most every 10 s")
    func steady() {
        #expect(saves(putsPerSecond: 10) == [9, 20])
    }

    @Test("under a bulk load, the index is saved every second")
    func bulkLoad() {
        let seconds = saves(putsPerSecond: 500)
        #expect(seconds.count >= 25 && Set(seconds).count == seconds.count)
    }
}

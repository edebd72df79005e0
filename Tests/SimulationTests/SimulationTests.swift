//  A few seeds, with the assertions of a debug build. `scripts/test.sh simulation` runs many more,
//  the plans of found bugs and all planted bugs, in an optimised build.

import Simulator
import Testing

@Suite("Simulation")
struct SimulationTests {
    @Test("a run with faults violates no guarantee, and can be repeated", arguments: 1...4)
    func seedHolds(_ seed: Int) {
        let first = Simulation.run(seed: UInt64(seed))
        #expect(first.violation == nil)
        #expect(first.committed > 0)
        let second = Simulation.run(seed: UInt64(seed))
        #expect(first.digest == second.digest)
        #expect(first.steps == second.steps)
    }
}

//  A few seeds, with the assertions of a debug build. `scripts/test.sh simulation` runs many more,
//  the plans of found bugs and all planted bugs, in an optimised build.

import Simulator
import TestSupport
import Testing

@Suite("Simulation", .oneAtATime)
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

    @Test("a run with an operator violates no guarantee, and can be repeated")
    func operatorSeed() {
        let (first, second) = (OperatorSimulation.run(seed: 2), OperatorSimulation.run(seed: 2))
        #expect(first.violation == nil && first.answered > 0)
        #expect(first.digest == second.digest)
    }

    @Test(
        "a new cluster waits for lost data and for authentication",
        arguments: [3, 8, 13] as [UInt64])
    func lastChecks(seed: UInt64) {
        let (first, second) = (
            OperatorSimulation.run(seed: seed), OperatorSimulation.run(seed: seed)
        )
        #expect(first.violation == nil && first.steps > 0)
        #expect(first.digest == second.digest)
    }

    @Test("a run with unequal memory violates no guarantee, and can be repeated")
    func memorySeed() {
        let (first, second) = (MemorySimulation.run(seed: 1), MemorySimulation.run(seed: 1))
        #expect(first.violation == nil && first.answered > 0)
        #expect(first.digest == second.digest)
    }

    @Test(
        "a corruption check names the member whose data differs", arguments: 1...4,
        Divergence.Check.allCases)
    func divergenceIsNamed(_ seed: Int, _ check: Divergence.Check) throws {
        let divergence = try Divergence.run(seed: UInt64(seed), check: check)
        #expect(divergence.named == [divergence.planted])
    }
}

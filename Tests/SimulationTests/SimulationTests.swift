//  A fixed list of seeds, including all that have found bugs, and injected bugs that the checkers
//  must find.

import Simulator
import Testing

/// Seeds that found a bug; see the table in Tests/README.md.
let seedsOfBugs: [UInt64] = [477]

@Suite("Simulation")
struct SimulationTests {
    @Test("a run with faults violates no guarantee", arguments: Array(1...20) + seedsOfBugs)
    func seedHolds(_ seed: UInt64) {
        let outcome = Simulation.run(seed: seed)
        #expect(outcome.violation == nil)
        #expect(outcome.committed > 0)
    }

    @Test("two runs with the same seed are equal", arguments: [3, 7, 11, 15] as [UInt64])
    func runsRepeat(_ seed: UInt64) {
        let first = Simulation.run(seed: seed)
        let second = Simulation.run(seed: seed)
        #expect(first.digest == second.digest)
        #expect(first.steps == second.steps)
    }

    @Test("an injected bug is found within a few seeds", arguments: Mutation.allCases)
    func mutationIsFound(_ mutation: Mutation) {
        let found = (1...150).contains { seed in
            Simulation.run(seed: UInt64(seed), mutation: mutation).violation != nil
        }
        #expect(found, "no checker noticed \(mutation)")
    }
}

//  Runs the simulator: `etcd-sim --seeds 500`, `etcd-sim --seed 17 --verbose`.

import Glibc
import Simulator

/// The command's options. Numbers are checked, and unknown options rejected.
struct SimOptions {
    static let usage = """
        usage: etcd-sim [--seed N | --seeds COUNT [--first N]] [--workers N] [--verbose]
                        [--until-violation]
                        [--damage | --operator | --bug NAME | --found-bugs |
                         --mutation NAME | --mutations]
          --damage                 damages synced files, which the members must repair
          --operator               makes the mistakes of operators, and follows the advice
          --bug, --found-bugs      runs the seeds with the plan of a found bug, or of each one
          --mutation, --mutations  plants a bug; or each one, which one of the seeds must find
        found bugs: \(FoundBug.allCases.map(\.rawValue).joined(separator: " "))
        mutations: \(Mutation.allCases.map(\.rawValue).joined(separator: " "))
        """

    var first: UInt64 = 1
    var count: UInt64 = 100
    var workers = 2
    var isVerbose = false
    var endsAtViolation = false
    /// `nil` stands for the plan that the seed selects.
    var bugs: [FoundBug?] = [nil]
    var mutation: Mutation?
    var triesMutations = false
    var kind = RunKind.ordinary

    init?(_ arguments: [String]) {
        var rest = arguments[...]
        func number() -> UInt64? { rest.popFirst().flatMap { UInt32($0) }.map(UInt64.init) }
        while let option = rest.popFirst() {
            switch option {
            case "--seed", "--first":
                guard let value = number() else { return nil }
                first = value
                if option == "--seed" { count = 1 }
            case "--seeds":
                guard let value = number() else { return nil }
                count = value
            case "--workers":
                guard let value = number(), value > 0 else { return nil }
                workers = Int(value)
            case "--bug":
                guard let value = rest.popFirst().flatMap(FoundBug.init) else { return nil }
                bugs = [value]
            case "--mutation":
                guard let value = rest.popFirst().flatMap(Mutation.init) else { return nil }
                mutation = value
            case "--damage": kind = .corruption
            case "--operator": kind = .operator
            case "--found-bugs": bugs = FoundBug.allCases
            case "--mutations": triesMutations = true
            case "--until-violation": endsAtViolation = true
            case "--verbose": isVerbose = true
            default: return nil
            }
        }
        if kind != .ordinary, bugs != [nil] || mutation != nil || triesMutations { return nil }
    }

    var seeds: Range<UInt64> { first..<first + count }
}

@main
enum SimCommand {
    /// From this number of ordinary seeds on, every `Occurrence` must be among them.
    private static let seedsWithEverything = 200

    static func main() async {
        guard let options = SimOptions(Array(CommandLine.arguments.dropFirst())) else {
            print(SimOptions.usage)
            exit(2)
        }
        var hasPassed = true
        if options.triesMutations {
            hasPassed = await tryMutations(options)
        } else {
            for bug in options.bugs where await !runSeeds(options, bug) { hasPassed = false }
        }
        exit(hasPassed ? 0 : 1)
    }

    private static func runSeeds(_ options: SimOptions, _ bug: FoundBug?) async -> Bool {
        var totals = SimTotals()
        let command =
            "etcd-sim"
            + (bug.map { " --bug \($0)" }
                ?? (options.kind == .ordinary ? "" : " \(options.kind.rawValue)"))
        await forEach(options.seeds, workers: options.workers) { seed in
            if options.kind == .operator {
                return OperatorSimulation.run(seed: seed, isVerbose: options.isVerbose)
            }
            return Simulation.run(
                seed: seed, mutation: options.mutation, bug: bug,
                damages: options.kind == .corruption,
                isVerbose: options.isVerbose)
        } take: { outcome in
            totals.add(outcome)
            if let limit = outcome.limit {
                print("documented limit in seed \(outcome.seed): \(limit)")
            }
            guard let violation = outcome.violation else { return }
            print("\(command) --seed \(outcome.seed): \(violation.prefix(1_000))")
            if totals.failed <= 3 { for line in outcome.tail.suffix(40) { print("    \(line)") } }
            // A failed precondition in a later run must not take these lines with it.
            fflush(nil)
            if options.endsAtViolation { exit(1) }
        }
        print(bug.map { "\($0): " } ?? "", totals.summary, separator: "")
        var missing: [Occurrence] = []
        if bug == nil, options.mutation == nil {
            let expected = Occurrence.all(of: options.kind)
            print(expected.map { "\(totals.occurrences[$0]) \($0.rawValue)" }.listed)
            if totals.ran >= seedsWithEverything {
                missing = expected.filter { totals.occurrences[$0] == 0 }
            }
        }
        if !missing.isEmpty { print("these seeds have no", missing.map(\.rawValue).listed) }
        if totals.limits > 0 { print("\(totals.limits) seeds have ended at a documented limit") }
        print("\(totals.ran - totals.failed - totals.limits) passed, \(totals.failed) failed")
        return totals.failed == 0 && missing.isEmpty
    }

    private static func tryMutations(_ options: SimOptions) async -> Bool {
        var missed = 0
        await forEach(Mutation.allCases, workers: options.workers) { mutation in
            for seed in options.seeds {
                let violation = Simulation.run(seed: seed, mutation: mutation).violation
                if let violation { return (true, "\(mutation), seed \(seed): \(violation)") }
            }
            return (false, "\(mutation): no checker has noticed it")
        } take: { isFound, text in
            print(text.prefix(160))
            if !isFound { missed += 1 }
        }
        print("\(Mutation.allCases.count - missed) passed, \(missed) failed")
        return missed == 0
    }

    /// Runs `work` for each item, so many at a time, and passes the results to `take`.
    private static func forEach<Item: Sendable, Outcome: Sendable>(
        _ items: some Sequence<Item>, workers: Int, _ work: @escaping @Sendable (Item) -> Outcome,
        take: (Outcome) -> Void
    ) async {
        await withTaskGroup(of: Outcome.self) { group in
            for (position, item) in items.enumerated() {
                if position >= workers, let outcome = await group.next() { take(outcome) }
                group.addTask { work(item) }
            }
            for await outcome in group { take(outcome) }
        }
    }
}

extension [String] {
    fileprivate var listed: String { joined(separator: ", ") }
}

//  Runs the simulator: `etcd-sim --seeds 500`, `etcd-sim --seed 17 --verbose`.

import Glibc
import Simulator

/// The command's options. Numbers are checked, and unknown options rejected.
struct SimOptions {
    static let usage = """
        usage: etcd-sim [--seed N | --seeds COUNT [--first N]] [--workers N] [--verbose]
                        [--until-violation]
                        [--corruption | --operator | --memory | --bug NAME | --found-bugs |
                         --mutation NAME | --mutations | --disk-year]
          --corruption             corrupts fsynced data, which the members must repair
          --operator               makes the mistakes of operators, and follows the advice
          --memory                 gives members unequal memory, and checks the alarm NOSPACE
          --disk-year              runs a year of backups on a disk that others use, too
          --bug, --found-bugs      runs the seeds with the plan of a found bug, or of each one
          --mutation, --mutations  plants a bug; or each one, which one of the seeds must find
        numbers: from 0 to \(UInt32.max); at least 1 worker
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
    var runsDiskYears = false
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
            case "--corruption": kind = .corruption
            case "--operator": kind = .operator
            case "--memory": kind = .memory
            case "--disk-year": runsDiskYears = true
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

    /// Returns the command that repeats these runs, without the options that select seeds.
    func command(for bug: FoundBug?) -> String {
        var text = "etcd-sim"
        if kind != .ordinary { text += " \(kind.rawValue)" }
        if let bug { text += " --bug \(bug.rawValue)" }
        if let mutation { text += " --mutation \(mutation.rawValue)" }
        return text
    }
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
        var verdict = SimulationVerdict()
        if options.triesMutations {
            verdict = await tryMutations(options)
        } else if options.runsDiskYears {
            verdict = await runDiskYears(options)
        } else {
            for bug in options.bugs {
                let part = await runSeeds(options, bug)
                verdict.passed += part.passed
                verdict.failures += part.failures
            }
        }
        for line in verdict.lines { print(line) }
        exit(verdict.failures.isEmpty ? 0 : 1)
    }

    /// Runs the seeds, and prints the table of their totals.
    private static func runSeeds(_ options: SimOptions, _ bug: FoundBug?) async -> SimulationVerdict
    {
        var summary = SimulationSummary(kind: options.kind)
        var verdict = SimulationVerdict()
        let command = options.command(for: bug)
        await forEach(options.seeds, workers: options.workers) { seed in
            if options.kind == .operator {
                return OperatorSimulation.run(seed: seed, isVerbose: options.isVerbose)
            }
            if options.kind == .memory {
                return MemorySimulation.run(seed: seed, isVerbose: options.isVerbose)
            }
            return Simulation.run(
                seed: seed, mutation: options.mutation, bug: bug,
                corrupts: options.kind == .corruption,
                isVerbose: options.isVerbose)
        } take: { outcome in
            summary.add(outcome)
            if let limit = outcome.limit {
                print("documented limit in seed \(outcome.seed): \(limit)")
            }
            guard let violation = outcome.violation else { return }
            let failure = "\(command) --seed \(outcome.seed): \(violation.prefix(1_000))"
            verdict.failures.append(failure)
            if verdict.failures.count <= 3 {
                print("The last events of seed \(outcome.seed):")
                for line in outcome.tail.suffix(40) { print("    \(line)") }
            }
            // Print the failure now as well, because a later run may crash the simulator.
            print(failure)
            fflush(nil)
            if options.endsAtViolation { exit(1) }
        }
        verdict.passed = summary.ran - summary.limits - verdict.failures.count
        var expected: [Occurrence] = []
        if bug == nil, options.mutation == nil { expected = Occurrence.all(of: options.kind) }
        print("Summary of \(command)")
        for line in summary.table(listing: expected) { print(line) }
        if summary.ran >= seedsWithEverything {
            let missing = expected.filter { summary.occurrences[$0] == 0 }
            let lines: [String] = missing.map { "these seeds have no \($0.rawValue)" }
            verdict.failures = lines + verdict.failures
        }
        return verdict
    }

    /// Runs a year of backups for each seed, and prints its summary.
    private static func runDiskYears(_ options: SimOptions) async -> SimulationVerdict {
        var verdict = SimulationVerdict()
        await forEach(options.seeds, workers: options.workers) { seed in
            (seed, Result { try BackupDisk.runYear(seed: seed) })
        } take: { seed, result in
            do {
                print(try result.get())
                verdict.passed += 1
            } catch {
                verdict.failures.append("etcd-sim --disk-year --seed \(seed): \(error)")
            }
        }
        return verdict
    }

    /// Plants each bug, and prints a table with the first seed that detects it.
    private static func tryMutations(_ options: SimOptions) async -> SimulationVerdict {
        var verdict = SimulationVerdict()
        print(row("planted bug", "seed", "detected as"))
        await forEach(Mutation.allCases, workers: options.workers) { mutation in
            for seed in options.seeds {
                let violation = Simulation.run(seed: seed, mutation: mutation).violation
                if let violation { return (true, row(mutation.rawValue, "\(seed)", violation)) }
            }
            return (false, "\(mutation): no checker has noticed it")
        } take: { isFound, text in
            if isFound {
                print(text)
                verdict.passed += 1
            } else {
                verdict.failures.append(text)
            }
        }
        return verdict
    }

    /// Returns a row of the table of planted bugs, with the beginning of the violation.
    private static func row(_ name: String, _ seed: String, _ violation: String) -> String {
        let used: Int = name.count + seed.count
        let padding = String(repeating: " ", count: max(2, 30 - used))
        let firstLine: Substring = violation.prefix(while: { !$0.isNewline })
        return "  \(name)\(padding)\(seed)  \(firstLine.prefix(86))"
    }

    /// Runs `work` for each item, `workers` at a time, and passes the results to `take`.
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

//  The output of `diagnose`: text for people, JSON for programs.

import JSON
import RuntimeCore
import RuntimePosix

/// The findings for one set of measurements, formatted as text or as JSON.
struct DiagnosisReport {
    private let measured: Measurements
    private let program: String
    private let platform: Platform
    private let findings: [Finding]
    private let coverage: Coverage
    /// Returns the flags, such as `--endpoints`, that a suggested command needs to reach the same
    /// cluster. The JSON output omits them.
    var connectionFlags: (_ command: String) -> String = { _ in "" }

    /// - Parameters:
    ///   - program: the name by which the user called this program.
    ///   - platform: where the members are assumed to run.
    init(_ measured: Measurements, program: String, platform: Platform = .current) {
        self.platform = platform
        self.measured = measured
        self.program = program
        findings = Diagnosis.findings(in: measured)
        coverage = Coverage(measured)
    }

    /// Whether the exit code is 0.
    var passes: Bool { !has(.problem) && !has(.unknown) }

    /// False if a problem was found, and `nil` if none was found by an incomplete check.
    var isHealthy: Bool? { has(.problem) ? false : passes && coverage.isComplete ? true : nil }

    var text: String {
        let blocks = (findings.map(lines) + [summary]).filter { !$0.isEmpty }
        return blocks.map { $0.map { $0.printable + "\n" }.joined() }.joined(separator: "\n")
    }

    private func has(_ severity: Finding.Severity) -> Bool {
        findings.contains { $0.severity == severity }
    }

    private func lines(of finding: Finding) -> [String] {
        var lines = [
            "\(finding.severity.rawValue): \(finding.summary)", "  evidence: \(finding.evidence)",
        ]
        if let step = finding.step { lines.append("  step:     \(step)") }
        for command in finding.next {
            let text = command.text(program: program, on: platform)
            switch command {
            case .client, .again: lines.append("  next:     \(text)\(connectionFlags(text))")
            default: lines.append("  next:     \(text)")
            }
        }
        return lines
    }

    /// The verdict, and what it rests on. After a problem, or if nothing could be examined, it has
    /// only the memory limits, and only if a finding is about the memory.
    private var summary: [String] {
        if !measured.directory.isEmpty {
            return findings.isEmpty ? ["the files in \(measured.directory) are intact"] : []
        }
        let memory = coverage.memoryLimits.map { "  memory:      \($0)" }
        guard !has(.problem), measured.hasConfirmedQuorum else {
            let matters = !memory.isEmpty && findings.contains { $0.name.contains("memory") }
            return matters ? ["the members have these limits:"] + memory : []
        }
        let verdict =
            isHealthy == nil
            ? "the cluster has a quorum, but the check is incomplete"
            : (has(.warning) ? "the cluster works, with warnings: " : "the cluster is healthy: ")
                + counted(measured.members.count, "member")
        return [verdict] + (coverage.identity.map { ["  cluster:     \($0)"] } ?? [])
            + memory + coverage.checked.map { "  checked:     \($0)" }
            + coverage.unchecked.map { "  not checked: \($0)" }
    }

    var json: String {
        func quoted(_ text: String) -> String { JSONValue.quoted(text.printable) }
        func array(_ values: [String]) -> String { "[\(values.joined(separator: ","))]" }
        func object(_ fields: KeyValuePairs<String, String?>) -> String {
            let present = fields.compactMap { name, value in value.map { "\"\(name)\":\($0)" } }
            return "{\(present.joined(separator: ","))}"
        }
        let list = findings.map { finding in
            let next = finding.next.map { quoted($0.text(program: program, on: platform)) }
            return object([
                "severity": quoted(finding.severity.rawValue), "name": quoted(finding.name),
                "summary": quoted(finding.summary), "evidence": quoted(finding.evidence),
                "step": finding.step.map(quoted), "next": array(next),
            ])
        }
        let quorum: String = Diagnosis.hasQuorum(measured)?.description ?? "null"
        return object([
            "healthy": isHealthy?.description ?? "null", "findings": array(list),
            "quorum": quorum, "clusterID": coverage.clusterID.map(quoted),
            "keys": measured.keyCount?.description,
            "v2Keys": measured.v2Keys?.count.description,
            "v2Bytes": measured.v2Keys?.bytes.description,
            "keysCompared": coverage.hasComparedKeys.description,
            "memoryLimits": array(coverage.memoryLimits.map(quoted)),
            "checked": array(coverage.checked.map(quoted)),
            "notChecked": array(coverage.unchecked.map(quoted)),
        ]) + "\n"
    }
}

/// Returns a number with its noun, such as `1 member` or `3 members`.
func counted(_ count: some BinaryInteger, _ noun: String) -> String {
    "\(count) \(noun)\(count == 1 ? "" : "s")"
}

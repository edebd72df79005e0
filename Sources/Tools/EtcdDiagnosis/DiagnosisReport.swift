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
    /// The flags, such as `--endpoints`, that are appended to suggested `ctl` commands so that they
    /// reach the same cluster. The JSON output omits them.
    var connectionFlags = ""

    /// - Parameters:
    ///   - program: the name by which the user called this program.
    ///   - platform: where the members are assumed to run.
    init(_ measured: Measurements, program: String, platform: Platform = .current) {
        self.platform = platform
        self.measured = measured
        self.program = program
        findings = Diagnosis.findings(in: measured)
    }

    /// Whether there is no finding of the severity `problem`.
    var isHealthy: Bool { !findings.contains { $0.severity == .problem } }

    var text: String {
        if findings.isEmpty { return summary + "\n" }
        return findings.map { finding in
            let commands = finding.next.map { command in
                let flags = if case .client = command { connectionFlags } else { "" }
                return "  next:     \(command.text(program: program, on: platform))\(flags)\n"
            }
            return "\(finding.severity.rawValue): \(finding.summary)\n"
                + "  evidence: \(finding.evidence)\n"
                + (finding.step.map { "  step:     \($0)\n" } ?? "")
                + commands.joined()
        }.joined(separator: "\n")
    }

    /// The single line that is printed if there are no findings.
    private var summary: String {
        if !measured.directory.isEmpty { return "the files in \(measured.directory) are intact" }
        let count = measured.members.count
        let skipped = measured.uncomparedBytes
        return "the cluster is healthy: \(count) member\(count == 1 ? "" : "s")"
            + (skipped == 0
                ? "" : "; keys not compared (--compare reads \(SizeText.text(Int(skipped))) each)")
    }

    var json: String {
        let list = findings.map { finding in
            let next = finding.next.map {
                JSONValue.quoted($0.text(program: program, on: platform))
            }
            return "{\"severity\":\"\(finding.severity.rawValue)\",\"name\":\"\(finding.name)\","
                + "\"summary\":\(JSONValue.quoted(finding.summary)),"
                + "\"evidence\":\(JSONValue.quoted(finding.evidence)),"
                + (finding.step.map { "\"step\":\(JSONValue.quoted($0))," } ?? "")
                + "\"next\":[\(next.joined(separator: ","))]}"
        }
        return "{\"healthy\":\(isHealthy),\"findings\":[\(list.joined(separator: ","))]"
            + (measured.uncomparedBytes == 0 ? "" : ",\"keysCompared\":false") + "}\n"
    }
}

//  `check`: reports corruption in a data directory, with its location. etcd has no such command.

import CommandLineParser
import EtcdDataDirectory
import EtcdProto
import EtcdToolSupport
import EtcdWAL
import JSON
import Raft
import RuntimeCore

enum CheckCommand {
    static let entry = ToolCommand(
        use: "check [options]",
        short:
            "Check the WAL, snapshots and database of a stopped member for corruption. Nothing "
            + "is changed.",
        example: """
              # Check the data directory. Stop the member first.
              etcd-swift check --data-dir /var/lib/etcd-swift
            """,
        flags: [InstalledMember.directoryFlag, InstalledMember.walFlag, InstalledMember.configFlag])

    static let command = ToolCommand(
        use: "check",
        short: "Checks the WAL, snapshots and database of a data directory for corruption",
        flags: entry.flags, argumentsMax: 0,
        body: { invocation in
            try ResultFormat.check(invocation)
            let format = invocation.text("write-out")
            guard format == "simple" || format == "json" else {
                throw ResultFormat.unsupported(format)
            }
            let survey = try DataDirectoryInspection(InstalledMember(invocation).directory())
            ToolOutput.write(format == "json" ? json(survey) : text(survey))
            return survey.isSound == true ? 0 : ToolExit.failure
        })

    // MARK: Text output

    static func text(_ survey: DataDirectoryInspection) -> String {
        var lines = summary(survey)
        for finding in survey.findings { lines.append(line(finding)) }
        switch survey.problemCount {
        case 0 where survey.isSound == nil:
            lines.append(
                "\(survey.directory.root) could not be checked, because files were not found")
        case 0: lines.append("\(survey.directory.root) has no problems")
        case 1: lines.append("\(survey.directory.root) has 1 problem")
        default: lines.append("\(survey.directory.root) has \(survey.problemCount) problems")
        }
        if let other = survey.remedy?.alternative { lines.append("alternative: \(inLines(other))") }
        if let remedy = survey.remedy { lines.append("next: \(inLines(remedy.description))") }
        return lines.map { $0 + "\n" }.joined()
    }

    /// Puts each sentence and each command of a remedy on its own line.
    private static func inLines(_ advice: String) -> String {
        let parts = advice.split(separator: "run: ", maxSplits: 1).map { String($0) }
        let commands = parts.dropFirst().map {
            "run:\n    " + $0.replacing(" && ", with: " &&\n    ")
        }
        return (parts.first ?? "").replacing(". ", with: ".\n  ") + commands.joined()
    }

    /// Returns one line each about the member, its WAL, its snapshot and its database.
    static func summary(_ survey: DataDirectoryInspection) -> [String] {
        var lines: [String] = []
        if let log = survey.log {
            if let metadata = log.metadata {
                lines.append(
                    "member \(MemberID(metadata.nodeID)) of cluster "
                        + String(metadata.clusterID, radix: 16))
            }
            let count = log.segments.count
            lines.append(
                "WAL: \(count) segment\(count == 1 ? "" : "s"), entries \(log.firstIndex) to "
                    + "\(log.lastIndex), last term \(log.lastTerm), committed up to "
                    + "\(log.hardState.commit)")
        }
        if let snapshot = survey.snapshot {
            lines.append(
                "snapshot: index \(snapshot.metadata.index), term \(snapshot.metadata.term)")
        }
        if let database = survey.database {
            let revision = database.revision.map { ", revision \($0)" } ?? ""
            lines.append(
                "database: \(SizeText.text(database.sizeBytes))\(revision), entries up to "
                    + "\(database.applied)")
        }
        return lines
    }

    private static func line(_ finding: FileProblem) -> String {
        var text =
            switch finding.severity {
            case .corruption: "corrupted: "
            case .unchecked: "not checked: "
            case .note, .misplaced: "\(finding.severity.rawValue): "
            }
        text += finding.path
        if let offset = finding.offset { text += " at byte \(offset)" }
        if let index = finding.index { text += ", entry \(index)" }
        return text + ": " + finding.text
    }

    // MARK: JSON output

    static func json(_ survey: DataDirectoryInspection) -> String {
        var text = "{\"sound\":\(survey.isSound?.description ?? "null")"
        if let log = survey.log {
            if let metadata = log.metadata {
                text += ",\"member\":\"\(MemberID(metadata.nodeID))\",\"cluster\":\""
                text += String(metadata.clusterID, radix: 16) + "\""
            }
            text += ",\"log\":{\"segments\":\(log.segments.count),\"firstIndex\":\(log.firstIndex)"
            text += ",\"lastIndex\":\(log.lastIndex),\"lastTerm\":\(log.lastTerm)"
            text += ",\"commit\":\(log.hardState.commit)}"
        }
        if let snapshot = survey.snapshot {
            text += ",\"snapshot\":{\"index\":\(snapshot.metadata.index)"
            text += ",\"term\":\(snapshot.metadata.term)}"
        }
        if let database = survey.database {
            text += ",\"database\":{\"size\":\(database.sizeBytes)"
            if let revision = database.revision { text += ",\"revision\":\(revision)" }
            text += ",\"appliedIndex\":\(database.applied)}"
        }
        if let remedy = survey.remedy {
            text += ",\"next\":\(JSONValue.quoted(remedy.description))"
            if let other = remedy.alternative {
                text += ",\"alternative\":\(JSONValue.quoted(other))"
            }
        }
        let findings = survey.findings.map { json($0) }.joined(separator: ",")
        return text + ",\"findings\":[\(findings)]}\n"
    }

    private static func json(_ finding: FileProblem) -> String {
        let severity = finding.severity == .corruption ? "damage" : finding.severity.rawValue
        var text = "{\"severity\":\"\(severity)\",\"file\":"
        text += JSONValue.quoted(finding.path)
        if let offset = finding.offset { text += ",\"offset\":\(offset)" }
        if let index = finding.index { text += ",\"index\":\(index)" }
        return text + ",\"text\":\(JSONValue.quoted(finding.text))}"
    }
}

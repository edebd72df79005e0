//  `diagnose`: names what is wrong with a cluster or a data directory. Not in etcd.

package import CommandLineParser
import EtcdClient
import EtcdTLS
import EtcdToolSupport
import EtcdTools
import NIOCore
import Protobuf
import RuntimeCore

package enum DiagnoseCommand {
    /// Runs the command.
    ///
    /// - Parameters:
    ///   - program: the name by which the user called the program.
    ///   - arguments: the arguments after `diagnose`.
    /// - Returns: 1 after a finding of the severity `problem` or `unknown`, otherwise 0.
    package static func run(program: String, arguments: [String]) async -> Int32 {
        let root = ToolCommand(use: program, short: "", subcommands: [command])
        var tool = ToolProgram(root: root)
        tool.describesCommands = true
        return await tool.run(["diagnose"] + arguments)
    }

    package static let entry = ToolCommand(
        use: "diagnose [--endpoints URLS | --data-dir DIR] [options]",
        short: "Find problems in a cluster or a data directory, and print the evidence and the "
            + "next command for each. The exit code is 1 if there is a problem. Without "
            + "--endpoints, connect as the member of this machine.",
        example: """
              # Examine a running cluster
              etcd-swift diagnose --endpoints http://10.0.0.1:2379

              # Find out why a member does not start
              etcd-swift diagnose --data-dir /var/lib/etcd-swift
            """,
        flags: [
            .text("write-out", "Format of the output.", placeholder: "simple|json"),
            .text(
                "data-dir", "Examine this data directory of a stopped member instead of a cluster.",
                placeholder: "DIR"),
            .text(
                "config-file",
                "Configuration file of the stopped member, for its data directory, quota and "
                    + "certificates.",
                placeholder: "PATH"),
            .boolean(
                "compare", "Compare the keys of all members, even if they use more than 256 MiB."),
        ] + ClientFlags.ofEntries)

    static let command = ToolCommand(
        use: "diagnose",
        short: "Finds problems in a cluster or a data directory",
        flags: [
            .text(
                "write-out", "set the output format (json, simple)", shorthand: "w",
                initial: "simple", choices: ["json", "simple"]),
            .text("data-dir", "examine this data directory of a stopped member"),
            .text("wal-dir", "its WAL directory (use --data-dir if none given)"),
            .text(
                "config-file",
                "configuration file of a stopped member, to examine that member"),
            .boolean(
                "compare", "compare the keys of all members, even if they use more than 256 MiB"),
        ] + ClientFlags.all,
        argumentsMax: 0, body: { try await diagnose($0) }
    ).documented(by: entry)

    private static func diagnose(_ given: ToolInvocation) async throws(ToolError) -> Int32 {
        var invocation = given
        ClientFlags.readVariables(ClientFlags.all, into: &invocation)
        let format = invocation.text("write-out")
        guard ["json", "simple"].contains(format) else {
            throw ToolError("unsupported output format", exitCode: ToolExit.badFeature)
        }
        let measured: Measurements
        var shown = given
        var warning: String?
        if invocation.isGiven("data-dir") || invocation.isGiven("config-file") {
            measured = try await DirectoryMeasurement.run(invocation)
        } else {
            if !invocation.isGiven("endpoints") {
                let member = try InstalledMember(invocation)
                warning = member.warning
                let before = invocation
                member.settings.flatMap(LocalAccess.init)?.complete(&invocation)
                for flag in ClientFlags.all
                where invocation.isGiven(flag.name) && !before.isGiven(flag.name) {
                    try? shown.set(flag, invocation.text(flag.name))
                }
            }
            let settings = try ClientFlags.settings(invocation)
            do throws(TLSError) {
                let survey = try ClusterSurvey(
                    settings, timeout: .nanoseconds(invocation.nanoseconds("command-timeout")),
                    comparesAll: invocation.isOn("compare"))
                measured = await ProgressLine.duringRequest("examining the cluster") {
                    await survey.run()
                }
            } catch {
                throw ToolError(error.description, exitCode: ToolExit.badArguments)
            }
        }
        var report = DiagnosisReport(measured, program: invocation.program)
        report.connectionFlags = { [shown] in shown.connectionFlags(beside: $0) }
        ToolOutput.write(format == "json" ? report.json : report.text)
        if let warning, !report.passes { ToolOutput.writeError("warning: \(warning.printable)\n") }
        return report.passes ? 0 : ToolExit.failure
    }
}

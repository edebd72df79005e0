//  Continues a cluster that has lost its quorum with one of its members: `recover`. Like starting
//  with `--force-new-cluster`, but for a stopped member, and with a report. Its other two
//  forms bring a member back into the cluster that it has.

import EtcdBackend
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix

struct QuorumRecovery {
    let directory: DataDirectory
    /// `nil` keeps the current peer URLs.
    let peerURLs: [String]?

    /// Returns a report of the changes, line by line.
    func run() throws(ToolError) -> [String] {
        let survey = try DataDirectoryInspection(directory)
        if !survey.canStart {
            throw ToolError(CheckCommand.text(survey) + "Nothing was changed.")
        }
        do {
            var opened = try directory.showingProgress("reading") { () throws(BootstrapError) in
                try Bootstrap.open(directory, in: PosixFileSystem())
            }
            defer { opened.wal.close() }
            let v2State = V2State()
            let cluster = try Bootstrap.restoreState(of: opened, into: v2State)
            let applied = survey.database?.applied ?? 0
            let before = max(opened.hardState.commit, applied)
            try checkKnown(opened, cluster, committed: before)
            let result = try Bootstrap.forceNewCluster(
                &opened, applied: applied, peerURLs: peerURLs ?? [], movesTo: peerURLs,
                requestID: SystemEntropy.seed())
            opened.wal.close()
            try RepairFiles(directory, in: PosixFileSystem()).continueAlone()
            try Ownership.restore(directory)
            return report(result, local: opened.localID, before: before)
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    /// Lets a log that has lost its end continue from the database. Returns a report.
    func continueFromDatabase() throws(ToolError) -> [String] {
        // Throws if a member is using the directory.
        _ = try DataDirectoryInspection(directory)
        do {
            let index = try Bootstrap.continueLog(of: directory, in: PosixFileSystem())
            try Ownership.restore(directory)
            return [
                "the log continues from the database, after entry \(index)",
                "the members are the same; start them with the settings they had",
            ]
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    /// Moves the files aside, so that the member returns with the data of the others. Returns a
    /// report.
    ///
    /// - Parameter ifRemoved: whether to do that only if the member knows that it has been removed.
    func returnToPeers(ifRemoved: Bool) throws(ToolError) -> [String] {
        let repair = RepairFiles(directory, in: PosixFileSystem())
        if ifRemoved, !repair.record.wasRemoved { return [] }
        _ = try DataDirectoryInspection(directory)
        do {
            try repair.giveUp(
                at: CivilDate(SystemClock().now().wall).unixSeconds, asVoter: ifRemoved)
            try Ownership.restore(directory)
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
        return [
            repair.lastAside.map { "moved the files to \($0)" } ?? "there were no files to move",
            "start the member with the settings it had; it returns under a new id, with the data "
                + "of the others",
        ]
    }

    /// Rejects a member that the log removes or has never added.
    private func checkKnown(
        _ opened: OpenedWAL, _ cluster: Cluster, committed: LogIndex
    ) throws(BootstrapError) {
        let changes = opened.entries.filter { $0.kind == .confChange }
            .compactMap { entry in
                (try? ConfChange(decoding: entry.data)).map { (index: entry.index, change: $0) }
            }
            .filter { $0.change.node == opened.localID && $0.change.kind != .updateNode }
        let isRemoved =
            changes.last.map { $0.change.kind == .removeNode }
            ?? cluster.isRemoved(opened.localID)
        if isRemoved, let last = changes.last, last.index > committed {
            throw BootstrapError(
                description: "entry \(last.index) removes member \(opened.localID), and is not "
                    + "known to be committed. Take another member's directory, or start this one "
                    + "with --force-new-cluster, which drops this entry and what follows it")
        }
        if isRemoved {
            throw BootstrapError(
                description: "member \(opened.localID) was removed from its cluster and cannot "
                    + "continue it. Take another member's directory, or make a new cluster of this "
                    + "one's data, which loses the writes since its removal: snapshot restore "
                    + "--skip-hash-check \(directory.database)")
        }
        if changes.isEmpty, cluster.member(opened.localID) == nil {
            throw BootstrapError(
                description: "member \(opened.localID) had not yet received anything of its "
                    + "cluster. Take another member's directory")
        }
    }

    private func report(
        _ result: Bootstrap.LoneMember, local: MemberID, before: LogIndex
    ) -> [String] {
        var lines: [String] = []
        for id in result.removed { lines.append("removed member \(id)") }
        if result.wasLearner { lines.append("member \(local) was a learner and votes now") }
        if let peerURLs {
            lines.append("member \(local) has peer URLs " + peerURLs.joined(separator: ","))
        }
        lines.append("all entries of the log up to \(result.last) are committed")
        if result.uncommitted > 0 {
            lines.append(
                "\(result.uncommitted) of them, after \(before), were not known to be: requests "
                    + "that failed or had no response may have taken effect")
        }
        lines.append("member \(local) is the only member of its cluster")
        lines.append(
            "start it with the settings it had; remove the data directories of the other members, "
                + "then add them one by one with member add, or let them join with the state auto")
        return lines
    }

    static let command = ToolCommand(
        use: "recover",
        short: "Makes a member that lost its quorum the only one of its cluster",
        flags: [
            .text(
                "data-dir",
                "Required. The data directory of a stopped member; all it holds is kept.",
                isRequired: true),
            .text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
            .text(
                "from",
                "log: continue as the only member; database: stay in the cluster after the log has "
                    + "lost its end; peers: move the files aside, and take the data of the others",
                initial: "log", choices: ["log", "database", "peers"]),
            .boolean(
                "if-removed",
                "With --from peers: do nothing unless the member has exited because it was "
                    + "removed; it then returns as a voter"),
            .text(
                "initial-advertise-peer-urls",
                "New peer URLs of the member (default: those it has)"),
        ], argumentsMax: 0,
        body: { invocation in
            var urls: [String]?
            if invocation.isGiven("initial-advertise-peer-urls") {
                do throws(ValueError) {
                    urls = try ConfigURL.list(invocation.text("initial-advertise-peer-urls"))
                        .map(\.text)
                } catch {
                    throw ToolError("--initial-advertise-peer-urls: \(error)")
                }
            }
            let ifRemoved = invocation.isOn("if-removed")
            if ifRemoved, invocation.text("from") != "peers" {
                throw ToolError("--if-removed needs --from peers", exitCode: ToolExit.badArguments)
            }
            let recovery = QuorumRecovery(
                directory: DataDirectory(
                    root: invocation.text("data-dir"), walDirectory: invocation.text("wal-dir")),
                peerURLs: urls)
            let report =
                switch invocation.text("from") {
                case "log": try recovery.run()
                case "database" where urls == nil: try recovery.continueFromDatabase()
                case "peers" where urls == nil: try recovery.returnToPeers(ifRemoved: ifRemoved)
                default:
                    throw ToolError(
                        "--from must be log, database or peers, and only log takes new peer URLs",
                        exitCode: ToolExit.badArguments)
                }
            ToolOutput.write(report.map { $0 + "\n" }.joined())
            return 0
        })
}

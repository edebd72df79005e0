//  `recover`: disaster recovery on the data directory of a stopped member.
//
//  By default it makes the member the only one of its cluster, like `--force-new-cluster`, and
//  prints a report. With `--from database` or `--from peers`, the member stays in its cluster.

import CommandLineParser
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix

/// One run of `recover` on the data directory of a stopped member.
struct QuorumRecovery {
    let directory: DataDirectory
    /// The member's new peer URLs; `nil` keeps the current ones.
    let peerURLs: [String]?
    /// The end of the member's backup line, and the command that restores it; `nil` if not known.
    var stored: (period: ArchivePeriod, command: String)?
    var discardsNewer = false

    /// Looks into the member's backup store. A store that fails must not hold up the recovery.
    mutating func readStore(_ access: StoreAccess) async {
        guard let url = access.ownURL else { return }
        do {
            guard let record = access.record else {
                throw ToolError("the member has recorded no backup line")
            }
            let store = try access.store(at: url, stallSeconds: StoreLimits.memberStallSeconds)
            let lines = BackupLine.all(in: try await store.backups())
            guard let line = lines.first(where: { $0.id == record.line }) else {
                throw ToolError("\(url) has no backups of the line \(record.line)")
            }
            var words = [
                "etcd-swift", "snapshot", "restore", url, "--line", line.id, "--move-aside",
            ]
            for name in ["data-dir", "wal-dir"] + StoreAccess.flags.map(\.name) {
                words += access.invocation.values(name).flatMap { ["--\(name)", $0] }
            }
            let command = words.map { Bytes($0).shellText }.joined(separator: " ")
            stored = (try await store.lastPeriod(of: line), command)
        } catch {
            ToolOutput.note(
                "cannot tell whether the backup store has newer writes than this member",
                ["error": ToolError(any: error).message], level: "warn")
        }
    }

    /// Returns a line for the report if the store has entries that the WAL lacks. Throws instead,
    /// unless `discardsNewer` is set.
    private func checkStore(against opened: OpenedWAL) throws(ToolError) -> [String] {
        guard let (period, command) = stored else { return [] }
        let end = max(opened.snapshotMetadata.index, opened.entries.last?.index ?? 0).rawValue
        // A former leader can have other, uncommitted entries at the same indexes.
        let own = opened.entries.last { $0.index.rawValue == period.end }.map(EntryMark.init)
        let differs = own != nil && own != period.lastSegment?.mark ?? own
        guard period.end > end || differs else { return [] }
        let loss =
            "the backup store has entries that this member lacks: up to index \(period.end) and "
            + "revision \(period.revision), while the WAL "
            + (differs ? "has another entry there" : "ends at index \(end)")
        if discardsNewer { return ["\(loss); the recovered cluster discards them"] }
        throw ToolError(
            "\(loss). Nothing was changed.\nTo keep those writes, recover a member that has them, "
                + "or restore them (see restore.md#from-scheduled-backups):\n  \(command)\n"
                + "To continue without them, add --discard-newer.")
    }

    /// Removes all other members from the cluster, and commits the whole WAL. Returns the lines of
    /// a report.
    func run() throws(ToolError) -> [String] {
        let lock = try directory.claim()
        defer { withExtendedLifetime(lock) {} }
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
            let loss = try checkStore(against: opened)
            let result = try Bootstrap.forceNewCluster(
                &opened, applied: applied, peerURLs: peerURLs ?? [], movesTo: peerURLs,
                requestID: SystemEntropy.seed())
            opened.wal.close()
            try RepairFiles(directory, in: PosixFileSystem()).continueAlone()
            try Ownership.restore(directory)
            return loss + report(result, local: opened.localID, before: before)
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    /// Makes a WAL that has lost its last entries continue after the database's last entry. Returns
    /// the lines of a report.
    func continueFromDatabase() throws(ToolError) -> [String] {
        let lock = try directory.claim()
        defer { withExtendedLifetime(lock) {} }
        _ = try DataDirectoryInspection(directory)
        do {
            let index = try Bootstrap.continueWAL(of: directory, in: PosixFileSystem())
            try Ownership.restore(directory)
            return [
                "the WAL continues from the database, after entry \(index)",
                "the cluster has the same members as before; start them with their usual settings",
            ]
        } catch {
            throw error as? ToolError ?? ToolError("\(error)")
        }
    }

    /// Moves the member's files aside, so that it rejoins with the data of the other members at its
    /// next startup. Returns the lines of a report.
    ///
    /// - Parameter ifRemoved: if true, does nothing unless the member has recorded its removal from
    ///   the cluster.
    func returnToPeers(ifRemoved: Bool) throws(ToolError) -> [String] {
        let repair = RepairFiles(directory, in: PosixFileSystem())
        if ifRemoved, !repair.record.wasRemoved { return [] }
        let lock = try directory.claim()
        defer { withExtendedLifetime(lock) {} }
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
            "start the member with its usual settings; it rejoins under a new ID, with the data of "
                + "the other members",
        ]
    }

    /// Throws if the WAL has an entry that removes this member, or if the member was never added.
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
                description:
                    "entry \(last.index) removes member \(opened.localID), and is not known to be "
                    + "committed. Run recover on another member. If none is left, start this "
                    + "member with --force-new-cluster, which drops this entry and all later "
                    + "ones")
        }
        if isRemoved {
            throw BootstrapError(
                description: "member \(opened.localID) was removed from its cluster and cannot be "
                    + "recovered. Run recover on another member. If none is left, restore "
                    + "this member's database, which loses the writes since its removal: "
                    + "snapshot restore --skip-hash-check \(directory.database)")
        }
        if changes.isEmpty, cluster.member(opened.localID) == nil {
            throw BootstrapError(
                description:
                    "member \(opened.localID) has not received any data from its cluster yet. Run "
                    + "recover on another member")
        }
    }

    private func report(
        _ result: Bootstrap.LoneMember, local: MemberID, before: LogIndex
    ) -> [String] {
        var lines: [String] = []
        for id in result.removed { lines.append("removed member \(id)") }
        if result.wasLearner {
            lines.append("member \(local) was a learner and is now a voting member")
        }
        if let peerURLs {
            lines.append("member \(local) has peer URLs " + peerURLs.joined(separator: ","))
        }
        lines.append("all entries of the WAL up to \(result.last) are committed")
        if result.uncommitted > 0 {
            lines.append(
                "\(result.uncommitted) of them, after entry \(before), were not known to be "
                    + "committed: requests that failed or had no response may have taken effect")
        }
        lines.append("member \(local) is the only member of its cluster")
        lines.append(
            "next: start this member with its usual settings. Then delete the data directories of "
                + "the other members, and add them again one at a time; see restore.md")
        return lines
    }

    static let entry = ToolCommand(
        use: "recover --data-dir DIR",
        short:
            "Recover a cluster that has lost its quorum, by making one stopped member its only "
            + "member. Writes that this member has not received are lost.",
        example: examples,
        flags: [
            InstalledMember.requiredDirectoryFlag, InstalledMember.walFlag,
            .text(
                "initial-advertise-peer-urls",
                "New peer URLs of the member; its current ones by default.", placeholder: "URLS"
            ),
        ] + storeFlags)

    private static let examples = """
          # Continue with this member alone. Stop all members, and copy the data directory first.
          etcd-swift recover --data-dir /var/lib/etcd-swift

          # Give up this member's data, and rejoin with the data of the other members.
          # The cluster does not get the writes that only this member has.
          etcd-swift recover --from peers --data-dir /var/lib/etcd-swift
        """

    /// The flags for the comparison of the member with its backups.
    private static let storeFlags =
        [.boolean("discard-newer", "Recover even if the backup store has newer writes.")]
        + StoreAccess.flags

    static let command = ToolCommand(
        use: "recover",
        short: "Recovers a cluster that has lost its quorum, from one stopped member",
        flags: [
            .text(
                "data-dir",
                "Required. Data directory of a stopped member.",
                isRequired: true),
            .text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
            .text(
                "from",
                "Which data to continue with. log: this member's WAL; the member continues alone. "
                    + "database: this member's database, if its WAL has lost its last entries. "
                    + "peers: the data of the other members; this member's files are moved aside",
                initial: "log", choices: ["log", "database", "peers"]),
            .boolean(
                "if-removed",
                "With --from peers: act only if the member exited because it was removed from the "
                    + "cluster. It then rejoins as a voting member"),
            .text(
                "initial-advertise-peer-urls",
                "New peer URLs of the member (default: its current peer URLs)"),
        ] + storeFlags, argumentsMax: 0,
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
            let access = try StoreAccess(invocation)
            var recovery = QuorumRecovery(
                directory: try access.local.directory(), peerURLs: urls,
                discardsNewer: invocation.isOn("discard-newer"))
            if invocation.text("from") == "log" { await recovery.readStore(access) }
            let report =
                switch invocation.text("from") {
                case "log": try recovery.run()
                case "database" where urls == nil: try recovery.continueFromDatabase()
                case "peers" where urls == nil: try recovery.returnToPeers(ifRemoved: ifRemoved)
                default:
                    throw ToolError(
                        "--from must be log, database or peers, and new peer URLs need --from log",
                        exitCode: ToolExit.badArguments)
                }
            ToolOutput.write(report.map { $0 + "\n" }.joined())
            return 0
        })
}

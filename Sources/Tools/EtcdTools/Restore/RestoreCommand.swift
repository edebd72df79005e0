//  The command line and the report of `snapshot restore`.

import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdCommandLine
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import Raft
import RuntimeCore
import RuntimePosix

/// One call of `snapshot restore`. It restores either the member that its flags describe, as etcd's
/// tool does, or the member of this machine, with that member's configuration.
struct RestoreCommand {
    /// Where the description of the restored member comes from.
    private enum Mode {
        /// `--output`: the command writes a snapshot file, and restores no member.
        case snapshotFile(path: String)
        /// The flags alone describe the member, as for etcd's tool.
        case flags
        /// It is this machine's member, whose configuration the flags override.
        case member(MemberSettings)
    }

    private static let place = "http://localhost:2380"

    static let command = ToolCommand(
        use: "restore <filename> --data-dir {output dir} [options]",
        short: "Restores an etcd member snapshot to an etcd directory",
        flags: [
            .text("data-dir", "Path to the output data directory"),
            .text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
            .text(
                "initial-cluster", "Initial cluster configuration for restore bootstrap",
                initial: "default=\(place)"),
            .text(
                "initial-cluster-token",
                "Initial cluster token for the etcd cluster during restore bootstrap",
                initial: "etcd-cluster"),
            .text(
                "initial-advertise-peer-urls",
                "List of this member's peer URLs to advertise to the rest of the cluster",
                initial: place),
            .text("name", "Human-readable name for this member", initial: "default"),
            .boolean(
                "skip-hash-check",
                "Ignore snapshot integrity hash value (required if copied from data directory)"),
            .boolean(
                "skip-checksums", "Restore a corrupted database. Keys may be wrong or missing"),
            .unsigned(
                "initial-memory-map-size",
                "Accepted for compatibility with etcd, and has no effect"),
            .unsigned(
                "bump-revision", "How much to increase the latest revision after restore"),
            .boolean(
                "mark-compacted",
                "Mark the latest revision after restore as the point of scheduled compaction "
                    + "(required if --bump-revision > 0, disallowed otherwise)"),
        ],
        body: { try await RestoreCommand($0).run() })

    /// The flags that etcdutl does not have.
    static let ownFlags =
        ProgramCommand.restorePointOptions + [BackupSource.lineFlag]
        + ProgramCommand.memberRestoreOptions
        + StoreAccess.flags

    private let invocation: ToolInvocation
    private let access: StoreAccess
    private var mode = Mode.flags

    private init(_ invocation: ToolInvocation) throws(ToolError) {
        guard
            invocation.arguments.count == 1
                || invocation.arguments.isEmpty && !invocation.isEtcdTool
        else {
            throw ToolError(
                "snapshot restore requires exactly one argument", exitCode: ToolExit.badArguments)
        }
        self.invocation = invocation
        access = try StoreAccess(invocation)
        mode = chooseMode()
    }

    private func chooseMode() -> Mode {
        if invocation.isGiven("output") { return .snapshotFile(path: invocation.text("output")) }
        guard let member = access.member else { return .flags }
        // The machine of a drill may have the settings of the store, but no member.
        let identity = ["name", "data-dir", "initial-advertise-peer-urls"].compactMap { member[$0] }
        if invocation.isOn("dry-run"), identity.isEmpty { return .flags }
        guard let source = invocation.arguments.first, !invocation.isGiven("config-file") else {
            return .member(member)
        }
        // A command line that etcd's tool accepts must keep its meaning.
        let isOurs =
            BackupSource.isURL(source) || Self.ownFlags.contains { invocation.isGiven($0.name) }
        return isOurs && !invocation.isGiven("name") && !isElsewhere ? .member(member) : .flags
    }

    private var member: MemberSettings? {
        if case .member(let member) = mode { member } else { nil }
    }

    /// Whether `--data-dir` names another directory than the configuration does.
    private var isElsewhere: Bool {
        func components(_ path: String) -> [Substring] {
            (PosixFileSystem().resolved(path) ?? path).split(separator: "/")
        }
        guard let given = given("data-dir"), let own = access.member?.dataDirectory else {
            return false
        }
        return components(given) != components(own)
    }

    private func given(_ flag: String) -> String? {
        invocation.values(flag).last.flatMap { $0.isEmpty ? nil : $0 }
    }

    /// Throws if the flags that select the state, or `--output`, contradict other arguments.
    private func checkChoice(of source: String) throws(ToolError) {
        let points = ["at", "revision", "index"].filter(invocation.isGiven)
        let forMembers = ["data-dir", "initial-cluster", "bump-revision", "move-aside", "dry-run"]
        let problem: String
        if !BackupSource.isURL(source),
            let flag = (points + ["line"]).first(where: invocation.isGiven)
        {
            problem = "--\(flag) selects a backup of a URL, such as file:///PATH"
        } else if BackupSource.namesFile(source), let flag = points.first {
            problem = "--\(flag) needs the URL of the store, without the name of a backup"
        } else if points.count > 1 {
            problem = "give only one of --at, --revision and --index"
        } else if invocation.isGiven("output"), given("output") == nil {
            problem = "--output is empty"
        } else if invocation.isGiven("output"),
            let flag = forMembers.first(where: invocation.isGiven)
        {
            problem = "--output writes only a snapshot file, so it does not allow --\(flag)"
        } else {
            return
        }
        throw ToolError(problem, exitCode: ToolExit.badArguments)
    }

    private func run() async throws(ToolError) -> Int32 {
        let source = try access.source()
        let isURL = BackupSource.isURL(source)
        try checkChoice(of: source)
        let bump = invocation.unsigned("bump-revision")
        let isGiven = invocation.isGiven("bump-revision")
        if isGiven || !isURL, (bump > 0) != invocation.isOn("mark-compacted") {
            throw ToolError(
                bump > 0
                    ? "--mark-compacted required if --bump-revision > 0"
                    : "--mark-compacted is not allowed without --bump-revision > 0",
                exitCode: ToolExit.badArguments)
        }
        if isURL, given("data-dir") ?? given("output") == nil, let problem = access.problem {
            throw problem
        }
        let target = try target()
        var download = try BackupDownload(access, activity: "restoring")
        download.skipsChecksums = invocation.isOn("skip-checksums")
        let members = try members()
        let backup =
            isURL
            ? try await ProgressLine.duringRequest("listing \(source)") {
                () async throws(ToolError) in
                try await BackupSource(
                    source, access, download, isShared: members.needsExplicitChoices)
            } : nil
        let restore = SnapshotRestore(
            source: backup.map { "\($0.store.url)/\($0.file.name)" } ?? source, backup: backup,
            members: members, skipsDigest: invocation.isOn("skip-hash-check"),
            givenBump: isGiven ? bump : nil, download: download)
        switch mode {
        case .snapshotFile(let path):
            let lines =
                describe(restore, try await restore.export(to: path)) + ["saved:    \(path)"]
            ToolOutput.write(lines.map { $0 + "\n" }.joined())
        case _ where invocation.isOn("dry-run"):
            report(restore, try await restore.rehearse(), target)
        case .flags where !invocation.isOn("move-aside"):
            let plan = try await restore.run(into: target)
            if plan.origin?.last != nil { report(restore, plan, target) }
        case .flags, .member:
            try await replaceMember(by: restore, in: target)
        }
        return 0
    }

    /// Restores a member in its place, unless its cluster still serves. The peers are asked before
    /// the download, and again after it, because the backup may name further ones.
    private func replaceMember(by restore: SnapshotRestore, in target: RestoreTarget)
        async throws(ToolError)
    {
        let (own, lists): ([String], [String?]) =
            switch restore.members {
            case .given(let cluster): (cluster.local.peerURLs, [cluster.list])
            case .configured(let cluster):
                (
                    ((try? ConfigURL.list(cluster.peerURLs)) ?? []).map(\.text),
                    [cluster.givenList, cluster.configuredList]
                )
            }
        let tls = access.member?.config.peerTLS
        let listed = lists.flatMap {
            (try? $0.map(ServerConfig.ClusterEntry.list)) ?? []
        }.map(\.url.text)
        func ask(_ urls: [String], restored: String?) async throws(ToolError) -> RunningPeers {
            let running = await RunningPeers(at: urls, own: own, restored: restored, tls: tls)
            if !invocation.isOn("discard-newer") { try running.requireNoQuorum() }
            return running
        }
        _ = try await ask(listed, restored: nil)
        var revisions = [
            ("the backup store has", restore.backup?.choice?.archive.periods.last?.revision)
        ]
        let plan = try await restore.run(into: target) { plan in
            // The members of a backup from other machines, such as production's, are not replaced.
            let former = plan.formerMembers.flatMap(\.peerURLs)
            let running = try await ask(
                listed + (former.contains(where: own.contains) ? former : []),
                restored: plan.cluster.id)
            for doubt in running.doubts {
                ToolOutput.note(
                    "cannot tell whether a member still serves", ["error": doubt.error],
                    level: "warn")
            }
            for peer in running.peers {
                ToolOutput.note(
                    "a member still runs; restoring it discards its newer writes",
                    ["url": peer.url, "see": "restore.md#choose-the-recovery"], level: "warn")
            }
            let old = try? DatabaseFile.open(target.directory.database)
            defer { old?.close() }
            revisions.append(("the old data has", try? old.map(RevisionBump.latest)))
            revisions.append(("a running member has", running.revision))
        }
        let discarded = revisions.compactMap { holder, last -> String? in
            guard let last, let restored = plan.content?.revision, last > restored else {
                return nil
            }
            return "discards: the revisions \(restored + 1) to at least \(last), which \(holder)"
        }
        report(restore, plan, target, discarded: discarded)
    }

    private func target() throws(ToolError) -> RestoreTarget {
        let movesAside = invocation.isOn("move-aside")
        let standard = member == nil && !movesAside ? "\(invocation.text("name")).etcd" : nil
        guard let root = given("data-dir") ?? member?.dataDirectory ?? standard else {
            throw ToolError(
                member == nil
                    ? "--move-aside needs --config-file or --data-dir"
                    : "the member's configuration does not name its data directory; add --data-dir",
                exitCode: ToolExit.badArguments)
        }
        let wal = given("wal-dir") ?? (isElsewhere ? nil : member?.config.walDirectory) ?? ""
        for (flag, path) in [("data-dir", root), ("wal-dir", wal)]
        where member != nil && given(flag) == nil {
            // The member may have another working directory than this command.
            if path.isEmpty || path.hasPrefix("/") || PosixFileSystem().resolved(path) != nil {
                continue
            }
            throw ToolError(
                "the configured \(flag) \(path) is relative, and not found here; add --\(flag)"
            )
        }
        let directory = DataDirectory(root: root, walDirectory: wal)
        let policy: RestoreTarget.Policy = member == nil ? .needsEmptyDirectory : .needsNoMember
        return RestoreTarget(
            directory, policy: movesAside ? .movesAside : policy,
            owner: member.flatMap { Ownership.ofMember(in: directory, configuredBy: $0.file) })
    }

    private func members() throws(ToolError) -> SnapshotRestore.Members {
        let token = invocation.text("initial-cluster-token")
        guard let member else {
            return .given(
                try InitialCluster(
                    name: invocation.text("name"), cluster: invocation.text("initial-cluster"),
                    token: token, peerURLs: invocation.text("initial-advertise-peer-urls")))
        }
        let peerURLs = member.config.initialAdvertisePeerURLs.map(\.text).joined(separator: ",")
        return .configured(
            ConfiguredCluster(
                name: given("name") ?? member["name"],
                peerURLs: given("initial-advertise-peer-urls") ?? peerURLs,
                givenList: given("initial-cluster"), configuredList: member["initial-cluster"],
                givenToken: given("initial-cluster-token")))
    }

    // MARK: Report

    /// Returns the lines that say which state was restored.
    private func describe(_ restore: SnapshotRestore, _ plan: SnapshotRestore.Plan) -> [String] {
        var lines = ["backup:   \(plan.origin?.url ?? restore.source)"]
        if let last = plan.origin?.last {
            lines.append(
                "archive:  replayed up to index \(last.entry.index), revision \(last.revision), at "
                    + CivilDate(last.time).text())
        }
        if let content = plan.content {
            lines.append("v3 keys:  \(content.v3Keys)")
            if content.v2Keys > 0 { lines.append("v2 keys:  \(content.v2Keys)") }
            let raised = given("output") == nil ? ", raised by \(plan.bump)" : ""
            lines.append("revision: \(content.revision)\(raised)")
        }
        return lines
    }

    private func report(
        _ restore: SnapshotRestore, _ plan: SnapshotRestore.Plan, _ target: RestoreTarget,
        discarded: [String] = []
    ) {
        let cluster = plan.cluster
        var lines = describe(restore, plan) + discarded
        lines.append("member:   \(cluster.local.name) in \(target.directory.root)")
        lines.append("cluster:  \(cluster.list)")
        lines += target.asides.map { "old data: \($0)" }
        let others = cluster.members.map(\.name).filter { $0 != cluster.local.name }.sorted()
        if invocation.isOn("dry-run") {
            lines.append("The backup can be restored. Nothing was changed.")
        } else if member != nil, !others.isEmpty {
            lines.append(
                "The other members (\(others.joined(separator: ", "))) need this command, once. "
                    + "Then start all members.")
            lines.append("  " + commandForOthers(plan.origin?.arguments ?? [restore.source], plan))
        }
        ToolOutput.write(lines.map { $0 + "\n" }.joined())
    }

    /// Returns a command that repeats every choice of this restore, so that the result depends
    /// neither on newer backups, nor on the member lists of the other machines.
    private func commandForOthers(_ source: [String], _ plan: SnapshotRestore.Plan) -> String {
        var words = ["etcd-swift", "snapshot", "restore"] + source
        words += [
            "--initial-cluster", plan.cluster.list,
            "--initial-cluster-token", plan.cluster.token, "--bump-revision", "\(plan.bump)",
        ]
        if plan.bump > 0 { words.append("--mark-compacted") }
        if isElsewhere, !invocation.isGiven("config-file") {
            words += ["--config-file", member?.file ?? "/dev/null"]
        }
        let repeated = ["data-dir", "wal-dir", "skip-hash-check", "skip-checksums"]
        let flags =
            Self.command.flags.filter { repeated.contains($0.name) }
            + ProgramCommand.memberRestoreOptions + StoreAccess.flags
        for flag in flags where invocation.isGiven(flag.name) {
            if flag.kind != .boolean {
                words += ["--\(flag.name)", invocation.text(flag.name)]
            } else if invocation.isOn(flag.name) {
                words.append("--\(flag.name)")
            }
        }
        return words.map { Bytes($0).shellText }.joined(separator: " ")
    }
}

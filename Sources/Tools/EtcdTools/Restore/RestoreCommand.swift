//  The command line and the report of `snapshot restore`.

import CommandLineParser
import EtcdBackend
import EtcdBackup
import EtcdBackupPolicy
import EtcdConfig
import EtcdDataDirectory
import EtcdMVCC
import EtcdMembership
import EtcdStateMachine
import EtcdToolSupport
import Raft
import RuntimeCore
import RuntimePosix

/// One call of `snapshot restore`. It restores either the member that its flags describe, as etcd's
/// tool does, or the member of this machine, with that member's configuration.
struct RestoreCommand {
    static let entry = ToolCommand(
        use: "restore [FILE|URL] [options]",
        short: "Create a data directory from a backup. The restored cluster lacks all "
            + "writes made after the backup. With a URL or --move-aside, the "
            + "configuration of this machine's member provides the defaults.",
        example: examples,
        flags: memberFlags + pointFlags + [
            .text("data-dir", "The data directory to create.", placeholder: "DIR"),
            InstalledMember.walFlag,
            .text("line", "ID of the backup line, if the URL has several.", placeholder: "ID"),
            .text("name", "Name of the member."),
            .text("initial-cluster", "All members as NAME=URL.", placeholder: "LIST"),
            .text("initial-cluster-token", "Unique name for the restored cluster."),
            .text(
                "initial-advertise-peer-urls",
                "URLs at which the other members connect to this member.",
                placeholder: "URLS"),
            .text(
                "bump-revision",
                "How much to raise the latest revision, so that watchers notice the restore. The "
                    + "default is 0. With a URL, --move-aside or a corrupted WAL, it is a "
                    + "billion above all known revisions.", placeholder: "N"),
            .boolean(
                "mark-compacted",
                "Compact the history up to the raised revision; needs --bump-revision."),
            .boolean(
                "skip-checksums", "Restore a corrupted database. Keys may be wrong or missing."),
            .boolean(
                "skip-hash-check", "Accept a database file that was copied from a data directory."),
        ] + StoreAccess.flags)

    private static let examples = """
          # Check that the newest scheduled backup of this machine's member can be restored
          etcd-swift snapshot restore --dry-run --identity-file backup.key

          # Restore it in place of the stopped member's data, and print the command for the others
          etcd-swift snapshot restore --move-aside --identity-file backup.key

          # Restore a cluster with a single member. Writes after the backup are lost.
          etcd-swift snapshot restore backup.db --data-dir /var/lib/etcd-swift

          # Restore the member a of three. Restore the same file for b and c, too.
          etcd-swift snapshot restore backup.db --data-dir /var/lib/etcd-swift \\
            --name a --initial-advertise-peer-urls http://10.0.0.1:2380 \\
            --initial-cluster a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380

          # Write the archived state at revision 4711 to a snapshot file
          etcd-swift snapshot restore s3://backups/etcd --revision 4711 --output before.db

          # Restore the state at 07:00 UTC, from the archive
          etcd-swift snapshot restore s3://backups/etcd --at 2026-12-22T07:00Z --move-aside
        """

    static let command = ToolCommand(
        use: "restore <filename> --data-dir {output dir} [options]",
        short: "Restores an etcd member snapshot to an etcd directory",
        flags: [
            .text("data-dir", "Path to the output data directory"),
            .text("wal-dir", "Path to the WAL directory (use --data-dir if none given)"),
            .text(
                "initial-cluster", "Initial cluster configuration for restore bootstrap",
                initial: "default=\(InitialCluster.standardURL)"),
            .text(
                "initial-cluster-token",
                "Initial cluster token for the etcd cluster during restore bootstrap",
                initial: "etcd-cluster"),
            .text(
                "initial-advertise-peer-urls",
                "List of this member's peer URLs to advertise to the rest of the cluster",
                initial: InitialCluster.standardURL),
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
    static let ownFlags = pointFlags + [BackupSource.lineFlag] + memberFlags + StoreAccess.flags

    /// The flags for decryption, and for what happens to the member.
    private static let memberFlags: [ToolFlag] =
        BackupDownload.flags + [
            .boolean(
                "move-aside", "Keep existing data in a subdirectory, and restore in its place."),
            .boolean("discard-newer", "Restore even if the other members still serve clients."),
            .boolean(
                "dry-run", "Download and verify the backup, print a report, and change nothing."),
        ]

    /// The flags for point-in-time recovery.
    private static let pointFlags: [ToolFlag] = [
        .text(
            "at",
            "With a URL, restore the state at this time, such as 2026-12-22T07:00Z or \"10m "
                + "ago\". Without an archive, it must be the time of a backup.",
            initial: "latest", placeholder: "TIME"),
        .unsigned(
            "revision", "With a URL, restore the state right after this revision was written."),
        .unsigned(
            "index", "With a URL, restore the state right after the Raft entry with this index."),
        .text(
            "output", "Write an unencrypted snapshot file instead of a data directory.",
            placeholder: "FILE"),
    ]

    private let invocation: ToolInvocation
    private let access: StoreAccess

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
    }

    /// Whether etcd's tool accepts this command line.
    private var hasEtcdForm: Bool {
        invocation.arguments.first.map(BackupSource.isURL) == false
            && !invocation.isGiven("config-file")
            && !Self.ownFlags.contains { invocation.isGiven($0.name) }
    }

    /// Whether the flags alone describe the members. A command line that etcd's tool accepts keeps
    /// its meaning, including the default of a cluster of one. Our form has no such default.
    private var isDescribedByFlags: Bool {
        if hasEtcdForm { return true }
        guard !invocation.arguments.isEmpty, !invocation.isGiven("config-file"),
            let name = given("name"), let list = given("initial-cluster")
        else { return false }
        return invocation.isGiven("initial-advertise-peer-urls")
            || !invocation.isOn("move-aside")
                && list.split(separator: ",").contains("\(name)=\(InitialCluster.standardURL)")
    }

    private func given(_ flag: String) -> String? { invocation.given(flag) }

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
        try BackupSource.rejectDirectory(source)
        if invocation.isOn("dry-run"), !isDescribedByFlags { try access.checkDirectories() }
        let replaces =
            given("output") == nil && (!isDescribedByFlags || invocation.isOn("move-aside"))
        let old = replaces ? readOldData() : (revision: 0, v2Index: 0, members: [])
        var download = try BackupDownload(access, activity: "restoring")
        download.skipsChecksums = invocation.isOn("skip-checksums")
        let members = try members(replacing: old.members)
        let backup =
            isURL
            ? try await ProgressLine.duringRequest("listing \(source)") {
                () async throws(ToolError) in
                try await BackupSource(
                    source, access, download, isShared: members.needsExplicitChoices)
            } : nil
        var restore = SnapshotRestore(
            source: backup.map { "\($0.store.url)/\($0.file.name)" } ?? source, backup: backup,
            members: members, skipsDigest: invocation.isOn("skip-hash-check"),
            givenBump: isGiven ? bump : nil, download: download)
        restore.replaced = (old.revision, old.v2Index, [])
        restore.replacesMember = replaces
        restore.hasEtcdForm = hasEtcdForm
        restore.hasGivenIndex = invocation.isGiven("index")
        // A staging cluster that is restored from production has its own revisions in its store.
        if replaces, isURL, let url = access.ownURL,
            let store = try? access.store(at: url, stallSeconds: StoreLimits.memberStallSeconds),
            store.url != backup?.store.url
        {
            restore.replaced.backups = await (try? store.backups())?.map(\.name) ?? []
        }
        if let path = given("output") {
            write(describe(restore, try await restore.export(to: path)) + ["saved:    \(path)"])
        } else if invocation.isOn("dry-run") {
            let plan = try await restore.rehearse()
            if case .failure(let error) = plan.cluster, invocation.isGiven("initial-cluster") {
                throw ToolError(any: error)
            }
            write(describe(restore, plan) + describeMembers(plan, try? target()))
            try backup?.requireRecent(access)
            write(["The backup can be restored. Nothing was changed."])
        } else if replaces {
            try await replaceMember(by: restore, in: target(), of: old.members)
        } else {
            let target = try target()
            let plan = try await restore.run(into: target)
            if plan.origin?.last != nil {
                write(describe(restore, plan) + describeMembers(plan, target))
            }
        }
        return 0
    }

    /// Reads the database that the restore replaces. It may be missing, corrupted or in use.
    private func readOldData() -> (revision: Int64, v2Index: UInt64, members: [Member]) {
        guard let directory = try? access.local.directory(),
            let old = try? DatabaseFile.open(directory.database)
        else { return (0, 0, []) }
        defer { old.close() }
        let members = DatabaseRecords.membership(in: old, otherwise: Cluster()).members
        let v2Index = RestoredV2Keys.lastIndex(of: directory, old)
        return ((try? RevisionBump.latest(in: old)) ?? 0, v2Index, members)
    }

    /// Restores a member in its place, unless its cluster still serves. The peers are asked before
    /// the download, and again after it, because the backup may name further ones.
    private func replaceMember(
        by restore: SnapshotRestore, in target: RestoreTarget, of oldMembers: [Member]
    ) async throws(ToolError) {
        if let problem = access.local.problem, given("name") == nil {
            throw ToolError("\(problem.message)\nTo restore without it, add --name.")
        }
        let settings = access.local.settings
        let configured = isDescribedByFlags ? nil : settings?["initial-cluster"]
        let listed = [given("initial-cluster"), configured].flatMap(ConfiguredCluster.urls)
        func ask(_ urls: [String], own: [String], restored: String?) async throws(ToolError)
            -> RunningPeers
        {
            let tls = access.local.machineSettings?.config.peerTLS
            let running = await RunningPeers(at: urls, own: own, restored: restored, tls: tls)
            if !invocation.isOn("discard-newer") { try running.requireNoQuorum() }
            return running
        }
        if let own = try? peerURLs.map(ConfigURL.list) {
            _ = try await ask(listed, own: own.map(\.text), restored: nil)
        }
        var revisions = [
            ("the backup store has", restore.backup?.choice?.archive.periods.last?.revision),
            ("the old data has", restore.replaced.revision),
        ]
        let plan = try await restore.run(into: target) { plan in
            let cluster = try plan.cluster.get()
            try restore.backup?.confirmOrigin(members: plan.formerMembers)
            let own = cluster.local.peerURLs
            // The members of a backup from other machines, such as production's, are not replaced.
            let former = [plan.formerMembers, oldMembers].map { $0.flatMap(\.peerURLs) }
                .filter { $0.contains(where: own.contains) }
            let running = try await ask(listed + former.joined(), own: own, restored: cluster.id)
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
            revisions.append(("a running member has", running.revision))
        }
        let discarded = revisions.compactMap { holder, last -> String? in
            guard let last, let restored = plan.content?.revision, last > restored else {
                return nil
            }
            return "discards: the revisions \(restored + 1) to at least \(last), which \(holder)"
        }
        write(
            describe(restore, plan) + discarded + describeMembers(plan, target)
                + adviceForOthers(plan.origin?.arguments ?? [restore.source], plan))
    }

    private func target() throws(ToolError) -> RestoreTarget {
        let movesAside = invocation.isOn("move-aside")
        if isDescribedByFlags, !movesAside {
            let root = given("data-dir") ?? "\(invocation.text("name")).etcd"
            return RestoreTarget(DataDirectory(root: root, walDirectory: given("wal-dir") ?? ""))
        }
        let directory = try access.local.directory()
        return RestoreTarget(
            directory, policy: movesAside ? .movesAside : .needsNoMember,
            owner: Ownership.ofMember(in: directory, access.local.settings))
    }

    /// The peer URLs of the restored member; `nil` if its name must show them.
    private var peerURLs: String? {
        let (flag, settings) = ("initial-advertise-peer-urls", access.local.settings)
        if let urls = given(flag) ?? settings?[flag] { return urls }
        guard let settings, given("name") == nil else { return nil }
        return settings.config.initialAdvertisePeerURLs.map(\.text).joined(separator: ",")
    }

    private func members(replacing old: [Member]) throws(ToolError) -> SnapshotRestore.Members {
        if isDescribedByFlags {
            return .given(
                try InitialCluster(
                    name: invocation.text("name"), cluster: invocation.text("initial-cluster"),
                    token: invocation.text("initial-cluster-token"),
                    peerURLs: invocation.text("initial-advertise-peer-urls")))
        }
        let settings = access.local.settings
        return .configured(
            ConfiguredCluster(
                name: given("name") ?? settings?["name"], peerURLs: peerURLs,
                givenList: given("initial-cluster"), configuredList: settings?["initial-cluster"],
                givenToken: given("initial-cluster-token"), replaced: old))
    }

    // MARK: Report

    private func write(_ lines: [String]) { ToolOutput.write(lines.map { $0 + "\n" }.joined()) }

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
            if let path = plan.v2KeysFile {
                lines.append("v2 keys:  none until you run \(SnapshotRestore.importCommand(path))")
            }
            let raised = given("output") == nil ? ", raised by \(plan.bump)" : ""
            lines.append("revision: \(content.revision)\(raised)")
        }
        return lines
    }

    private func describeMembers(_ plan: SnapshotRestore.Plan, _ target: RestoreTarget?) -> [String]
    {
        guard let cluster = try? plan.cluster.get() else {
            return ["cluster:  a restore on this machine will ask for the members"]
        }
        let place = target.map { " in \($0.directory.root)" } ?? ""
        return ["member:   \(cluster.local.name)\(place)", "cluster:  \(cluster.list)"]
            + (target?.asides ?? []).map { "old data: \($0)" }
    }

    /// Returns the command for the other members. It repeats every choice of this restore, so that
    /// the result depends neither on newer backups, nor on the member lists of the other machines.
    private func adviceForOthers(_ source: [String], _ plan: SnapshotRestore.Plan) -> [String] {
        guard let cluster = try? plan.cluster.get(), cluster.members.count > 1 else { return [] }
        let others = cluster.members.map(\.name).filter { $0 != cluster.local.name }.sorted()
        let intro = "The other members (\(others.joined(separator: ", "))) need "
        let bump =
            ["--bump-revision", "\(plan.bump)"] + (plan.bump > 0 ? ["--mark-compacted"] : [])
        // Without `--move-aside`, the command has etcd's form, which raises less.
        if isDescribedByFlags {
            return [
                intro + "these flags, too, even on a new machine. Then start all members.",
                "  --move-aside " + bump.joined(separator: " "),
            ]
        }
        var words = ["etcd-swift", "snapshot", "restore"] + source
        words += ["--initial-cluster", cluster.list, "--initial-cluster-token", cluster.token]
        words += bump
        let needsName = given("name") ?? given("initial-advertise-peer-urls") != nil
        let knowsDirectory = !needsName && access.local.hasOwnDirectory
        var note = ""
        for flag in knowsDirectory ? ["wal-dir"] : ["data-dir", "wal-dir"] {
            guard let path = given(flag) else { continue }
            // A path such as /data/etcd1 would be wrong for the others. An empty one is rejected.
            let isIndividual = path.contains(cluster.local.name) || path.contains(where: \.isNumber)
            words += ["--\(flag)", isIndividual ? "" : path]
            note += "Give each its own --\(flag). "
        }
        let repeated = ["skip-hash-check", "skip-checksums"]
        let flags =
            Self.command.flags.filter { repeated.contains($0.name) }
            + Self.memberFlags + StoreAccess.flags
        for flag in flags where invocation.isGiven(flag.name) {
            if flag.kind != .boolean {
                words += ["--\(flag.name)", invocation.text(flag.name)]
            } else if invocation.isOn(flag.name) {
                words.append("--\(flag.name)")
            }
        }
        let commands = needsName ? others.map { words + ["--name", $0] } : [words]
        let which = needsName ? "the command with their name" : "this command"
        return ["\(intro)\(which), once. \(note)Then start all members."]
            + commands.map { "  " + $0.map { Bytes($0).shellText }.joined(separator: " ") }
    }
}

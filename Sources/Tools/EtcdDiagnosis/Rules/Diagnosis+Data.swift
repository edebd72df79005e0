//  Rules about the database: alarms, data inconsistency, corruption and space.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdToolSupport
import RuntimeCore

extension Diagnosis {
    static let alarms: Rule = { measured in
        measured.alarms.map { alarm in
            let member = measured.title(of: alarm.memberID)
            switch alarm.alarm {
            case .nospace where lacksMemory(alarm.memberID, measured):
                return memoryAlarm(of: alarm.memberID, measured)
            case .nospace:
                // etcd keeps the alarm after the space has been freed.
                let hasRoom = measured.space.map { $0.share < Space.fullShare } ?? false
                return Finding(
                    .problem, "no-space",
                    hasRoom
                        ? "writes fail: the alarm NOSPACE of \(member) is still active"
                        : "writes fail: the database of \(member) has reached its quota",
                    evidence: "alarm NOSPACE" + usage(measured), step: compactionStep(measured),
                    next: remedy(measured))
            case .corrupt:
                return Finding(
                    .problem, "corrupt", suspicion(of: alarm.memberID, measured),
                    evidence: "alarm CORRUPT" + suspectBackups(of: alarm.memberID, measured),
                    next: .client("endpoint hashkv --cluster"))
            default:
                return Finding(
                    .problem, "alarm", "\(member) has raised an unknown alarm",
                    evidence: "alarm \(alarm.alarm.rawValue)", next: .client("alarm list"))
            }
        }
    }

    /// Returns the summary for the alarm CORRUPT on `member`, where 0 means all members.
    ///
    /// The alarm can name an intact member: a leader that runs etcd names all members that differ
    /// from the leader, even if the leader's own data is corrupted.
    private static func suspicion(of member: UInt64, _ measured: Measurements) -> String {
        guard member != 0 else { return "members have different keys, and no majority agreed" }
        let title = measured.title(of: member)
        for (group, result) in comparisons(measured) {
            if case .differ(let wrong) = result, !wrong.contains(member),
                group.contains(where: { $0.id == member })
            {
                return "the alarm names \(title), but its keys match the majority: keep its data"
            }
        }
        return "\(title) may have different keys from the other members"
    }

    /// Reports members whose keys differ at the same revision, or whose revisions differ after the
    /// same entries. For the other parts, and without hashes, as in the console and for large
    /// databases, the rule reports the result of the members' own comparison.
    static let contents: Rule = { measured in
        // The sides of a split cluster differ anyway, and neither can repair the other.
        guard splitMembership(measured).isEmpty else { return [] }
        let found = comparisons(measured).compactMap { group, result -> Finding? in
            let evidence =
                "at the same revision, their hashes are "
                + group.map { "\($0.title) \($0.hash?.hash ?? 0)" }.joined(separator: ", ")
            switch result {
            case .equal: return nil
            case .differ(let wrong): return difference(of: wrong, .keys, evidence, measured)
            case .undecided: return difference(of: [], .keys, evidence, measured)
            }
        }
        // The metrics of etcd 3.3 may lack the revision. Status was called before them, and HashKV
        // after them.
        let keys = difference(in: "etcd_debugging_mvcc_current_revision", .keys, measured) {
            $0.status?.header?.revision == $0.hash?.header?.revision
                ? $0.hash?.header?.revision : nil
        }
        let auth = difference(in: "etcd_debugging_auth_revision", .authRevision, measured)
        let reports = measured.members.compactMap(\.metrics?.latest.differingMembers)
        let voters = measured.members.filter { !$0.isLearner }
        return DataPart.allCases.flatMap { part -> [Finding] in
            if part == .keys, !found.isEmpty { return found }
            if let finding = [.keys: keys, .authRevision: auth][part] ?? nil { return [finding] }
            guard let ids = reports.compactMap({ $0[part] }).min(by: { $0.count < $1.count }) else {
                return []
            }
            let hasMajority = 2 * voters.count { !ids.contains($0.id) } > voters.count
            let titles = ids.map(measured.title).joined(separator: ", ")
            let evidence = "etcd_swift_part_mismatch is 1 for \(titles)"
            return [difference(of: hasMajority ? ids : [], part, evidence, measured)]
        }
    }

    /// Compares a revision among the members at which it has stayed the same between the two
    /// readings, although they have applied all entries that were committed at the first one.
    ///
    /// - Parameter substitute: returns the unchanged revision of a member without that metric.
    private static func difference(
        in metric: String, _ part: DataPart, _ measured: Measurements,
        substitute: (Measurements.Member) -> Int64? = { _ in nil }
    )
        -> Finding?
    {
        let committed = measured.members.compactMap {
            $0.metrics?.earlier["etcd_server_proposals_committed_total"]
        }.max()
        var comparison = HashComparison<UInt64>(voters: measured.members.count { !$0.isLearner })
        var values: [String] = []
        for member in measured.members {
            guard let committed, let metrics = member.metrics,
                let value = metrics.latest[metric].map({ Int64($0) }) ?? substitute(member),
                metrics.latest[metric] == metrics.earlier[metric],
                metrics.latest["etcd_server_proposals_applied_total"] ?? 0 >= committed
            else { continue }
            comparison.add(
                member.id, isLearner: member.isLearner,
                .hash(UInt32(truncatingIfNeeded: value)))
            values.append("\(member.title) \(value)")
        }
        let evidence = "after the same entries, \(metric) is " + values.joined(separator: ", ")
        switch comparison.result {
        case .equal: return nil
        case .differ(let wrong): return difference(of: wrong, part, evidence, measured)
        case .undecided: return difference(of: [], part, evidence, measured)
        }
    }

    /// Returns the finding of a data inconsistency.
    ///
    /// - Parameter minority: the members that differ from the majority; empty if no majority
    ///   agrees.
    private static func difference(
        of minority: [UInt64], _ part: DataPart, _ evidence: String, _ measured: Measurements
    ) -> Finding {
        let titles = minority.map(measured.title).joined(separator: ", ")
        let subject: String =
            switch part {
            case .authentication: "settings of authentication"
            case .authRevision: "auth revisions"
            default: part.rawValue
            }
        let summary =
            minority.isEmpty
            ? "members have different \(subject), and no majority agrees"
            : "the \(subject) of \(titles) differ from those of the majority"
        if measured.responding.contains(where: \.runsEtcd) {
            return Finding(
                .problem, "contents-differ", summary, evidence: evidence,
                step: DataPart.cureBesideEtcd, next: .client("member list"))
        }
        guard !minority.isEmpty else {
            return Finding(
                .problem, "contents-differ", summary, evidence: evidence,
                step: "start all members, and delete nothing until they have been compared; see "
                    + "repair.md#members-with-different-keys", next: .client("member list"))
        }
        return Finding(
            .problem, "contents-differ", summary, evidence: evidence, step: part.cure,
            next: .host(
                "etcd-swift recover --from peers --data-dir DIRECTORY",
                member: "each member with wrong \(subject)",
                topic: .offlineTool))
    }

    /// Groups the members whose hashes are comparable, and compares the hashes in each group.
    ///
    /// Two hashes are comparable only if they begin at the same compacted revision. The hash of a
    /// compacted store without keys also depends on the release of the program.
    static func comparisons(_ measured: Measurements)
        -> [(group: [Measurements.Member], result: HashComparison<UInt64>.Result)]
    {
        let counts = measured.members.compactMap {
            $0.metrics?.value("etcd_debugging_mvcc_keys_total")
        }
        let hasKeys = !counts.isEmpty && !counts.contains(0)
        return Dictionary(grouping: measured.members.filter { $0.hash != nil }) { member in
            let compacted = max(0, member.hash?.compactRevision ?? 0)
            return "\(compacted) \(hasKeys || compacted == 0 ? "" : member.release)"
        }.values.map { group in
            var comparison = HashComparison<UInt64>(
                voters: measured.members.count { !$0.isLearner })
            for member in group {
                comparison.add(
                    member.id, isLearner: member.isLearner, .hash(member.hash?.hash ?? 0))
            }
            return (group, comparison.result)
        }
    }

    /// Reports corruption in the files of a data directory.
    static let fileErrors: Rule = { measured in
        guard let first = measured.fileErrors.first else { return [] }
        return [
            Finding(
                .problem, "damaged-files",
                "the data directory has \(measured.fileErrors.count) "
                    + "error\(measured.fileErrors.count == 1 ? "" : "s")",
                evidence: first + (measured.remedy.map { ". \($0)" } ?? ""),
                next: checkCommand(measured))
        ]
    }

    /// Returns the command that checks the examined data directory.
    static func checkCommand(_ measured: Measurements) -> Finding.Command {
        .program(
            "check --data-dir \(Bytes(measured.directory).shellText)"
                + (measured.walDirectory.map { " --wal-dir \(Bytes($0).shellText)" } ?? ""))
    }

    // MARK: Space

    /// The advice while writes still work, when there is time to decide how much history to keep.
    private static let retentionStep =
        "raise --quota-backend-bytes, or limit the history with --auto-compaction-retention; see "
        + "space.md"

    /// Reports a database near its quota. From 95 % on, one of the next writes can raise the alarm.
    static let fullDatabase: Rule = { measured in
        guard let space = measured.space, space.share >= Space.fullShare,
            !measured.alarms.contains(where: { $0.alarm == .nospace })
        else { return [] }
        let isFull = space.share >= 1
        return [
            Finding(
                space.share >= 0.95 ? .problem : .warning, "space-low",
                isFull ? "the database has reached its quota" : "the database is almost full",
                evidence: "it uses \(space.text)" + usage(measured, isBrief: true),
                step: isFull ? compactionStep(measured) : retentionStep,
                next: isFull || !space.isMostlyHistory
                    ? remedy(measured) : .client("endpoint status --cluster"))
        ]
    }

    static let history: Rule = { measured in
        guard let space = measured.space, space.share >= Space.watchedShare,
            space.isMostlyHistory
        else { return [] }
        return [
            Finding(
                .warning, "history", "the history of old revisions fills the database",
                evidence: "\(space.history) revisions since the last compaction, for "
                    + "\(space.keys) keys; the database uses \(space.text)",
                step: retentionStep, next: .client("endpoint status --cluster"))
        ]
    }

    /// Reports many free pages in the database of a member that runs etcd. etcd does not shrink its
    /// file by itself, and counts the whole file against the quota.
    static let freePages: Rule = { measured in
        guard let space = measured.space, !space.shrinks, space.share >= Space.watchedShare,
            space.inUse < space.used / 2
        else { return [] }
        return [
            Finding(
                .warning, "free-pages", "most of the database file is free, but counts as used",
                evidence: "\(SizeText.text(Int(space.inUse))) of "
                    + "\(SizeText.text(Int(space.used))) are in use",
                next: .client("defrag --cluster"))
        ]
    }

    private static func usage(_ measured: Measurements, isBrief: Bool = false) -> String {
        let space = isBrief ? "" : measured.space.map { "; the database uses \($0.text)" } ?? ""
        let prefixes = PrefixSize.text(measured.prefixes)
        return space + (measured.v2KeysText.map { "; it has \($0)" } ?? "")
            + (prefixes.isEmpty ? "" : "; the largest prefixes: \(prefixes)")
    }

    /// Returns the warning to save a snapshot before a compaction, because the history may hold the
    /// only copy of deleted keys. Returns `nil` if space is not low.
    private static func compactionStep(_ measured: Measurements) -> String? {
        guard let space = measured.space, space.share >= Space.fullShare else { return nil }
        if space.history <= 1 { return "raise --quota-backend-bytes, or delete keys; see space.md" }
        return "save a snapshot, and then run `compact \(space.revision)`. That deletes "
            + "\(space.history) old revisions, which `undo` cannot bring back; see space.md"
    }

    /// Returns the next command for a full database, chosen by what occupies the space.
    private static func remedy(_ measured: Measurements) -> Finding.Command {
        guard let space = measured.space, space.share >= Space.fullShare else {
            return .client("alarm disarm")
        }
        if space.isMostlyV2 { return .shell("ETCDCTL_API=2 etcdctl ls /") }
        if space.isMostlyHistory { return .client("compact \(space.revision)") }
        if !space.shrinks, space.inUse < space.used / 2 { return .client("defrag --cluster") }
        let largest = measured.prefixes.first?.prefix.shellText ?? "''"
        return .client("get --prefix \(largest) --keys-only --limit 20")
    }
}

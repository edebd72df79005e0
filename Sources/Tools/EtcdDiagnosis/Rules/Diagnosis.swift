//  Derives findings from measurements. To add a rule, write a function and add it to the table.

/// A pure function that looks for one kind of fault in the measurements, and returns a finding for
/// each occurrence.
typealias Rule = @Sendable (Measurements) -> [Finding]

/// The rules of `etcd-swift diagnose`.
enum Diagnosis {
    static let rules: [Rule] = [
        waits, unreachable, membersDown, leaderMissing, unhealthy, leaderChanges, evenVoters,
        unstarted,
        learners, lag, alarms, contents, fileErrors, fullDatabase, history, freePages, slowDisk,
        clocks, peerPort,
        certificates, versions, downgrade, polling, watches, leases, failedProposals, slowRequests,
        brokenLinks, slowLinks, otherClusters, stalled, failingBackups, oldBackup, archiveLag,
        backupRecipients,
        backupStore,
        failures, descriptors, slowWatchers, readOnlyV2Keys, auditLog, uncompared, heldVersion,
        tlsFiles, repairs, repairLogins, otherLineages, olderPermissionChecks, unverifiedEntries,
        gaps,
    ]

    /// Returns all findings, the most severe first.
    static func findings(in measurements: Measurements) -> [Finding] {
        let all = rules.flatMap { $0(measurements) }
        return [Finding.Severity.problem, .warning, .note].flatMap { severity in
            all.filter { $0.severity == severity }
        }
    }

    /// Reports everything that could not be measured. The finding is a problem if the health of a
    /// member stays unknown, and otherwise a note. Reports nothing if a member has no leader,
    /// because the rule `leaderMissing` then explains the failed measurements.
    static let gaps: Rule = { measured in
        if !leaderMissing(measured).isEmpty { return [] }
        return measured.gaps.map { gap in
            Finding(
                gap.isEssential || measured.members.isEmpty ? .problem : .note, "not-measured",
                "\(gap.subject) could not be examined", evidence: gap.reason, next: gap.next)
        }
    }
}

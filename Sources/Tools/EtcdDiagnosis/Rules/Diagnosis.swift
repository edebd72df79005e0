//  Derives findings from measurements. To add a rule, write a function and add it to the table.

/// A rule is a pure function.
typealias Rule = @Sendable (Measurements) -> [Finding]

enum Diagnosis {
    static let rules: [Rule] = [
        waits, unreachable, membersDown, leaderMissing, unhealthy, leaderChanges, evenVoters,
        unstarted,
        learners, lag, alarms, contents, damages, fullDatabase, history, freePages, slowDisk,
        clocks, peerPort,
        certificates, versions, downgrade, polling, watches, leases, failedProposals, slowRequests,
        brokenLinks, slowLinks, otherClusters, stalled, failingBackups, oldBackup, backupStore,
        failures, descriptors, slowWatchers, readOnlyV2Keys, auditLog, uncompared, heldVersion,
        tlsFiles, repairs, repairLogins, otherLineages, gaps,
    ]

    /// Returns all findings, the most severe first.
    static func findings(in measurements: Measurements) -> [Finding] {
        let all = rules.flatMap { $0(measurements) }
        return [Finding.Severity.problem, .warning, .note].flatMap { severity in
            all.filter { $0.severity == severity }
        }
    }

    /// Reports what could not be measured. That is a problem if it leaves the health of a member
    /// unknown. If there is no leader, `leaderMissing` explains the gaps.
    static let gaps: Rule = { measured in
        if !leaderMissing(measured).isEmpty { return [] }
        return measured.gaps.map { gap in
            Finding(
                gap.isEssential || measured.members.isEmpty ? .problem : .note, "not-measured",
                "\(gap.subject) could not be examined", evidence: gap.reason, next: gap.next)
        }
    }
}

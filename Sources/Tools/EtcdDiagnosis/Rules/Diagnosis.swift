//  Derives findings from measurements. To add a rule, write a function and add it to the table.

/// A pure function that looks for one kind of fault in the measurements, and returns a finding for
/// each occurrence.
typealias Rule = @Sendable (Measurements) -> [Finding]

/// The rules of `etcd-swift diagnose`.
enum Diagnosis {
    static let rules: [Rule] = [
        copies, otherClusters, splitMembership, foreignPeers, waits, unreachable, membersDown,
        leaderMissing, missingFiles, diskSpace, catchingUp, unhealthy, failedReads, failedCommits,
        localAdvertisements,
        forcedCluster, leaderChanges, evenVoters,
        unstarted, learners, lag, alarms, contents, fileErrors, fullDatabase, fullMemory, history,
        freePages,
        slowDisk, clocks, peerPort, certificates, versions, downgrade, polling, watches, leases,
        failedProposals, slowRequests, brokenLinks, failingHandshakes, slowLinks, stalled,
        failingBackups, oldBackup, archiveLag, backupRecipients, backupStore, failures, descriptors,
        slowWatchers, readOnlyV2Keys, auditLog, uncompared, heldVersion, tlsFiles, repairs,
        repairLogins, joinUsers, otherLineages, olderPermissionChecks, lockedOutClients,
        openV2Keys, clientCertificates, differentSettings, differentRevocations, impliedAuth,
        disabledAuth,
        unverifiedEntries, unexaminedMembers, unconfirmedQuorum, gaps,
    ]

    /// Returns all findings, the most severe first.
    static func findings(in measurements: Measurements) -> [Finding] {
        let all = rules.flatMap { $0(measurements) }
        return Finding.Severity.allCases.flatMap { severity in
            all.filter { $0.severity == severity }
        }
    }

    /// Reports everything that could not be measured. Reports nothing if no member has a leader,
    /// because the rule `leaderMissing` then explains the failed measurements.
    static let gaps: Rule = { measured in
        if !measured.hasConfirmedQuorum, !leaderMissing(measured).isEmpty { return [] }
        return measured.gaps.map { gap in
            Finding(
                gap.isEssential || measured.members.isEmpty ? .unknown : .note, "not-measured",
                "\(gap.subject) could not be examined", evidence: gap.reason, step: gap.step,
                next: gap.next)
        }
    }
}

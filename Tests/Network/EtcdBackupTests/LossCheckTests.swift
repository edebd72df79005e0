//  Which new clusters wait for a restore, and what ends their wait.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackupPolicy

/// A cluster with backups, whose settings give its members the IDs in `configured`.
private struct Site {
    var configured: [UInt64]
    var members: [UInt64] = []
    var cluster: UInt64 = 0
    var branch: UInt32 = 0
    var isRestored = false
    /// Whether the present line has a backup, and whether any line of this site has one.
    var hasBackup = false
    var hasHistory = false

    /// A restored cluster claims to have begun empty, as it does if its backup had no keys.
    func lineage(_ member: UInt64) -> BackupLineage {
        BackupLineage(
            cluster: cluster, member: member, index: 9, revision: 1, branch: branch,
            beganEmpty: true)
    }

    mutating func begin(isRestored: Bool, keepsIDs: Bool, _ random: inout RandomSource) {
        self.isRestored = isRestored
        members = keepsIDs ? configured : configured.map { _ in random.next() }
        cluster = members.reduce(0, &+)
        branch = UInt32(truncatingIfNeeded: random.next()) | 1
        hasBackup = false
    }

    mutating func backUp(to files: inout [StoredFile], _ random: inout RandomSource) {
        let writer = lineage(members[random.below(members.count)])
        // Earlier releases write no link for a member that has the ID of its settings.
        let linksAll = random.oneIn(2)
        let links = zip(members, configured).filter { linksAll || $0 != $1 }.map {
            LossCheck.linkName(of: lineage($0), bootstrapID: $1)
        }
        let name = writer.name(at: WallTime(unixNanoseconds: 0), process: UInt32(files.count))
        files += (links + ["\(name)"]).map { StoredFile(name: $0, size: 1) }
        hasBackup = true
        hasHistory = true
    }

    func checks() -> [LossCheck] {
        members.map {
            LossCheck(lineage($0), members: members + configured, isRestored: isRestored)
        }
    }
}

@Suite(.oneAtATime) struct LossCheckTests {
    /// Runs the members in a random order, and returns their verdicts. Fails if one of them would
    /// have served in between, although it waits in the end.
    private func settle(
        _ checks: inout [LossCheck], of site: Site, stores: [[StoredFile]?],
        _ random: inout RandomSource
    ) -> Set<LossCheck.Verdict> {
        var served: Set<Int> = []
        let places = Array(checks.indices)
        for place in (places + places).shuffled(using: &random) + places {
            if random.oneIn(4), checks[place].state != .asking { checks[place].note(files: nil) }
            checks[place].note(files: stores[place])
            let peers = places.filter { $0 != place }.map { (site.members[$0], checks[$0].state) }
            checks[place].note(peers: Dictionary(uniqueKeysWithValues: peers))
            if checks[place].verdict == .serve { served.insert(place) }
        }
        let verdicts = checks.map(\.verdict)
        #expect(served.allSatisfy { verdicts[$0] == .serve })
        return Set(verdicts)
    }

    @Test("Of the clusters that share a store, exactly those wait that have lost their data")
    func histories() throws {
        var waits = 0
        for seed in UInt64(1)...1_000 {
            var random = RandomSource(seed: seed)
            var files: [StoredFile] = []
            var sites = (0..<2).map { _ in
                Site(configured: (0...random.below(3)).map { _ in random.next() })
            }
            for _ in 0..<6 {
                let number = random.below(sites.count)
                var site = sites[number]
                var isLoss = false
                switch site.hasBackup ? random.below(5) : 0 {
                case 0, 1:
                    if random.oneIn(3) { site.configured.append(random.next()) }
                    // With the cluster state `auto`, the IDs are random.
                    site.begin(isRestored: false, keepsIDs: random.oneIn(2), &random)
                    isLoss = site.hasHistory
                case 2: site.begin(isRestored: true, keepsIDs: random.oneIn(2), &random)
                // A member is replaced, or all of them restart.
                case 3: site.members[random.below(site.members.count)] = random.next()
                default: break
                }
                // Some members have no store, an empty one, or one that does not respond.
                let kinds: [[StoredFile]?] = [files, files, [], nil]
                var stores = site.members.map { _ in kinds[random.below(4)] }
                stores[random.below(stores.count)] = files
                var checks = site.checks()
                let verdicts = settle(&checks, of: site, stores: stores, &random)
                try #require(verdicts == [isLoss ? .wait : .serve], "seed \(seed)")
                if isLoss {
                    waits += 1
                    let report = checks[0].report
                    files.append(StoredFile(name: report.fileName, size: 1))
                    if random.oneIn(3) {
                        site.begin(isRestored: true, keepsIDs: false, &random)
                    } else {
                        files.append(StoredFile(name: report.dismissalName, size: 1))
                        let place = random.below(checks.count)
                        stores[place] = files
                        checks[place].note(files: files)
                        let after = settle(&checks, of: site, stores: stores, &random)
                        try #require(after == [.serve], "seed \(seed)")
                    }
                }
                site.backUp(to: &files, &random)
                sites[number] = site
            }
        }
        #expect(waits > 1_000)
    }

    private func afterLoss() -> (site: Site, files: [StoredFile], report: StoredFile) {
        var (site, random) = (Site(configured: [1, 2, 3]), RandomSource(seed: 1))
        var files: [StoredFile] = []
        site.begin(isRestored: false, keepsIDs: true, &random)
        site.backUp(to: &files, &random)
        site.begin(isRestored: false, keepsIDs: true, &random)
        return (site, files, StoredFile(name: site.checks()[0].report.fileName, size: 1))
    }

    @Test("Only a predecessor that is known to have never had data causes no wait")
    func emptyPredecessor() throws {
        let (site, files, _) = afterLoss()
        var later = try #require(files.compactMap { BackupName($0.name) }.first)
        let (empty, used) = ("etcd-line-\(later.line).empty", "etcd-line-\(later.line).used")
        later.revision = 2
        let cases: [([String], LossCheck.Verdict)] = [
            ([empty], .serve), ([], .wait), ([empty, used], .wait), ([empty, "\(later)"], .wait),
            (["etcd-line-2.empty"], .wait),
        ]
        for (names, verdict) in cases {
            var check = site.checks()[0]
            check.note(files: files + names.map { StoredFile(name: $0, size: 1) })
            #expect(check.verdict == verdict, "\(names)")
        }
    }

    @Test("The advice does not choose the line of a copy, although the original's is reported")
    func copyOfPredecessor() {
        func lineage(_ line: Int) -> BackupLineage {
            BackupLineage(
                cluster: 0, member: 1, index: 9, revision: 1, branch: UInt32(line), beganEmpty: true
            )
        }
        let names =
            [1, 2].map { "\(lineage($0).name(at: WallTime(unixNanoseconds: 0), process: 1))" }
            + ["etcd-line-1.reported", "etcd-line-2.member-7"]
        var check = LossCheck(lineage(3), members: [1], isRestored: false)
        check.note(files: names.map { StoredFile(name: $0, size: 1) })
        #expect(check.verdict == .wait && check.candidates == ["1", "2"])
    }

    @Test("Deleting the backups ends the wait, but a store that fails or is unmounted does not")
    func vanishingBackups() {
        let (site, files, report) = afterLoss()
        var check = site.checks()[0]
        let listings: [[StoredFile]?] = [files, nil, [], [report], files + [report]]
        for listing in listings {
            check.note(files: listing)
            #expect(check.verdict == .wait)
        }
        check.note(files: [report])
        #expect(check.verdict == .serve)
    }

    @Test("A member keeps waiting while the peer that has found the backups is down or restarts")
    func absentWitness() {
        var check = afterLoss().site.checks()[0]
        check.note(files: nil)
        let responses: [[UInt64: LossCheck.State]] = [[2: .lost], [3: .clear], [2: .asking]]
        for peers in responses {
            check.note(peers: peers)
            #expect(check.verdict == .wait)
        }
        check.note(peers: [2: .clear])
        #expect(check.verdict == .serve)
    }

    @Test("A cluster that has made a backup keeps serving despite an open report")
    func oldReport() {
        var (site, files, report) = afterLoss()
        var random = RandomSource(seed: 2)
        site.backUp(to: &files, &random)
        var check = site.checks()[0]
        check.note(files: files + [report])
        #expect(check.verdict == .serve)
    }
}

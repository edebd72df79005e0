//  Which clusters are reported for lacking the data of earlier backups, and for how long.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdBackup
@testable import EtcdBackupPolicy

@Suite(.oneAtATime) struct DataLossWatchTests {
    private let place = TemporaryDirectory()
    private let clock = ManualClock()
    private let log = RecordedLog()
    private var store: BackupDirectory { BackupDirectory(place.path) }

    private func lineage(_ line: UInt32, beganEmpty: Bool = true) -> BackupLineage {
        BackupLineage(
            cluster: 0, member: 1, index: 1, revision: 1, branch: line, beganEmpty: beganEmpty)
    }

    private func backUp(line: UInt32, revision: Int64 = 1) async throws {
        var name = lineage(line).name(at: clock.now().wall, process: 1)
        name.revision = revision
        try await store.write("\(name)", text: "-")
        clock.advance(milliseconds: 1_000)
    }

    /// Starts a member. Returns a function that updates its watch, and says if it reports a loss.
    private func start(line: UInt32, beganEmpty: Bool = true, isBehind: Bool = false) -> ()
        async throws -> Bool
    {
        let metrics = BackupMetrics(intervalNanoseconds: 1)
        metrics.update { $0.revisionWentBack = isBehind }
        let lineage = lineage(line, beganEmpty: beganEmpty)
        var watch = DataLossWatch(
            store: store, metrics: metrics, clock: clock, logger: log.logger, bootstrapID: 1,
            intervalNanoseconds: 1
        ) { lineage }
        return {
            let others = Set(try await store.backups().map(\.name.line)).subtracting([lineage.line])
            metrics.update { $0.otherLines = others.count }
            try await watch.update()
            return metrics.reportsLoss
        }
    }

    @Test(
        "A report outlasts backups and restarts, until it is dismissed", arguments: [true, false])
    func dismissal(beganEmpty: Bool) async throws {
        try await backUp(line: 1)
        let reports = start(line: 2, beganEmpty: beganEmpty, isBehind: !beganEmpty)
        try await backUp(line: 2)
        #expect(try await reports())
        #expect(try await start(line: 2)())
        for report in DataLossReport.open(in: try await store.files()) {
            try await report.dismiss(in: store)
        }
        #expect(try await !reports())
        #expect(try await !start(line: 2, isBehind: true)())
        #expect(try await start(line: 3)(), "the next loss is reported again")
    }

    @Test("The first cluster of a backup store and a restored cluster are not reported")
    func noLoss() async throws {
        let reports = start(line: 1)
        #expect(try await !reports())
        try await backUp(line: 2)
        try await backUp(line: 1)
        #expect(try await !reports())
        #expect(try await !start(line: 1)())
        #expect(try await !start(line: 3, beganEmpty: false)())
        #expect(try await store.files().count { !$0.name.contains(".member-") } == 2)
    }

    @Test("A cluster is not reported beside a line without data, even if that gets data later")
    func emptyLine() async throws {
        try await store.write("etcd-line-1.empty", text: "-")
        try await backUp(line: 1)
        let reports = start(line: 2)
        #expect(try await !reports())
        try await store.remove("etcd-line-1.empty")
        try await backUp(line: 3)
        #expect(try await !reports())
        #expect(try await start(line: 4)())
    }

    @Test("A line is recorded as empty only before its first backup, and until its first write")
    func emptyRecord() async throws {
        func update(_ record: inout EmptyLineRecord, isEmpty: Bool) async throws -> Bool {
            var state = lineage(1)
            state.isEmpty = isEmpty
            try await record.update(state)
            let listing = StoreListing(try await store.files())
            return listing.lines.contains(where: listing.isEmpty)
        }
        var records = (0..<3).map { _ in EmptyLineRecord(store: store) }
        _ = try await update(&records[0], isEmpty: true)
        try await backUp(line: 1)
        #expect(try await update(&records[1], isEmpty: true) && !records[1].isSettled)
        #expect(try await !update(&records[1], isEmpty: false) && records[1].isSettled)
        #expect(try await !update(&records[2], isEmpty: true), "an older copy of the data")
    }

    @Test("The higher revisions of a copy are no loss", arguments: [true, false])
    func copy(hasOtherURLs: Bool) async throws {
        try await backUp(line: 1)
        let reports = start(line: 1)
        #expect(try await !reports())
        if hasOtherURLs { try await store.write("etcd-line-2.member-7", text: "-") }
        try await backUp(line: 2, revision: 9)
        #expect(try await !reports())
        if hasOtherURLs { #expect(try await !start(line: 1)()) }
        try await backUp(line: 1)
        #expect(try await !start(line: 1)())
        if hasOtherURLs { #expect(try await !start(line: 3, beganEmpty: false)()) }
    }

    @Test(
        "Higher revisions in a member's own line are a loss, unless a copy has marked it",
        arguments: [true, false])
    func ownLine(hasCopy: Bool) async throws {
        try await backUp(line: 1)
        let line = Locked<UInt32>(1)
        let metrics = BackupMetrics(intervalNanoseconds: 1)
        var watch = DataLossWatch(
            store: store, metrics: metrics, clock: clock, logger: .silent, bootstrapID: 1,
            intervalNanoseconds: 1_000_000_000
        ) {
            BackupLineage(
                cluster: 0, member: 1, index: 1, revision: 1, branch: line.withLock { $0 })
        }
        try await watch.update()
        if hasCopy { try await store.write("etcd-line-1.member-7", text: "-") }
        try await backUp(line: 1, revision: 9)
        line.withLock { $0 = 2 }
        metrics.update { $0.otherLines = 1 }
        try await watch.update()
        #expect(metrics.reportsLoss == !hasCopy)
    }

    @Test("A cluster that is back on its volumes from before a recovery is reported")
    func oldVolumes() async throws {
        try await backUp(line: 1)
        try await backUp(line: 2, revision: 9)
        #expect(try await start(line: 1)())
    }

    @Test("A report stays only if the line that is ahead precedes it", arguments: [true, false])
    func earlierReport(precedes: Bool) async throws {
        for line: UInt32 in precedes ? [2, 1] : [1, 2] {
            try await backUp(line: line, revision: line == 2 ? 9 : 1)
        }
        try await store.write("etcd-line-2.member-7", text: "-")
        try await DataLossReport(line: "1").write(to: store)
        #expect(try await start(line: 1)() == precedes)
        #expect(try await DataLossReport.open(in: store.files()).isEmpty != precedes)
    }

    @Test("Older backups that appear late are reported, and their deletion closes the report")
    func lateBackups() async throws {
        let old = "\(lineage(1).name(at: clock.now().wall.advanced(bySeconds: -1), process: 1))"
        let reports = start(line: 2)
        #expect(try await !reports())
        try await store.write(old, text: "-")
        #expect(try await reports())
        try await store.remove(old)
        #expect(try await !reports())
        #expect(try await DataLossReport.open(in: store.files()).isEmpty)
    }

    @Test("A deleted link is written again after one interval")
    func deletedLink() async throws {
        let lineage = lineage(1)
        var watch = DataLossWatch(
            store: store, metrics: BackupMetrics(intervalNanoseconds: 1), clock: clock,
            logger: log.logger, bootstrapID: 7, intervalNanoseconds: 2_000_000_000
        ) { lineage }
        for isDue in [true, false, true] {
            try await watch.update()
            #expect(try await store.files().map(\.name) == (isDue ? ["etcd-line-1.member-7"] : []))
            try await store.remove("etcd-line-1.member-7")
            clock.advance(milliseconds: 1_000)
        }
    }

    @Test("The advice does not choose the line of another cluster")
    func otherCluster() async throws {
        let other = BackupLineage(
            cluster: 9, member: 2, index: 1, revision: 1, branch: 1, beganEmpty: true)
        try await store.write("\(other.name(at: clock.now().wall, process: 1))", text: "-")
        #expect(try await start(line: 2)())
        let messages = log.fields(of: "this cluster lacks the data of earlier backups")
        let advice = try #require(messages.first?["recommended"])
        #expect(advice.contains("dismiss --line 2 ") && advice.hasSuffix("restore --move-aside"))
    }

    @Test("After two losses in a row, the advice still names the backup line with the data")
    func twoLosses() async throws {
        for line: UInt32 in 1...3 {
            #expect(try await start(line: line)() == (line > 1))
            try await backUp(line: line)
        }
        let messages = log.fields(of: "this cluster lacks the data of earlier backups")
        #expect(messages.map { $0["recommended"]?.contains("restore --line 1 ") } == [true, true])
    }
}

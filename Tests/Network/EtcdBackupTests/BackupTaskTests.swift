//  Scheduled backups of several members in one directory, by a manual clock.

import EtcdConfig
import Glibc
import Logging
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdBackup
@testable import EtcdBackupPolicy

private final class WrongClock: Clock {
    let right: ManualClock
    let hours = Locked<Int64>(0)

    init(_ right: ManualClock) { self.right = right }

    func now() -> ClockReading {
        let now = right.now()
        let hours = hours.withLock { $0 }
        return ClockReading(
            monotonic: now.monotonic, wall: now.wall.advanced(bySeconds: hours * 3_600))
    }
}

/// A single member whose Raft log applies each request at once.
private final class LoneLineage: Sendable {
    let state: Locked<(index: UInt64, branch: UInt32)>

    init(index: UInt64, branch: UInt32) { state = Locked((index, branch)) }

    var lineage: BackupLineage {
        state.withLock {
            BackupLineage(cluster: 1, member: 1, index: $0.index, revision: 5, branch: $0.branch)
        }
    }
}

@Suite(.oneAtATime) struct BackupTaskTests {
    private static let hour: Int64 = 3_600_000_000_000

    private let place = TemporaryDirectory()
    private let clock = ManualClock()
    private var store: BackupDirectory { BackupDirectory(place.path) }

    private func hours(of time: WallTime) -> Int64 { time.unixNanoseconds / Self.hour }

    /// A member whose database contains the hour, in more than one part.
    private func task(
        _ metrics: BackupMetrics, retention: BackupRetention = .all,
        member: UInt64 = 1, wrongClock: WrongClock? = nil, secondsPerPart: UInt64 = 0,
        logger: Logger = RecordedLog().logger, keys: [Int] = [],
        limits: StoreLimits = StoreLimits(), move: DataMove.Kind? = nil, branch: UInt32 = 2,
        slot: @escaping @Sendable () -> (position: Int, voters: Int)? = { (0, 1) }
    ) throws -> BackupTask {
        let clock = clock
        return BackupTask(
            BackupSettings(
                location: .directory(place.path), intervalSeconds: 3_600, retention: retention,
                s3: S3Settings(), recipients: try TestKeys.recipients(keys)),
            store: BackupDirectory(place.path, limits: limits),
            member: BackupTask.Member(slot: slot) {
                let hour = clock.now().wall.unixNanoseconds / Self.hour
                return BackupLineage(
                    cluster: 1, member: member, index: UInt64(hour), revision: hour, branch: branch)
            } open: {
                let hour = clock.now().wall.unixNanoseconds / Self.hour
                return BackupImage(
                    size: 4_096,
                    read: {
                        clock.advance(milliseconds: secondsPerPart * 1_000)
                        return [UInt8](repeating: UInt8(($0 / 512 + Int(hour)) % 251), count: $1)
                    }, check: { [] })
            }, metrics: metrics, move: move.map { BackupTask.Move($0) {} },
            clock: wrongClock ?? WrongClock(clock), logger: logger)
    }

    private func text(_ metrics: BackupMetrics) -> String {
        var text = MetricsText()
        metrics.write(into: &text)
        return String(decoding: text.bytes, as: UTF8.self)
    }

    @Test("A backup that is cancelled leaves no incomplete file")
    func cancelled() async throws {
        let store = store
        let write = Task {
            try await store.write("etcd.db", size: 1) { _, _ in
                withUnsafeCurrentTask { $0?.cancel() }
                return [0]
            }
        }
        await #expect(throws: BackupError.self) { try await write.value }
        #expect(try PosixFileSystem().list(place.path) == [])
    }

    @Test("A member that is low on disk space keeps old backups whose deletion would not help")
    func deletionWouldNotHelp() async throws {
        let free = Locked(1 << 30)
        var limits = StoreLimits()
        limits.space = { _ in BackupSpace(freeBytes: free.withLock { $0 }, wal: (0, 5)) }
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var tasks = [try task(metrics, retention: .newest(100), limits: limits)]
        await pass(hours: 6, &tasks)
        let before = try await store.backups()
        free.withLock { $0 = 200 << 20 }
        await pass(hours: 3, &tasks)
        #expect(try await store.backups() == before && before.count > 2)
    }

    @Test("A backup that another member has deleted early is not reported as missing")
    func sharedFullStore() async throws {
        var limits = StoreLimits()
        limits.space = { path in
            let count = (try? PosixFileSystem().list(path))?.count { $0.hasSuffix(".db") } ?? 0
            return BackupSpace(freeBytes: (4 - count) * 8_192, databaseBytes: 4_128)
        }
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var tasks = try [1, 2].map {
            try task(metrics, retention: .newest(100), member: $0, limits: limits)
        }
        await pass(hours: 8, &tasks)
        #expect(try await store.backups().count == 4)
        #expect(text(metrics).contains("\netcd_swift_backup_failures_total 0\n"))
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 0\n"))
    }

    @Test("A directory that hangs is an error")
    func hungDirectory() async throws {
        let pipe = "\(place.path)/pipe"
        #expect(mkfifo(pipe, 0o600) == 0)
        defer { close(open(pipe, O_RDWR)) }
        var limits = StoreLimits()
        limits.stallSeconds = [1]
        let error = await #expect(throws: BackupError.self) {
            try await BackupDirectory(place.path, limits: limits).read("pipe", at: 0, count: 1)
        }
        #expect(error?.description.contains("no response for 1 s") == true)
    }

    @Test("Every hour of a week has one backup, although leaders change and members are down")
    func week() async throws {
        let clock = clock
        let first = clock.now().wall
        let day: @Sendable () -> Int64 = {
            (clock.now().wall.unixNanoseconds - first.unixNanoseconds) / (24 * Self.hour)
        }
        // Each day, a different member is down and a different member is the leader.
        let isUp: @Sendable (MemberID) -> Bool = { Int64($0.rawValue) != day() % 4 }
        let voters = [1, 2, 3].map { MemberID($0) }
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var tasks = try voters.map { id in
            try task(metrics, member: id.rawValue) {
                BackupSchedule.position(
                    of: id, voters: voters, leader: MemberID(UInt64((day() + 1) % 3 + 1)),
                    isReachable: isUp
                ).map { ($0, 3) }
            }
        }
        var wakes = voters.map { _ in first }
        while day() < 7 {
            let next = try #require(wakes.indices.min { wakes[$0] < wakes[$1] })
            let pause = wakes[next].unixNanoseconds - clock.now().wall.unixNanoseconds
            clock.advance(milliseconds: UInt64(max(0, pause) + 999_999) / 1_000_000)
            wakes[next] =
                isUp(voters[next])
                ? await tasks[next].run()
                : clock.now().wall.advanced(byNanoseconds: Self.hour / 10)
        }
        let backups = try await store.backups()
        let expected = Array(hours(of: first)..<hours(of: first) + 168)
        #expect(backups.map { hours(of: $0.name.time) }.prefix(168) == expected[...])
        for backup in backups {
            #expect(backup.name.revision == hours(of: backup.name.time))
            var content: [UInt8] = []
            try await store.readDatabase(backup.file, identities: []) { content += $1 }
            #expect(content == [UInt8](repeating: UInt8(backup.name.revision % 251), count: 4_096))
        }
        #expect(text(metrics).contains("\netcd_swift_backup_failures_total 0\n"))
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 0\n"))
    }

    @Test("A backup that takes long logs its progress")
    func progress() async throws {
        let log = RecordedLog()
        var task = try task(
            BackupMetrics(intervalNanoseconds: Self.hour), secondsPerPart: 11, logger: log.logger)
        _ = await task.run()
        #expect(log.fields(of: "saving the backup").map { $0["progress"] } == ["100%"])
        // Less than ten seconds later.
        #expect(log.fields(of: "reading the backup back").isEmpty)
    }

    @Test("Old backups are deleted after a new one; corrupted and missing ones are counted")
    func losses() async throws {
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var task = try task(metrics, retention: .newest(4))
        for _ in 0..<6 {
            _ = await task.run()
            clock.advance(milliseconds: 3_600_000)
        }
        let backups = try await store.backups()
        #expect(backups.count == 4)
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 0\n"))

        let corrupted = "\(place.path)/\(backups[2].file.name)"
        var bytes = try PosixFileSystem().contents(of: corrupted)
        bytes[7] ^= 1
        try PosixFileSystem().write(bytes, to: corrupted)
        try await store.remove(backups[3].file.name)
        // Each is reported once.
        for _ in 0..<2 {
            _ = await task.run()
            #expect(text(metrics).contains("\netcd_swift_backup_lost_total 2\n"))
            clock.advance(milliseconds: 3_600_000)
        }
        let error = await #expect(throws: BackupError.self) {
            try await store.check(backups[2].file)
        }
        #expect(
            error?.description == "file://\(corrupted) is corrupted: its SHA-256 does not match")
    }

    @Test("A failure is counted, keeps the earlier backups, and is retried soon")
    func failure() async throws {
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var task = try task(metrics, retention: .newest(1))
        _ = await task.run()
        clock.advance(milliseconds: 3_600_000)
        let path = place.path
        let files = PosixFileSystem()
        try files.rename(path, to: "\(path)-moved")
        try files.write([], to: path)
        let wake = await task.run()
        #expect(text(metrics).contains("\netcd_swift_backup_failures_total 1\n"))
        #expect(wake == clock.now().wall.advanced(byNanoseconds: Self.hour / 10))
        try files.remove(path)
        try files.rename("\(path)-moved", to: path)
        #expect(try await store.backups().count == 1)
        clock.advance(milliseconds: 360_000)
        _ = await task.run()
        let backups = try await store.backups()
        let hour = hours(of: clock.now().wall)
        #expect(backups.map { hours(of: $0.name.time) } == [hour - 1, hour])
        #expect(text(metrics).contains("\netcd_swift_backup_consecutive_failures 0\n"))
    }

    @Test(
        "A wrong clock neither stops the backups nor deletes the latest ones",
        arguments: [-100_000, -2, 2, 100_000] as [Int64],
        [BackupRetention.newest(4), .age(nanoseconds: 4 * 3_600_000_000_000)])
    func wrongClock(lead: Int64, retention: BackupRetention) async throws {
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var made: [Int64] = []
        let wrong = WrongClock(clock)
        var task = try task(metrics, retention: retention, wrongClock: wrong)
        for lead in [0, 0, 0, 0, 0, lead, lead, 0, 0, 0, 0, 0, 0, 0, 0] {
            wrong.hours.withLock { $0 = lead }
            made.append(hours(of: clock.now().wall))
            _ = await task.run()
            let lines = BackupLine.all(in: try await store.backups())
            #expect(lines.map { $0.backups.map(\.name.revision).suffix(4) } == [made.suffix(4)])
            clock.advance(milliseconds: 3_600_000)
        }
        // Backups with wrong times are deleted, too. A retention by age includes both ends of its
        // period.
        #expect(try await store.backups().count == (retention == .newest(4) ? 4 : 5))
    }

    @Test("A corrupted backup counts neither for its interval nor for the retention minimum")
    func corruptedNewest() async throws {
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var first = try task(metrics, retention: .newest(2))
        _ = await first.run()
        clock.advance(milliseconds: 3_600_000)
        _ = await first.run()
        let before = try await store.backups()
        try PosixFileSystem().write([0], to: "\(place.path)/\(before[1].file.name)")
        clock.advance(milliseconds: 1_000)
        var second = try task(metrics, retention: .newest(2))
        _ = await second.run()
        let after = try await store.backups()
        #expect(after.count == 3 && after[0] == before[0])
        #expect(text(metrics).contains("\netcd_swift_backup_unusable 1\n"))
    }

    @Test("The retention counts the backups of all encryption keys, and no corrupted ones")
    func changingKeys() async throws {
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        // Members with both keys, with an old key and with a new key take turns.
        var members = try [[0, 1], [0], [1]].enumerated().map {
            try task(metrics, retention: .newest(3), member: UInt64($0 + 1), keys: $1)
        }
        func passHour(first: Int) async throws -> [StoredBackup] {
            for turn in first..<first + 3 { await members[turn % 3].run() }
            clock.advance(milliseconds: 3_600_000)
            return try await store.backups()
        }
        for hour in 0..<5 { #expect(try await passHour(first: hour).count == min(3, hour + 1)) }
        let before = try await passHour(first: 2)
        #expect(before.map(\.name.isEncrypted) == [true, true, true])
        #expect(try PosixFileSystem().list(place.path).count == 6, "each has a digest file")
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 0\n"))

        let corrupted = "\(place.path)/\(before[2].file.name)"
        var bytes = try PosixFileSystem().contents(of: corrupted)
        bytes[300] ^= 1
        try PosixFileSystem().write(bytes, to: corrupted)
        #expect(try await passHour(first: 1).dropLast() == before)
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 1\n"))
    }

    @Test("A member without recipients stops at the first encrypted backup, even in the first slot")
    func missingRecipients() async throws {
        let (metrics, log) = (BackupMetrics(intervalNanoseconds: Self.hour), RecordedLog())
        var tasks = [try task(metrics, logger: log.logger)]
        await pass(hours: 2, &tasks)
        let plain = try await store.backups()
        tasks.append(try task(BackupMetrics(intervalNanoseconds: Self.hour), member: 2, keys: [0]))
        await tasks[1].run()
        await pass(hours: 3, &tasks)
        let later = try await store.backups().filter { !plain.contains($0) }
        #expect(!plain.isEmpty && later.count >= 3 && later.allSatisfy(\.name.isEncrypted))
        #expect(log.fields(of: "backup failed").first?["error"]?.contains("recipients") == true)

        // Alone, it makes no backups, and says so. That also holds in a new line.
        let before = try await store.backups()
        tasks = [tasks[0], try task(metrics, branch: 3)]
        await pass(hours: 3, &tasks)
        #expect(try await store.backups() == before)
        #expect(!text(metrics).contains("\netcd_swift_backup_consecutive_failures 0\n"))
    }

    // MARK: Moves

    /// Runs a new process for six hours, and returns the last two backups from before its start.
    @discardableResult
    private func restart(
        _ move: DataMove.Kind?, member: UInt64 = 1, retention: BackupRetention = .newest(2),
        limits: StoreLimits = StoreLimits()
    ) async throws -> Set<StoredBackup> {
        let last = Set(try await store.backups().suffix(2))
        let metrics = BackupMetrics(intervalNanoseconds: Self.hour)
        var tasks = [
            try task(metrics, retention: retention, member: member, limits: limits, move: move)
        ]
        await pass(hours: 6, &tasks)
        #expect(text(metrics).contains("\netcd_swift_backup_lost_total 0\n"))
        return last
    }

    @Test("The last backups before each of the last three moves stay, also for other members")
    func moves() async throws {
        try await restart(nil)
        var kept: [Set<StoredBackup>] = []
        for _ in 0..<5 { kept.append(try await restart(.files)) }
        try await restart(nil, member: 2)
        #expect(Set(try await store.backups().dropLast(2)) == Set(kept.suffix(3).joined()))
        #expect(try await store.files().compactMap { DataMove($0.name) }.count == 3)
    }

    @Test(
        "A copy with changing host names neither fills the store nor pushes backups out",
        arguments: [DataMove.Kind.files, .machine])
    func changingHostNames(first: DataMove.Kind) async throws {
        try await restart(nil)
        let original = try await restart(first)
        for _ in 0..<8 { try await restart(.machine) }
        #expect(original.isSubset(of: try await store.backups()))
        #expect(try await store.files().count <= 2 + 3 * 3)
    }

    @Test("A full store makes room with the backups after a move, and not with those before it")
    func moveInFullStore() async throws {
        var limits = StoreLimits()
        limits.space = { path in
            let count = (try? PosixFileSystem().list(path))?.count { $0.hasSuffix(".db") } ?? 0
            return BackupSpace(freeBytes: (5 - count) * 8_192, databaseBytes: 4_128)
        }
        try await restart(nil, retention: .newest(100), limits: limits)
        let original = try await restart(.files, retention: .newest(100), limits: limits)
        try await restart(nil, retention: .newest(100), limits: limits)
        let backups = try await store.backups()
        #expect(Set(backups.prefix(2)) == original && backups.count == 5)
        #expect(hours(of: backups[4].name.time) >= hours(of: clock.now().wall) - 1)
    }

    @Test("The backups before an upgrade give way only if no new one fits", arguments: 3...5)
    func upgradeInFullStore(room: Int) async throws {
        var limits = StoreLimits()
        limits.space = { path in
            let count = (try? PosixFileSystem().list(path))?.count { $0.hasSuffix(".db") } ?? 0
            return BackupSpace(freeBytes: (room - count) * 8_192, databaseBytes: 4_128)
        }
        try await restart(nil, retention: .newest(100), limits: limits)
        let original = try await restart(.unknown, retention: .newest(100), limits: limits)
        let backups = try await store.backups()
        #expect(original.intersection(backups).count == room - 3)
        #expect(hours(of: backups[room - 1].name.time) >= hours(of: clock.now().wall) - 1)
    }

    @Test(
        "Any moves count only within the limits, and their names can be parsed", arguments: 1...20)
    func limitsOfMoves(seed: UInt64) {
        var random = RandomSource(seed: seed)
        let moves = (1...500).map { (number: UInt64) in
            DataMove(
                line: String(random.next() >> 32, radix: 16),
                kind: [.files, .machine, .again][random.below(3)],
                member: UInt64(random.below(30)) << 59, unixSeconds: random.below(1 << 32),
                index: number, end: number + 1)
        }
        #expect(moves.allSatisfy { DataMove("\($0)") == $0 && DataMove("\($0).part") == nil })
        let counting = DataMove.counting(moves.shuffled(using: &random))
        #expect(counting.first == moves.last && counting.count <= 7 * 7)
    }

    // MARK: Copies

    private func process(
        of member: LoneLineage, hours: Int64 = 1, retention: BackupRetention = .newest(2)
    ) throws -> BackupTask {
        BackupTask(
            BackupSettings(
                location: .directory(place.path), intervalSeconds: hours * 3_600,
                retention: retention,
                s3: S3Settings()),
            store: store,
            member: BackupTask.Member(
                slot: { (0, 1) },
                propose: { new in member.state.withLock { $0.branch = new.value } },
                lineage: { member.lineage },
                open: {
                    BackupImage(size: 512, read: { Array(repeating: 0, count: $1) }, check: { [] })
                }), metrics: BackupMetrics(intervalNanoseconds: hours * Self.hour), clock: clock,
            logger: RecordedLog().logger)
    }

    /// Runs the processes in this order, every twenty minutes.
    private func pass(hours: Int, _ tasks: inout [BackupTask]) async {
        for _ in 0..<3 * hours {
            for place in tasks.indices { _ = await tasks[place].run() }
            clock.advance(milliseconds: 1_200_000)
        }
    }

    private func count(of member: LoneLineage) async throws -> Int {
        try await store.backups().count { $0.name.line == member.lineage.line }
    }

    @Test(
        "A copied cluster deletes no backup of its running original; each gets its own backup line",
        arguments: [0, 1], [(false, 9), (false, 30), (true, 9), (true, 30)] as [(Bool, UInt64)])
    func copy(order: Int, state: (Bool, UInt64)) async throws {
        let (isRestarted, index) = state
        let original = LoneLineage(index: 9, branch: 2)
        var tasks = [try process(of: original, retention: .all)]
        await pass(hours: 5, &tasks)
        _ = await tasks[0].run()
        let before = try await store.backups()
        if isRestarted { tasks[0] = try process(of: original, retention: .all) }
        let copy = LoneLineage(index: index, branch: 2)
        tasks.insert(try process(of: copy), at: order)
        await pass(hours: 8, &tasks)
        let after = try await store.backups()
        #expect(Set(before).isSubset(of: after))
        #expect(try await count(of: copy) == 2)
        #expect(try await count(of: original) > 5)
    }

    @Test("A member that restarts every day applies the retention to its daily backups")
    func restarts() async throws {
        let member = LoneLineage(index: 9, branch: 0)
        for _ in 0..<5 {
            var tasks = [try process(of: member, hours: 24)]
            await pass(hours: 24, &tasks)
        }
        let lines = BackupLine.all(in: try await store.backups())
        #expect(lines.map(\.backups.count) == [2])
    }

    @Test("An older copy of a cluster leaves the backup line that is ahead of it")
    func olderCopy() async throws {
        var tasks = [try process(of: LoneLineage(index: 9, branch: 2))]
        await pass(hours: 3, &tasks)
        let before = try await store.backups()
        let older = LoneLineage(index: 8, branch: 2)
        tasks = [try process(of: older)]
        await pass(hours: 5, &tasks)
        #expect(try await store.backups().filter { $0.name.line != older.lineage.line } == before)
        #expect(try await count(of: older) == 2)
    }
}

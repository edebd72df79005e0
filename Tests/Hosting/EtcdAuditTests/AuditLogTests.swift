//  The lines of the audit log, which requests it records, and its rotation.

import EtcdRequestDispatch
import Glibc
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdAudit
@testable import EtcdConfig

@Suite("Audit log", .oneAtATime)
struct AuditLogTests {
    private let record = AuditRecord(
        api: .grpc, method: "/etcdserverpb.KV/Put", isWrite: true, user: "al\"ice",
        remoteAddress: "127.0.0.1:7",
        keys: [NamedKeys(Bytes("a\n")), NamedKeys(Bytes("b"), rangeEnd: Bytes("c"))],
        decision: "OK")

    @Test("a line contains user, address, method, keys and result")
    func line() {
        let line = String(
            decoding: AuditLine(record, at: WallTime(unixNanoseconds: 0)).bytes, as: UTF8.self)
        #expect(
            line == """
                {"ts":"1970-01-01T00:00:00.000000Z","user":"al\\"ice","remote":"127.0.0.1:7",\
                "api":"grpc","method":"/etcdserverpb.KV/Put","keys":[{"key":"a\\n"},\
                {"key":"b","range_end":"c"}],"verdict":"OK"}

                """)
    }

    @Test("only the configured requests are recorded, and denied ones always")
    func events() throws {
        var read = record
        read.isWrite = false
        var denied = read
        denied.isDenied = true
        for (events, expected) in [
            (ServerConfig.AuditEvents.all, 3), (.writes, 2), (.denied, 1),
        ] {
            let place = LogPlace()
            let log = try AuditLog(
                ServerConfig.AuditSettings(path: place.path, events: events), clock: SystemClock(),
                background: ImmediatePool(), logger: .silent)
            for each in [record, read, denied] { log.note(each) }
            #expect(try place.lines().count == expected)
        }
    }

    @Test("after a rotation and a reopen, lines go to a new file")
    func reopening() throws {
        let place = LogPlace()
        let log = try AuditLog(
            ServerConfig.AuditSettings(path: place.path, events: .all), clock: SystemClock(),
            background: ImmediatePool(), logger: .silent)
        log.note(record)
        try PosixFileSystem().rename(place.path, to: place.path + ".1")
        log.note(record)
        log.reopen()
        log.note(record)
        #expect(try place.lines(".1").count == 2)
        #expect(try place.lines().count == 1)
    }

    @Test("no record is longer than 32 KiB", arguments: [1, 24, 128, 256, 2_000])
    func bounded(keys: Int) {
        let long = Bytes([UInt8](repeating: 1, count: 2_000))
        var large = AuditRecord(
            api: .grpc, method: long.text, isWrite: true, user: long.text, remoteAddress: long.text,
            commonName: long.text,
            keys: Array(repeating: NamedKeys(long, rangeEnd: long), count: keys))
        large.readKeys = large.keys
        for name in ["target_user", "role", "peer_urls", "change"] { large.set(name, long) }
        #expect(AuditLine(large, at: WallTime(unixNanoseconds: 0)).bytes.count < 32 << 10)
    }

    /// An admitted write whose line has about 24 kB.
    private var large: AuditRecord {
        var write = record
        write.keys = Array(
            repeating: NamedKeys(Bytes([UInt8](repeating: 97, count: 990))), count: 24)
        write.isAdmitted = true
        return write
    }

    private func open(_ place: LogPlace, _ pool: any BackgroundPool) throws -> AuditLog {
        try AuditLog(
            ServerConfig.AuditSettings(path: place.path, events: .writes), clock: SystemClock(),
            background: pool, logger: .silent)
    }

    @Test("a full disk stops no write; records are kept for the next file, or counted")
    func fullDisk() throws {
        let place = LogPlace()
        #expect(symlink("/dev/full", place.path) == 0)
        let log = try open(place, ImmediatePool())
        for _ in 0..<200 {
            #expect(log.admits(large))
            log.note(large)
        }
        log.tick()
        #expect(unlink(place.path) == 0)
        log.reopen()
        let lines = try place.lines()
        #expect(lines.count > 100)
        #expect(lines.last?.hasSuffix("\"lost\":\(201 - lines.count)}") == true)
    }

    @Test("writes stop when the waiting records fill their share of the memory")
    func share() throws {
        let (place, pool, memory) = (LogPlace(), ManualPool(), MemoryShares(memoryBytes: 128 << 20))
        let log = try AuditLog(
            ServerConfig.AuditSettings(path: place.path, events: .writes), clock: SystemClock(),
            background: pool, logger: .silent, memory: memory)
        let size = AuditLine(large, at: WallTime(unixNanoseconds: 0)).bytes.count
        var bytes = 0
        while bytes < Limits.auditBytesMax, log.admits(large) {
            log.note(large)
            bytes += size
        }
        #expect((memory.auditBytes..<memory.auditBytes + size).contains(bytes))
    }

    @Test("a slow disk stops writes and keeps their records; a stalled one does not stop them")
    func slowDisk() throws {
        let (place, pool) = (LogPlace(), ManualPool())
        let log = try open(place, pool)
        var count = 1
        while count < 1_000, log.admits(large) {
            log.note(large)
            count += 1
        }
        #expect(count < 1_000)
        // One write that was in flight, and one that was rejected.
        log.note(large)
        log.note(record)
        var read = record
        read.isWrite = false
        #expect(log.admits(read))
        for _ in 0..<30 { log.tick() }
        #expect(!log.admits(large))
        log.tick()
        #expect(log.admits(large))
        pool.runFirst()
        let lines = try place.lines()
        #expect(lines.count == count + 1)
        #expect(lines.last?.hasSuffix("\"lost\":1}") == true)
    }

    @Test("anonymous requests leave room for others, and are summarized once per interval")
    func anonymous() throws {
        let (place, pool) = (LogPlace(), ManualPool())
        let log = try open(place, pool)
        var flood = large
        flood.isAnonymous = true
        for number in 0..<500 {
            flood.remoteAddress = "127.0.0.\(number % 100):7"
            log.note(flood)
        }
        #expect(log.admits(large))
        pool.runFirst()
        let written = try place.lines().count
        #expect((40..<50).contains(written))
        log.note(flood)
        for _ in 0..<60 {
            log.tick()
            pool.runFirst()
        }
        log.note(flood)
        pool.runFirst()
        let lines = try place.lines()
        try #require(lines.count == written + 2)
        #expect(lines[written].contains("\"summarized\":\(501 - written),"))
        #expect(lines[written].ranges(of: "127.0.0.").count == 32)
    }

    @Test("an error names a file that cannot be created")
    func rejected() {
        #expect(throws: FileError.self) {
            try AuditLog(
                ServerConfig.AuditSettings(path: "/nowhere/audit", events: .all),
                clock: SystemClock(), background: ImmediatePool(), logger: .silent)
        }
    }
}

/// The path of an audit log in a new directory.
private struct LogPlace {
    private let directory = TemporaryDirectory()
    var path: String { directory.path + "/audit" }

    func lines(_ suffix: String = "") throws -> [Substring] {
        let bytes = try PosixFileSystem().contents(of: path + suffix)
        return String(decoding: bytes, as: UTF8.self).split(separator: "\n")
    }
}

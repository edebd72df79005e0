//  Point-in-time recovery, from the apply role to the restored database. The numbers in the titles
//  are issues of gardener/etcd-backup-restore, which replays watch events instead of Raft entries.

import EtcdAuth
import EtcdBackend
import EtcdBackup
import EtcdDataDirectory
import EtcdLease
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import Raft
import RuntimeCore
import RuntimePosix
import Simulator
import TestSupport
import Testing

@testable import EtcdBackupPolicy
@testable import EtcdTools

/// Each test begins with a backup at entry 1. After only puts, the revision equals the index.
@Suite(.oneAtATime) struct ArchiveTests {
    private let place = ToolDirectory()
    private let member: ArchivingMember

    init() async throws {
        member = try ArchivingMember(place)
        try await member.backUp()
    }

    private func restore(_ choose: (LineArchive) async throws -> RestorePoint = { try $0.latest() })
        async throws -> ArchiveReplay
    {
        let path = "\(place.root)/\(UInt64.random(in: 0 ... .max)).db"
        let archive = try await member.archive()
        _ = try await archive.reach(choose(archive), at: path)
        return try ArchiveReplay(path, in: PosixFileSystem(), rules: ArchiveSegment.Rules())
    }

    /// Returns the restored index as a text, or the error.
    private func outcome(_ choose: (LineArchive) async throws -> RestorePoint = { try $0.latest() })
        async -> String
    {
        do { return "\(try await restore(choose).index)" } catch { return "\(error)" }
    }

    private func outcome(at second: Int64) async -> String {
        await outcome {
            try await $0.point(at: ManualClock.start.wall.advanced(bySeconds: second))
        }
    }

    private func expectEqualRestore(to other: ArchivingMember? = nil) async throws {
        let restored = try await restore()
        #expect(try restored.v3.contentHash() == (other ?? member).fixture.v3.contentHash())
        #expect(restored.index == (other ?? member).lineage.index)
    }

    /// Adds segments of three puts. The first three have the seconds 2–4, 15–17 and 28–30.
    @discardableResult
    private func addSegments(_ count: Int) async throws -> [StoredSegment] {
        for _ in 0..<count {
            member.put(3)
            try await member.upload()
        }
        return try await member.archive().segments
    }

    // MARK: Exact states

    @Test("Keys keep their leases, which end only where the Raft log says so (1045, 1046)")
    func leases() async throws {
        member.apply(.leaseGrant(LeaseGrantRequest(ttl: 1, id: 7)))
        member.apply(.put(PutRequest(key: [1], value: [1], lease: 7)))
        member.skew = 86_400
        try await addSegments(2)
        try await expectEqualRestore()
        member.apply(.leaseRevoke(LeaseRevokeRequest(id: 7)))
        try await addSegments(1)
        try await expectEqualRestore()
        #expect(try await restore { try $0.point(index: 9) }.v3.lessor.keys(of: 7) == [[1]])
    }

    @Test("Users and roles are restored from segments without passwords and tokens")
    func credentials() async throws {
        member.apply(
            .authUserAdd(AuthUserAddRequest(name: "u", password: "secret-1")),
            .authUserChangePassword(AuthUserChangePasswordRequest(name: "u", password: "secret-2")),
            .authUserAdd(
                AuthUserAddRequest(name: "v", password: "secret-3", hashedPassword: "aGFzaA==")),
            .authUserAdd(
                AuthUserAddRequest(name: "long", password: String(repeating: "secret", count: 20))),
            .authRoleAdd(AuthRoleAddRequest(name: "role")),
            .authUserGrantRole(AuthUserGrantRoleRequest(user: "u", role: "role")),
            .authenticate(
                InternalAuthenticateRequest(
                    name: "u", password: "secret-2", simpleToken: "secret-4")))
        let file = try await addSegments(1)[0].file
        let stored = try await member.store.read(file.name, at: 0, count: file.size)
        let text = Bytes(try Gzip.decompressed(Bytes(stored), bytesMax: 1 << 20)).text
        #expect(text.contains("role") && !text.contains("secret"))
        let auth = try await restore().v3.auth
        #expect(try auth.userNames == ["u", "v"] && auth.roles(of: "u") == ["role"])
        #expect(auth.revision == member.fixture.v3.auth.revision)
        #expect(PasswordHash.matches("secret-2", auth.user("u")?.password ?? .empty))
        #expect(auth.user("v")?.password == Bytes("hash"))
    }

    @Test("Overlapping segments are harmless, and stand in for each other (1043)")
    func overlaps() async throws {
        let other = try ArchivingMember(place)
        other.put(5)
        let late = try #require(other.status.buffer.segment(of: other.lineage.line))
        let first = try await addSegments(3)[0].file
        _ = try await other.store.save(SegmentFile(late, recipients: []))
        try await expectEqualRestore()
        try await member.store.write(first.name, text: "garbage")
        try await expectEqualRestore()
    }

    @Test("A backup may be newer than its name says, and lie inside a segment (1044, 844)")
    func backupAheadOfItsName() async throws {
        try await addSegments(1)
        let named = member.lineage
        member.put(2)
        try await member.backUp(as: named)
        try await addSegments(1)
        try await expectEqualRestore()
        for revision in Int64(1)...9 {
            #expect(await outcome { try $0.point(revision: revision) } == "\(revision)")
        }
        #expect(await outcome { try $0.point(revision: 10) }.contains("--index 9 (revision 9"))
        try await member.store.write(member.archive().line.newest.file.name, text: "garbage")
        try await expectEqualRestore()
    }

    @Test("A compaction before the upload loses nothing (599)")
    func compaction() async throws {
        member.put(3)
        member.apply(
            .deleteRange(DeleteRangeRequest(key: [0], rangeEnd: [0])),
            .compaction(CompactionRequest(revision: 5)))
        try await member.upload()
        try await expectEqualRestore()
        let before = try await restore { try $0.point(revision: 4) }
        #expect(try before.v3.store.reader.range(RangeRequest(key: [0], rangeEnd: [0])).count == 3)
        #expect(before.revision == 4)
    }

    @Test("A long chain is committed and compacted during the replay (etcd-druid, proposal 2)")
    func longChain() async throws {
        let replay = try await restore()
        let value = Bytes([UInt8](repeating: 1, count: 1 << 20))
        for _ in 0..<24 {
            member.apply(
                .put(PutRequest(key: [1], value: value)),
                .compaction(CompactionRequest(revision: member.lineage.revision)))
            try replay.apply(#require(member.status.buffer.segment(of: "")), until: .index(.max))
            member.status.buffer.discard(through: replay.index)
            #expect(replay.v3.backend.pendingBytes < 9 << 20)
        }
        try replay.finish()
        #expect(replay.v3.views.backend.inUseBytes < 4 << 20)
    }

    @Test("A backup with wrong keys is noticed, and an earlier one is used")
    func wrongBackup() async throws {
        try await member.upload()
        let wrong = try ArchivingMember(place)
        wrong.apply(.put(PutRequest(key: Bytes("k2"), value: [9])))
        try await wrong.backUp()
        try await addSegments(1)
        try await expectEqualRestore()
    }

    @Test("The salt of a plain password in the Raft log does not reveal the password")
    func salt() throws {
        let salts = try ["one", "two"].map { password in
            let member = try ArchivingMember(place)
            member.apply(.authUserAdd(AuthUserAddRequest(name: "u", password: password)))
            return try #require(member.fixture.v3.auth.user("u")?.password).prefix(29)
        }
        #expect(salts[0] == salts[1])
    }

    // MARK: Errors

    @Test("A time in a gap is an error, even if the gap has no revision")
    func timeInGap() async throws {
        try await addSegments(1)
        member.apply(.authRoleAdd(AuthRoleAddRequest(name: "role")))
        try await member.upload()
        try await member.backUp()
        try await member.store.remove(addSegments(1)[1].file.name)
        #expect(await outcome(at: 20).contains("is --index 4"))
        #expect(await outcome() == "8")
    }

    @Test(
        "A bad segment is an error that names the last point before it",
        arguments: [
            ("missing", "entries 5 to 7 are missing"), ("garbage", "checksum"),
            ("line", "it has the content of"), ("copy", "another cluster"), ("value", "state hash"),
        ])
    func badSegment(fault: String, error: String) async throws {
        let stored = try await addSegments(3)[1]
        var segment = try await member.store.read(stored, identities: [])
        try await member.store.remove(stored.file.name)
        let original = segment
        if fault == "line" { segment.line = "1" }
        if fault == "copy" { segment.previous = EntryMark(Entry(term: 2, index: 4)) }
        if fault == "value" { segment.entries[0].entry.data = segment.entries[1].entry.data }
        var bytes = segment.encoded()
        let name = SegmentName(
            original, checksum: CRC32C.checksum(Bytes(bytes)), isEncrypted: false)
        if fault == "garbage" { bytes[20] ^= 1 }
        if fault != "missing" {
            try await member.store.write("\(name)", size: bytes.count) { _, _ in bytes }
        }
        for result in await [
            outcome(), outcome(at: 16), outcome(at: 29), outcome(at: 30),
            outcome { try $0.point(revision: 6) },
        ] {
            #expect(result.contains(error) && result.contains("is --index 4"), "\(result)")
        }
        #expect(await outcome { try $0.point(index: 4) } == "4")
    }

    @Test("A time selects the entries up to it, unless a clock has shown it twice")
    func times() async throws {
        try await addSegments(2)
        for (second, index) in [(1, 1), (2, 2), (3, 3), (14, 4), (15, 5), (17, 7)] {
            #expect(await outcome(at: Int64(second)) == "\(index)")
        }
        #expect(await outcome(at: 500).contains("the archive ends before it"))
        #expect(await outcome(at: 0).contains("the oldest backup"))
        member.put(1)
        member.skew = -20
        try await addSegments(3)
        #expect(await outcome(at: 16).contains("a clock was wrong"))
        #expect(await outcome(at: 3) == "3")
        #expect(await outcome(at: 36) == "16")
        try await expectEqualRestore()
    }

    // MARK: Uploads

    @Test("An idle member sends nothing, and another member continues where one has stopped")
    func anotherMemberContinues() async throws {
        let other = try ArchivingMember(place)
        try await addSegments(2)
        member.queries = []
        member.apply(.alarm(AlarmRequest()))
        try await member.upload()
        #expect(member.queries.isEmpty && member.status.lagsSince == nil)
        other.put(8)
        try await other.upload()
        #expect(try await other.archive().segments.map(\.name.first) == [2, 5, 8])
        try await expectEqualRestore(to: other)
    }

    @Test("An outage takes bounded memory, and a backup after it begins a new period")
    func gap() async throws {
        let small = try ArchivingMember(place, bufferBytes: 2_000)
        small.isCutOff = true
        small.put(30)
        try await small.upload()
        #expect(small.status.buffer.extent.bytes <= 2_000)
        small.isCutOff = false
        var requests: [Int] = []
        for turn in 0..<30 {
            try await small.upload()
            if small.status.takeBackupRequest() != nil { requests.append(turn) }
        }
        #expect(requests == [1, 6, 23], "the requests must back off")
        #expect(small.status.lagsSince == ManualClock.start.monotonic)
        #expect(await outcome().contains("are missing"))
        try await small.backUp()
        small.put(2)
        try await small.upload()
        #expect(small.status.lagsSince == nil)
        try await expectEqualRestore(to: small)
    }

    @Test("An upload that the store has corrupted and kept is retried")
    func corruptedUpload() async throws {
        member.corruptsUploads = true
        try await addSegments(1)
        member.corruptsUploads = false
        try await addSegments(1)
        try await expectEqualRestore()
    }

    @Test("A deleted segment is noticed", arguments: [0, 1])
    func deletedSegment(position: Int) async throws {
        try await member.store.remove(addSegments(2)[position].file.name)
        try await addSegments(position == 1 ? 2 : 32)
        #expect(member.status.requestsBackup && member.status.lagsSince != nil)
    }

    @Test(
        "A copied cluster adds nothing to the archive, and both clusters leave the backup line",
        arguments: [1, 9])
    func copy(puts: Int) async throws {
        let copy = try ArchivingMember(place)
        try await addSegments(1)
        copy.idOffset = 100
        copy.put(puts)
        try await copy.upload()
        #expect(try await addSegments(1).count == 1)
        #expect(copy.queries.last == "propose" && member.queries.last == "propose")
        #expect(await outcome().contains("two clusters have used"))
        try await copy.upload()
        #expect(copy.status.backups.reportsLoss == (puts == 1), "an older copy lacks writes")
    }

    @Test("A segment stays while a backup needs one of its entries")
    func retention() async throws {
        try await addSegments(3)
        for (index, left) in [(3, 3), (4, 2), (6, 2), (.max, 0)] as [(UInt64, Int)] {
            try await member.store.removeSegments(of: member.lineage.line, through: index)
            #expect(try await member.archive().segments.count == left)
        }
    }
}

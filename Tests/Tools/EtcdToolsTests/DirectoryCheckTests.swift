//  The check finds everything that would prevent a startup, with its position.

import EtcdDataDirectory
import EtcdMembership
import EtcdProto
import EtcdStateMachine
import EtcdToolSupport
import EtcdWAL
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdTools

@Suite(.oneAtATime) struct DirectoryCheckTests {
    private let place: ToolDirectory

    init() throws {
        place = ToolDirectory()
        try place.makeMember(entries: 40, commit: 43)
        try place.makeDatabase(place.data.database, keys: 10, applied: 40)
    }

    /// The end of a segment's records.
    private func usedBytes(_ segment: Int) throws -> Int {
        let survey = try WAL.survey(fileSystem: place.files, directory: place.data.wal)
        return survey.segments[segment].usedBytes
    }

    @Test("An intact directory passes the check, and is not changed")
    func intact() throws {
        let names = try place.segments()
        let before = try (names + [place.data.database]).map { try place.bytes($0) }
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.findings.isEmpty)
        #expect(survey.log?.segments.count == names.count)
        #expect(names.count > 2)
        #expect(survey.log?.firstIndex == 1)
        #expect(survey.log?.lastIndex == 43)
        #expect(survey.database?.revision == 11)
        #expect(try (names + [place.data.database]).map { try place.bytes($0) } == before)
        #expect(try place.segments() == names)
    }

    @Test("A changed byte in a middle segment is reported, and later segments are read")
    func middle() throws {
        let segment = try place.segments()[1]
        try place.corrupt(segment, at: 2000)
        let survey = try DataDirectoryInspection(place.data)
        let finding = try #require(survey.findings.first)
        #expect(finding.severity == .corruption)
        #expect(finding.path == segment)
        let offset = try #require(finding.offset)
        #expect(offset <= 2000 && offset > 2000 - 400)
        #expect(finding.index.map { $0 > 4 && $0 < 43 } == true)
        #expect(finding.text.contains("checksum"))
        #expect(survey.log?.lastIndex == 43)
        let text = CheckCommand.text(survey)
        #expect(text.contains("corrupted: \(segment) at byte \(offset)"))
    }

    @Test("A torn write at the end is a note, because a startup repairs it")
    func torn() throws {
        let last = try #require(try place.segments().last)
        let end = try usedBytes(try place.segments().count - 1)
        let file = try place.files.open(last, .readWrite, permissions: 0o600)
        // The last sector of the last record was not written.
        let from = (end - 1) / 512 * 512
        try file.write([UInt8](repeating: 0, count: end - from), at: from)
        file.close()
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.problemCount == 0)
        #expect(survey.findings.first?.severity == .note)
        #expect(survey.findings.first?.path == last)
        #expect(survey.findings.first?.text.contains("incomplete") == true)
    }

    @Test("A file that ends within a record is a note only in the last segment")
    func cut() throws {
        let names = try place.segments()
        let file = try place.files.open(names[1], .readWrite, permissions: 0o600)
        try file.truncate(to: try usedBytes(1) - 100)
        file.close()
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.problemCount >= 1)
        #expect(survey.findings[0].path == names[1])
        #expect(survey.findings[0].text.contains("the file has"))
    }

    @Test("A segment without its last records is detected by the checksum of the next one")
    func chain() throws {
        let names = try place.segments()
        let end = try usedBytes(1)
        let file = try place.files.open(names[1], .readWrite, permissions: 0o600)
        // Complete records are missing.
        let survey = try WAL.survey(fileSystem: place.files, directory: place.data.wal)
        #expect(survey.findings.isEmpty)
        let record = 8 + 320
        try file.write([UInt8](repeating: 0, count: end - record), at: record)
        file.close()
        let after = try DataDirectoryInspection(place.data)
        #expect(after.problemCount >= 1)
        #expect(after.findings[0].path == names[1] || after.findings[0].path == names[2])
        #expect(after.log?.lastIndex == 43)
    }

    @Test("A missing segment is reported")
    func gap() throws {
        let names = try place.segments()
        try place.files.remove(names[1])
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.findings.contains { $0.text.contains("no segment 0000000000000001") })
        #expect(survey.findings.contains { $0.text.contains("follows entry") })
    }

    @Test("A database ahead of the WAL shows that the end of the WAL is missing")
    func ahead() throws {
        try place.files.remove(place.data.database)
        try place.makeDatabase(place.data.database, keys: 10, applied: 44)
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.problemCount == 1)
        #expect(survey.findings[0].path == place.data.database)
        #expect(survey.findings[0].text.contains("the WAL ends at 43"))
    }

    @Test("Corrupted pages of the database are reported")
    func pages() throws {
        try place.files.remove(place.data.database)
        try place.makeDatabase(place.data.database, keys: 100, applied: 40)
        let size = try place.bytes(place.data.database).count
        for page in 4..<size / 4096 {
            try place.corrupt(place.data.database, at: page * 4096 + 8)
        }
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.problemCount >= 1)
        #expect(survey.findings.allSatisfy { $0.path == place.data.database })
        #expect(survey.findings[0].text.hasPrefix("page "))
    }

    @Test("An invalid meta page is reported, although the member can start", arguments: [0, 1])
    func metaPage(page: Int) throws {
        try place.files.remove(place.data.database)
        try place.makeDatabase(place.data.database, keys: 100, applied: 40)
        try place.corrupt(place.data.database, at: page * 4096 + 16)
        let survey = try DataDirectoryInspection(place.data)
        #expect(survey.findings.contains { $0.text.contains("meta pages is invalid") })
        #expect(survey.canStart)
    }

    @Test("A snapshot without a valid file is reported")
    func snapshots() throws {
        let opened = try Bootstrap.open(place.data, in: place.files, segmentBytes: 4096)
        let store = ClusterRecords.saved(Cluster())
        let metadata = SnapshotMetadata(
            confState: ConfState(voters: ToolDirectory.initialMembers.map(\.id)), index: 40, term: 2
        )
        try opened.snapshotter.save(Snapshot(metadata: metadata, data: store))
        try opened.wal.saveSnapshot(WALSnapshot(index: 40, term: 2, confState: metadata.confState))
        opened.wal.close()
        let path = "\(place.data.snapshots)/0000000000000002-0000000000000028.snap"
        let intact = try DataDirectoryInspection(place.data)
        #expect(intact.findings.isEmpty)
        #expect(intact.snapshot?.path == path)

        try place.corrupt(path, at: 100)
        let corrupted = try DataDirectoryInspection(place.data)
        #expect(corrupted.findings.first?.path == path)
        #expect(corrupted.findings.first?.text.contains("checksum") == true)

        try place.files.remove(path)
        let missing = try DataDirectoryInspection(place.data)
        #expect(missing.findings.first?.path == path)
        #expect(missing.findings.first?.text.contains("recorded in the WAL, but missing") == true)
        // The WAL starts at the beginning, so that a startup does not need the snapshot.
        #expect(missing.canStart && missing.problemCount == 1)
    }

    @Test(
        "A wrong path is neither intact nor corrupted", arguments: ["..", "member", "member/snap"],
        [false, true])
    func wrongDirectory(path: String, hasRightWAL: Bool) throws {
        let wrong = DataDirectory(
            root: "\(place.data.root)/\(path)", walDirectory: hasRightWAL ? place.data.wal : "")
        let survey = try DataDirectoryInspection(wrong)
        let text = CheckCommand.text(survey)
        #expect(text.contains("not checked: ") && text.contains("is a data directory"))
        for word in ["corrupt", "rebuild", "restore", "no problems"] {
            #expect(!text.contains(word))
        }
        #expect(CheckCommand.json(survey).hasPrefix("{\"sound\":null") && !survey.canStart)
    }

    @Test("A missing directory and one in use are errors")
    func unusable() throws {
        let nowhere = DataDirectory(root: "\(place.root)/no", walDirectory: "")
        #expect(throws: ToolError("open \(place.root)/no: no such file or directory")) {
            try DataDirectoryInspection(nowhere)
        }
        let opened = try Bootstrap.open(place.data, in: place.files)
        defer { opened.wal.close() }
        let error = #expect(throws: ToolError.self) { try DataDirectoryInspection(place.data) }
        #expect(error?.message.contains("in use by another process") == true)
    }
}

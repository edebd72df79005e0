//  The file `member/admission`, and what happens at startup if it is corrupted.

import EtcdMembership
import EtcdWAL
import Logging
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdDataDirectory

@Suite("The admission record", .oneAtATime)
struct AdmissionRecordTests {
    private let directory = DataDirectory(root: "/data", walDirectory: "")
    private let disk = SimulatedDisk()
    private var record = AdmissionRecord()

    init() throws {
        record.founder = .max
        record.rejoin = Rejoin(
            formerID: 2, clusterID: 7, peerURLs: ["http://a:1", "http://b:1"], isLearner: true)
        record.rejoin?.hadAddedItself = true
        record.replacement = Replacement(setting: "a name", lost: 2, voters: 3)
        record.corruption = StorageCorruption(.database, "a page")
        record.phase = .installing
        record.count = 2
        record.times = [5, 6]
        record.fetchedIndex = 9
        record.conflict = "ä text"
        record.abstention = .tornTail
        try record.write(to: directory, in: disk)
    }

    @Test("the record survives a power failure, and any flipped bit or truncation is detected")
    func checksum() throws {
        disk.losePower()
        #expect(try AdmissionRecord.read(from: directory, in: disk) == record)
        let bytes = try disk.contents(of: directory.admission)
        for place in bytes.indices {
            var changed = bytes
            changed[place] ^= 1 << UInt8(place % 8)
            for content in [changed, Array(bytes[..<place])] {
                disk[directory.admission] = content
                #expect(try AdmissionRecord.read(from: directory, in: disk) == nil)
            }
        }
    }

    @Test("a corrupted record stops only a member without a WAL", arguments: [false, true])
    func corrupted(hasWAL: Bool) throws {
        let members = [Member(id: 1, peerURLs: ["http://a:1"], name: "a")]
        if hasWAL {
            try Bootstrap.create(
                directory, in: disk, localID: 1, clusterID: 7, initialMembers: members,
                segmentBytes: 4_096
            ).wal.close()
        }
        disk[directory.admission] = Array("phase emptying\n".utf8)
        var settings = AdmissionSettings(
            directory: directory,
            newcomer: Newcomer(
                name: "a", peerURLs: ["http://a:1"], endpoints: [], replaces: "", promotes: true,
                maxLearners: 1, electionMilliseconds: 1_000))
        settings.initialMembers = members
        var admission = Admission(
            LocalMember(settings, files: disk, clock: ManualClock(), seed: 1, logger: .silent))
        switch admission.runWithFreeDirectory() {
        case .ask(let query): #expect(hasWAL && query == .open(.restart(forcesNewCluster: false)))
        case .finish(.stop(.failed(let error))):
            #expect(!hasWAL && error.situation == .missingFiles)
        default: Issue.record("the startup neither opens its files nor ends")
        }
    }

    private func makeAdmission() -> Admission {
        let settings = AdmissionSettings(
            directory: directory,
            newcomer: Newcomer(
                name: "a", peerURLs: ["http://a:1"], endpoints: [], replaces: "", promotes: true,
                maxLearners: 1, electionMilliseconds: 1_000))
        return Admission(
            LocalMember(settings, files: disk, clock: ManualClock(), seed: 1, logger: .silent))
    }

    @Test("a member rejects the WAL of another member, and a data directory that lost its data")
    func lockedWithoutData() throws {
        func situation(after events: [Admission.Event], then change: () throws -> Void = {}) throws
            -> Situation?
        {
            var admission = makeAdmission()
            let now = ManualClock.start.monotonic
            for event in events {
                _ = admission.run(.wake, now: now)
                if case .finish(.stop(.failed(let error))) = admission.run(event, now: now) {
                    return error.situation
                }
                try change()
            }
            return nil
        }
        let wait: [Admission.Event] = [.locked(path: directory.root), .done]
        try disk.createDirectory(directory.member, permissions: 0o700)
        #expect(try situation(after: wait) == nil)
        #expect(try situation(after: wait) { try disk.remove(directory.member) } == .missingFiles)
        #expect(try situation(after: wait) == nil)
        #expect(try situation(after: [.locked(path: "/wal/0.wal")]) == .wrongSettings)
    }

    @Test("while its data directory is in use, a member changes no file and updates its advice")
    func lockedDirectory() throws {
        try disk.createDirectory(directory.member, permissions: 0o700)
        let record = Array("phase emptying\n".utf8)
        disk[directory.admission] = record
        var admission = makeAdmission()
        // The reason changes for a moment, at second 10.
        let announcements = (0..<140 as Range<UInt64>).filter { second in
            let now = ManualClock.start.monotonic.advanced(byMilliseconds: 1_000 * second)
            _ = admission.run(.wake, now: now)
            let path = second == 10 ? directory.database : directory.root
            guard case .ask(.announce) = admission.run(.locked(path: path), now: now) else {
                return false
            }
            return true
        }
        #expect(announcements == [0, 10, 15, 75, 135])
        #expect(disk[directory.admission] == record)
    }

    @Test("without a WAL, --force-new-cluster has no effect")
    func forceWithoutWAL() {
        let disk = SimulatedDisk()
        var settings = AdmissionSettings(
            directory: directory,
            newcomer: Newcomer(
                name: "a", peerURLs: ["http://a:1"], endpoints: [], replaces: "", promotes: true,
                maxLearners: 1, electionMilliseconds: 1_000))
        settings.initialMembers = [Member(id: 1, peerURLs: ["http://a:1"], name: "a")]
        settings.forcesNewCluster = true
        var admission = Admission(
            LocalMember(settings, files: disk, clock: ManualClock(), seed: 1, logger: .silent))
        guard case .ask(.reportState) = admission.runWithFreeDirectory() else {
            Issue.record("the member does not begin to form its cluster")
            return
        }
    }
}

extension Admission {
    /// Begins the admission, and returns its step after it has claimed the data directory.
    fileprivate mutating func runWithFreeDirectory() -> ProcedureStep<Query, Outcome> {
        _ = run(.wake, now: ManualClock.start.monotonic)
        return run(.done, now: ManualClock.start.monotonic)
    }
}

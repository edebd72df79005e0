//  The quota counts what is in use, the alarm for a full database ends by itself, and the file
//  shrinks.

import EtcdBackend
import EtcdMVCC
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Space", .oneAtATime)
struct SpaceTests {
    private static let quota = 2_000_000
    private static let ownAlarm = AlarmMember(memberID: 1, alarm: .nospace)

    /// An apply role whose proposals are committed at once.
    private final class Member {
        let fixture: ReplicaFixture
        let v3State: V3State
        private var role: ApplyRole
        private var inputs: [ApplyInput] = []
        private var index: LogIndex = 0
        private var milliseconds: UInt64 = 0

        init(freeBytesMax: Int = Limits.databaseFreeBytesMax) {
            fixture = ReplicaFixture(
                settings: V3State.Settings(
                    quotaBytes: Int64(SpaceTests.quota), freeBytesMax: freeBytesMax))
            v3State = fixture.v3
            role = fixture.replica.makeApplyRole(v3: fixture.v3)
        }

        var alarms: [AlarmMember] { v3State.views.alarms.list(.none) }
        var sizeBytes: Int { v3State.views.backend.sizeBytes }

        /// Commits a request of a client of another member.
        func request(_ kind: InternalRaftRequest.Kind) {
            index = index.next
            inputs.append(.entries([.v3(kind, at: index)]))
            advance()
        }

        /// Writes versions of one key until the alarm is raised.
        func fill() {
            for _ in 0..<100 where alarms.isEmpty {
                let value = Bytes([UInt8](repeating: 7, count: 100_000))
                request(.put(PutRequest(key: Bytes("k"), value: value)))
            }
        }

        func compact() {
            request(.compaction(CompactionRequest(revision: v3State.store.reader.currentRevision)))
        }

        /// Runs the role ten times a second, with the results of its outputs.
        func advance(seconds: Int = 0) {
            for _ in 0...seconds * 10 {
                milliseconds += 100
                let outputs = run(&role, at: milliseconds, inputs)
                inputs = []
                for output in outputs {
                    switch output {
                    case .consensus(.propose(let proposal)):
                        guard case .normal(let data) = proposal.payload else { continue }
                        index = index.next
                        inputs.append(.entries([Entry(term: 1, index: index, data: data)]))
                    case .background(let work):
                        inputs.append(work())
                    case .syncDatabase(let sync):
                        sync.run()
                        inputs.append(.databaseSynced(sync))
                    default: break
                    }
                }
            }
        }
    }

    @Test("after a compaction the member disarms its alarm")
    func disarms() {
        let member = Member()
        member.fill()
        #expect(member.alarms == [SpaceTests.ownAlarm])
        #expect(member.sizeBytes > SpaceTests.quota * 9 / 10)
        member.advance(seconds: 60)
        #expect(member.alarms == [SpaceTests.ownAlarm])
        member.compact()
        // Scripts that disarm after the compaction still find the alarm.
        member.advance(seconds: 5)
        #expect(member.alarms == [SpaceTests.ownAlarm])
        member.advance(seconds: 5)
        #expect(member.alarms == [])
        #expect(member.v3State.views.backend.inUseBytes < SpaceTests.quota / 4)
    }

    @Test("a full database and its alarm stop no v2 write")
    func v2Writes() throws {
        let member = Member()
        member.fill()
        try #require(member.alarms == [SpaceTests.ownAlarm])
        let put = V2Request(method: .put, path: Bytes("/1/a"), value: Bytes("v"))
        _ = try member.fixture.handler.v2.propose(put, address: nil).get()
    }

    @Test("alarms that clients have raised, and those of other members, stay")
    func others() {
        let member = Member()
        let others = [
            SpaceTests.ownAlarm, AlarmMember(memberID: 2, alarm: .nospace),
            AlarmMember(memberID: 1, alarm: .corrupt),
        ]
        for alarm in others {
            member.request(
                .alarm(
                    AlarmRequest(
                        action: .activate, memberID: alarm.memberID, alarm: alarm.alarm)))
        }
        member.advance(seconds: 60)
        #expect(member.alarms == others)
        member.request(.alarm(AlarmRequest(action: .deactivate, memberID: 1, alarm: .corrupt)))
        member.request(.alarm(AlarmRequest(action: .deactivate, memberID: 1, alarm: .nospace)))
        member.request(.alarm(AlarmRequest(action: .deactivate, memberID: 2, alarm: .nospace)))
        // The member raises the next alarm itself again.
        member.fill()
        member.compact()
        member.advance(seconds: 10)
        #expect(member.alarms == [])
    }

    @Test("the file shrinks after a compaction, without further writes")
    func shrinks() {
        let member = Member(freeBytesMax: 1 << 16)
        member.fill()
        let before = member.sizeBytes
        member.compact()
        member.advance(seconds: 120)
        #expect(member.sizeBytes < before / 4)
        #expect(member.v3State.backend.check() == [])
        let commits = member.v3State.backend.statistics.commits
        member.advance(seconds: 120)
        #expect(member.v3State.backend.statistics.commits == commits)
    }

    @Test("the margin of a quota leaves room for large requests")
    func margins() {
        let quota = BackendQuota(setting: 100 << 20)
        #expect(quota.hasRoom(inUse: 89 << 20) && !quota.hasRoom(inUse: 91 << 20))
        let small = BackendQuota(setting: 8 << 20)
        #expect(small.hasRoom(inUse: 4 << 20) && !small.hasRoom(inUse: 6 << 20))
        #expect(small.needsCompaction(inUse: 5 << 20) && !small.needsCompaction(inUse: 3 << 20))
        let none = BackendQuota(setting: -1)
        #expect(none.hasRoom(inUse: .max) && !none.needsCompaction(inUse: .max))
    }
}

//  When a leader asks for the versions of its peers, and what it proposes.

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport
import Testing

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Version monitor", .oneAtATime)
struct VersionMonitorTests {
    private let fixture = ReplicaFixture(members: Member.voters(3))
    private let log = RecordedLog()

    private func start(leader: MemberID = 1, version: String?, holdsVersion: Bool = false)
        -> ProcedureBench<VersionMonitor>
    {
        fixture.follow(leader)
        fixture.replica.members.update { $0.version = version }
        let monitor = VersionMonitor(
            handler: fixture.handler, holdsVersion: holdsVersion, logger: log.logger)
        return ProcedureBench(monitor, on: fixture)
    }

    private var proposed: [String?] {
        let lines = ["v2", "v3"].flatMap {
            log.fields(of: "updating cluster version using \($0) API")
        }
        #expect(fixture.consensus.messages.count == lines.count)
        return lines.map { $0["to"] }
    }

    @Test(
        "the leader proposes the lowest version of all members, unless the version is held",
        arguments: [false, true])
    func lowest(holdsVersion: Bool) {
        let bench = start(version: "3.5.0", holdsVersion: holdsVersion)
        bench.respond(.version(.etcd37))
        bench.respond(.version(.etcd36))
        #expect(proposed == (holdsVersion ? [] : ["3.6.0"]))
    }

    @Test("a member that does not respond prevents a change until the next period")
    func unreachableMember() {
        let bench = start(version: "3.5.0")
        bench.respond(.version(.etcd37))
        bench.respond(.failed(.timeout))
        bench.advance(milliseconds: Limits.versionNegotiationMilliseconds - 1)
        #expect(proposed.isEmpty && bench.sent.count == 2)
        bench.advance(milliseconds: 1)
        #expect(bench.sent.count == 3)
    }

    @Test("the first version waits for five attempts")
    func first() {
        let bench = start(version: nil)
        for _ in 0..<5 {
            #expect(proposed.isEmpty)
            bench.respond(.version(.etcd37))
            bench.respond(.failed(.timeout))
            bench.advance(milliseconds: 500)
        }
        #expect(proposed == ["3.0.0"] && bench.sent.count == 10)
    }

    @Test("a new term starts a check, also right after one in progress")
    func newTerm() {
        let bench = start(leader: 2, version: "3.7.0")
        #expect(bench.sent.isEmpty)
        fixture.follow(1)
        bench.run(.termStarted)
        bench.run(.termStarted)
        #expect(bench.sent.count == 1)
        for _ in 0..<2 { bench.respond(.version(.etcd37)) }
        bench.advance(milliseconds: 0)
        #expect(bench.sent.count == 3)
    }

    @Test("a leader that is deposed during a check proposes nothing")
    func deposed() {
        let bench = start(version: "3.5.0")
        fixture.follow(2)
        for _ in 0..<2 { bench.respond(.version(.etcd37)) }
        #expect(proposed.isEmpty)
    }
}

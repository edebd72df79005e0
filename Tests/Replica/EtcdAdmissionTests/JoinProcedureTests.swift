//  How `--join` continues after errors. The simulator covers the complete join, up to the
//  promotion.

import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdDataDirectory

@Suite("Startup with --join", .oneAtATime)
struct JoinProcedureTests {
    private let clock = ManualClock()
    private var procedure = Self.makeProcedure()
    private var outcome: JoinProcedure.Outcome?

    private static func makeProcedure(
        replaces: String = "", record: Replacement? = nil, rejoin: Rejoin? = nil,
        isDryRun: Bool = false
    ) -> JoinProcedure {
        var newcomer = Newcomer(
            name: "d", peerURLs: ["http://d:2380"], endpoints: ["http://a:2379"],
            replaces: replaces,
            promotes: true, maxLearners: 1, electionMilliseconds: 1_000)
        newcomer.clusterID = rejoin?.clusterID
        newcomer.isDryRun = isDryRun
        let local = LocalMember(
            AdmissionSettings(
                directory: DataDirectory(root: "/data", walDirectory: ""), newcomer: newcomer),
            files: SimulatedDisk(), clock: ManualClock(), seed: 1, logger: .silent)
        local.disk.status.withLock { $0.record.replacement = record }
        local.disk.status.withLock { $0.record.rejoin = rejoin }
        return JoinProcedure(newcomer, local)
    }

    /// Returns the query that follows the event, if any. Like a driver, wakes only when it is due.
    private mutating func run(_ event: JoinProcedure.Event = .wake) -> [String] {
        let now = clock.monotonic()
        guard outcome == nil, procedure.wakeAt ?? now <= now else { return [] }
        switch procedure.run(event, now: now) {
        case .ask(let query): return ["\(query)"]
        case .finish(let result): outcome = result
        case .wait: break
        }
        return []
    }

    /// Lets the survey of an attempt fail.
    private mutating func fail(attempt: Int, with error: ServerError) -> [String] {
        let requests = run() + run(.done)
        #expect(requests == ["connect(attempt: \(attempt))", "survey"])
        let failure = JoinFailure(error.text, isUnavailable: error == .noLeader) { $0 == error }
        return run(.failed(failure))
    }

    private var error: String? {
        guard case .failure(let error)? = outcome else { return nil }
        return error.description
    }

    @Test("after a temporary error, the next endpoint is tried once a second, up to a limit")
    mutating func temporary() {
        for attempt in 0...26 {
            #expect(outcome == nil)
            let requests = fail(attempt: attempt, with: .noLeader) + run(.leaderless(nil)) + run()
            #expect(requests == ["readLeaderless(attempt: \(attempt))"])
            clock.advance(milliseconds: 1_000)
        }
        #expect(error?.hasPrefix("--join http://a:2379: etcdserver: no leader: ") == true)
        #expect(procedure.wakeAt == nil)
    }

    /// Responds to the first survey with a cluster of one running member, whose cluster ID is 7.
    private mutating func survey() -> [String] {
        let members = [Member(id: 1, peerURLs: ["http://a:2380"], name: "a")]
        let survey = JoinSurvey(
            time: clock.monotonic(), cluster: RunningCluster(members: members, clusterID: 7),
            leader: 1, reports: [1: PeerTraffic(member: 1, receivedBytes: [:])],
            links: [1: PeerLink(outbound: true, inbound: true)])
        _ = run() + run(.done)
        return run(.survey(survey))
    }

    @Test(
        "a member rejoins neither another cluster, nor one from which an operator has removed it",
        arguments: [(8, "leads to another cluster"), (7, "permanently removed")]
            as [(UInt64, String)])
    mutating func rejoin(clusterID: UInt64, reason: String) {
        procedure = Self.makeProcedure(
            rejoin: Rejoin(formerID: 4, clusterID: clusterID, peerURLs: [], isLearner: false))
        let requests = survey()
        #expect(requests.isEmpty && error?.contains(reason) == true)
    }

    @Test("the dry run of a repair adds no member")
    mutating func dryRun() {
        procedure = Self.makeProcedure(isDryRun: true)
        _ = survey()
        let requests = run(.done)
        #expect(requests.isEmpty && error?.contains("permanently removed") == true)
    }

    @Test("any other error ends the join at once")
    mutating func permanent() {
        let requests = fail(attempt: 0, with: .notEnoughStartedMembers)
        #expect(
            requests.isEmpty && error?.contains("has been added, but has never started") == true)
    }

    @Test(
        "a cluster without a leader admits only a voter that has never run",
        arguments: ["", "d"], [false, true])
    mutating func awaited(name: String, isLearner: Bool) throws {
        let member = Member(id: 4, peerURLs: ["http://d:2380"], isLearner: isLearner, name: name)
        _ = fail(attempt: 0, with: .noLeader)
        _ = run(.leaderless(RunningCluster(members: [member], clusterID: 1)))
        let admission = try outcome?.get()
        #expect(admission?.mayBeRunning == (name.isEmpty && !isLearner ? true : nil))
    }

    @Test("a replacement never takes the ID of the lost member", arguments: [0, 3, 4] as [UInt64])
    mutating func lostMember(recorded: UInt64) {
        let record = Replacement(setting: "c", lost: MemberID(recorded), voters: 3)
        procedure = Self.makeProcedure(replaces: "c", record: recorded == 0 ? nil : record)
        let member = Member(id: 4, peerURLs: ["http://d:2380"])
        _ = fail(attempt: 0, with: .noLeader)
        _ = run(.leaderless(RunningCluster(members: [member], clusterID: 1)))
        #expect((outcome != nil) == (recorded == 3))
    }

    @Test("a replacement that cannot identify the member at its address gives the next step")
    mutating func unknownVoter() {
        procedure = Self.makeProcedure(replaces: "d")
        let cluster = RunningCluster(
            members: [Member(id: 4, peerURLs: ["http://d:2380"])], clusterID: 1)
        for attempt in 0...26 {
            _ = fail(attempt: attempt, with: .noLeader)
            _ = run(.leaderless(cluster))
            clock.advance(milliseconds: 1_000)
        }
        #expect(error?.hasSuffix("has never run, omit --replace") == true)
    }
}

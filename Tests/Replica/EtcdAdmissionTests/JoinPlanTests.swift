//  The steps of a member that joins with `--join`, and the rule by which it has caught up.

import EtcdMembership
import EtcdReplica
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdDataDirectory

private func member(
    _ id: UInt64, _ name: String, at host: String? = nil, isLearner: Bool = false
) -> Member {
    Member(
        id: MemberID(id), peerURLs: ["http://\(host ?? name):2380"], isLearner: isLearner,
        name: name)
}

private let a = member(1, "a")
private let b = member(2, "b")
private let c = member(3, "c")

/// A cluster that `a` leads, as a newcomer observes it once a second.
private struct Scene {
    var members = [a, b, c]
    /// The members that send messages to the leader.
    var running: Set<MemberID> = [1, 2]
    /// Running members to which the newcomer cannot connect.
    var hidden: Set<MemberID> = []
    /// Running members that cannot connect to the newcomer.
    var blocked: Set<MemberID> = []
    var leader: MemberID = 1
    var hasLearners = true
    var needsAllVoters = false
    private(set) var seconds: UInt64 = 0
    private var received: [MemberID: Double] = [:]

    mutating func survey() -> JoinSurvey {
        seconds += 1
        var survey = JoinSurvey(
            time: Instant(nanoseconds: seconds * 1_000_000_000),
            cluster: RunningCluster(members: members, clusterID: 1), leader: leader,
            hasLearners: hasLearners)
        survey.needsAllVoters = needsAllVoters
        for id in running { received[id, default: 0] += 100 }
        for id in running.subtracting(hidden) {
            survey.reports[id] = PeerTraffic(member: id, receivedBytes: received)
            survey.links[id] = PeerLink(outbound: true, inbound: !blocked.contains(id))
        }
        return survey
    }

    /// Returns the first step that does not wait, or the last of 20.
    mutating func step(_ plan: inout JoinPlan) throws -> JoinPlan.Step {
        for _ in 1..<20 {
            let step = try plan.nextStep(survey())
            guard case .wait = step else { return step }
        }
        return try plan.nextStep(survey())
    }

    mutating func step(_ plan: inout PromotionPlan) -> PromotionPlan.Step {
        for _ in 1..<20 {
            let step = plan.nextStep(survey())
            guard case .wait = step else { return step }
        }
        return plan.nextStep(survey())
    }
}

private func plan(
    _ name: String, at host: String? = nil, replaces: String = "", record: Replacement? = nil
) -> JoinPlan {
    JoinPlan(
        name: name, peerURLs: ["http://\(host ?? name):2380"], replaces: replaces,
        replacement: record, maxLearners: 1, electionMilliseconds: 1_000)
}

/// The first step of a plan that does not wait, or its error.
private func outcome(_ plan: JoinPlan, _ change: (inout Scene) -> Void = { _ in }) -> String {
    var (plan, scene) = (plan, Scene())
    change(&scene)
    do {
        switch try scene.step(&plan) {
        case .add: return "add"
        case .addVoter: return "add voter"
        case .remove(let member): return "remove \(member.id)"
        case .start(let member): return "start \(member.id)"
        case .wait(let reason), .waitForVoters(let reason): return "wait: \(reason)"
        }
    } catch {
        return "error: \(error)"
    }
}

@Suite("Joining a running cluster", .oneAtATime)
struct JoinPlanTests {
    @Test("a new member is added, and the lost one stays until it has been replaced")
    func additions() {
        #expect(outcome(plan("d")) == "add")
        #expect(outcome(plan("d", replaces: "c")) == "add")
        #expect(outcome(plan("d", replaces: "3")) == "add")
        #expect(outcome(plan("c", at: "d", replaces: "c")) == "add")
    }

    @Test("no member is removed while the cluster would not add its successor")
    func anotherVoterIsDown() {
        func step(needsAllVoters: Bool, running: Set<MemberID>) -> String {
            outcome(plan("c", replaces: "c")) { scene in
                scene.members += [member(4, "d"), member(5, "e")]
                scene.running = running
                scene.needsAllVoters = needsAllVoters
            }
        }
        #expect(
            step(needsAllVoters: true, running: [1, 2, 4])
                .hasSuffix("Start e (5); see troubleshooting.md#a-member-cannot-join"))
        #expect(step(needsAllVoters: true, running: [1, 2, 4, 5]) == "remove 3")
        #expect(step(needsAllVoters: false, running: [1, 2, 4]) == "remove 3")
    }

    @Test("a lost member is removed first if it has the address, or the place of the learner")
    func inTheWay() {
        #expect(outcome(plan("c", replaces: "c")) == "remove 3")
        #expect(outcome(plan("d", replaces: "c")) { $0.members[2].isLearner = true } == "remove 3")
    }

    @Test("a lost member is removed first if the cluster adds no learner beside it")
    func rejectedAddition() throws {
        var (replacing, adding, scene) = (plan("d", replaces: "c"), plan("d"), Scene())
        let first = try scene.step(&replacing)
        #expect(first == .add && scene.seconds == 6)
        #expect(replacing.replacement == Replacement(setting: "c", lost: 3, voters: 3))
        let changes = [
            replacing.additionWasRejected(), replacing.additionWasRejected(),
            adding.additionWasRejected(),
        ]
        #expect(changes == [true, false, false])
        let second = try scene.step(&replacing)
        #expect(second == .remove(c))
    }

    @Test("a member that only the newcomer cannot reach is not lost", arguments: ["c", "d"])
    func hiddenMember(_ name: String) {
        let follower = outcome(plan(name, replaces: "c")) {
            $0.running = [1, 2, 3]
            $0.hidden = [3]
        }
        #expect(follower.hasPrefix("error: --replace: member c (3) is running"))
        let leader = outcome(plan(name, replaces: "c")) { $0.leader = 3 }
        #expect(leader.hasPrefix("error: --replace: member c (3) is running"))
    }

    @Test(
        "if the leader sends no report, the join fails with a link to the manual"
    )
    func missingReport() throws {
        var (replacing, scene) = (plan("d", replaces: "c"), Scene())
        let error = #expect(throws: BootstrapError.self) {
            for _ in 0..<3 {
                var survey = scene.survey()
                survey.reports = [:]
                _ = try replacing.nextStep(survey)
            }
        }
        #expect(scene.seconds == 3 && error?.description.contains("#a-member-cannot-join") == true)
    }

    @Test("a member counts as lost only after five seconds of reports from the leader")
    func evidence() {
        var (view, scene) = (ClusterView(electionMilliseconds: 1_000), Scene())
        func states(_ count: Int) -> [ClusterView.State] {
            (0..<count).map { _ in
                view.add(scene.survey())
                return view.state(of: 3)
            }
        }
        let silence = [ClusterView.State](repeating: .unknown, count: 5) + [.lost]
        #expect(states(6) == silence)
        scene.leader = 2
        #expect(states(6) == silence)
        scene.hidden = [2]
        #expect(states(1) == [.unknown])
        scene.running = [1, 2, 3]
        scene.hidden = [3]
        #expect(states(1) == [.running])
        scene.running = [1, 2]
        #expect(states(5) == Array(silence.dropFirst()))
    }

    @Test("the time after the leader's report does not count as time without a response")
    func slowSurvey() {
        var (view, scene) = (ClusterView(electionMilliseconds: 1_000), Scene())
        view.add(scene.survey())
        var slow = scene.survey()
        slow.time = slow.time.advanced(byMilliseconds: 10_000)
        view.add(slow)
        #expect(view.state(of: 3) == .unknown)
    }

    @Test("nothing changes without connections to all running voters", arguments: ["", "c"])
    func links(_ replaces: String) {
        let joining = plan(replaces.isEmpty ? "d" : "c", replaces: replaces)
        let outbound = outcome(joining) { $0.hidden = [2] }
        #expect(
            outbound.hasPrefix("error: cannot connect to the peer URLs of the cluster, http://b"))
        #expect(outbound.hasSuffix("run: etcdctl member update 2 --peer-urls=NEW_URLS"))
        let inbound = outcome(joining) { $0.blocked = [2] }
        #expect(inbound.hasPrefix("error: the peer URLs of this member cannot be reached by b (2)"))
    }

    @Test("if the cluster has a permanent learner, the lost voter is replaced by a voter")
    func otherLearner() throws {
        var (replacing, scene) = (plan("d", replaces: "c"), Scene())
        scene.members.append(member(4, "e", isLearner: true))
        #expect(try scene.step(&replacing) == .remove(c) && scene.seconds == 11)
        scene.members.remove(at: 2)
        #expect(try replacing.nextStep(scene.survey()) == .addVoter)
        var resumed = plan("d", replaces: "c", record: replacing.replacement)
        #expect(try scene.step(&resumed) == .addVoter)
    }

    @Test("if no voter is missing and the learner limit is reached, the learners are reported")
    func noRoom() {
        let learners = [member(4, "e", isLearner: true), member(5, "f", isLearner: true)]
        for joining in [plan("d"), plan("d", replaces: "d")] {
            let step = outcome(joining) { $0.members.append(learners[0]) }
            #expect(step.hasPrefix("wait: --max-learners is 1, and the learners are [e (4)]"))
        }
        let step = outcome(plan("d", replaces: "c")) { $0.members += learners }
        #expect(step.hasPrefix("error: the cluster has the learners e (4), f (5), but"))
    }

    @Test("an interrupted join continues under a new ID, unless the earlier learner runs")
    func interrupted() {
        let remnant = member(4, "c", at: "d", isLearner: true)
        let joining = plan("c", at: "d", replaces: "c")
        #expect(outcome(joining) { $0.members.append(remnant) } == "remove 4")
        let step = outcome(joining) {
            $0.members = [a, b, c, remnant]
            $0.running = [1, 2, 4]
        }
        #expect(step.hasPrefix("error: member c (4) is running"))
    }

    @Test("a join that restarts after the removal continues while the cluster lacks a voter")
    func afterRemoval() {
        #expect(outcome(plan("d", replaces: "c")) { $0.members = [a, b] } == "add")
        let fourth = Replacement(setting: "x", lost: 9, voters: 4)
        #expect(outcome(plan("d", replaces: "x", record: fourth)) == "add")
        let third = Replacement(setting: "x", lost: 9, voters: 3)
        #expect(outcome(plan("d", replaces: "x", record: third)).contains("has no member x"))
    }

    @Test("without learners, the lost member is removed first, and the added voter continues")
    func withoutLearners() {
        #expect(outcome(plan("d", replaces: "c")) { $0.hasLearners = false } == "remove 3")
        let record = Replacement(setting: "c", lost: 3, voters: 3)
        let step = outcome(plan("d", replaces: "c", record: record)) {
            $0.members = [a, b, member(4, "", at: "d")]
        }
        #expect(step == "start 4")
    }

    @Test("a voter that an operator has added starts with its ID")
    func added() {
        #expect(outcome(plan("d")) { $0.members.append(member(4, "", at: "d")) } == "start 4")
    }

    @Test(
        "an error names the next step",
        arguments: [
            ("c", "", "if it has lost its data, add --replace c"),
            ("c", "x", "if it has lost its data, add --replace c"),
            ("d", "x", "the cluster has no member x, only a (1), b (2), c (3)"),
            ("d", "twin", "to the ID of the lost one: twin (5), twin (6)"),
            ("twin", "", "already has a member twin (5). Set another --name"),
        ])
    func errors(_ name: String, _ replaces: String, _ text: String) {
        let twins = [member(5, "twin", at: "e"), member(6, "twin", at: "f")]
        let step = outcome(plan(name, replaces: replaces)) {
            if text.contains("twin") { $0.members += twins }
        }
        #expect(step.hasPrefix("error: ") && step.contains(text), "\(step)")
    }
}

@Suite("Learner that becomes a voter", .oneAtATime)
struct PromotionPlanTests {
    private func outcome(replaces: Bool = true, _ change: (inout Scene) -> Void = { _ in })
        -> PromotionPlan.Step
    {
        var plan = PromotionPlan(
            local: 4, replacement: replaces ? Replacement(setting: "c", lost: 3, voters: 3) : nil,
            electionMilliseconds: 1_000)
        var scene = Scene()
        change(&scene)
        scene.members.append(member(4, "d", isLearner: true))
        return scene.step(&plan)
    }

    @Test("the lost member is removed before the promotion")
    func order() {
        #expect(outcome() == .remove(c))
        #expect(outcome { $0.members = [a, b] } == .promote)
        #expect(outcome(replaces: false) == .promote)
    }

    @Test("a learner waits while its promotion would harm it or the cluster")
    func waits() {
        let steps = [
            (
                "running again",
                outcome {
                    $0.running = [1, 2, 3]
                    $0.hidden = [3]
                }
            ),
            ("cannot be reached by b", outcome { $0.blocked = [2] }),
            ("cannot be reached by a", outcome(replaces: false) { $0.blocked = [1] }),
            ("another member has replaced c", outcome { $0.members[2] = member(5, "c") }),
        ]
        for (text, step) in steps { #expect("\(step)".contains(text), "\(step)") }
    }
}

@Suite("Learner that catches up", .oneAtATime)
struct CatchUpTests {
    /// The number of the first successful check.
    private func first(_ indexes: [(applied: LogIndex, committed: LogIndex)]) -> Int? {
        var catchUp = CatchUp()
        return indexes.firstIndex {
            catchUp.check(applied: $0.applied, committed: $0.committed)
        }
    }

    @Test("a learner that keeps up with writes has caught up after three consecutive checks")
    func level() {
        #expect(first([(0, 10), (10, 20), (20, 30), (30, 40), (40, 50)]) == 3)
        #expect(first([(10, 10), (10, 10), (10, 10)]) == nil)
    }

    @Test("a learner cannot catch up if it does not gain for half a minute, apart from snapshots")
    func trend() {
        func trend(_ lags: [Int?]) -> JoinTrend {
            lags.reduce(into: JoinTrend()) { $0.note(lag: $1) }
        }
        let growing: [Int?] = (1...31).map { 20 * $0 }
        #expect(trend(growing).isLosing && trend(growing).gainPerSecond == -20)
        #expect(!trend(growing.dropLast()).isLosing)
        #expect(!trend(growing + [nil] + growing.dropLast()).isLosing)
        #expect(
            trend(growing.reversed()).gainPerSecond == 20 && !trend(growing.reversed()).isLosing)
        for (snapshots, isFull, word) in [(2, false, nil), (3, false, "3"), (1, true, "full")]
            as [(UInt64, Bool, Substring?)]
        {
            let words = trend([nil]).problem(snapshots: snapshots, isDiskFull: isFull)?.split(
                separator: " ")
            #expect(word.map { words?.contains($0) == true } ?? (words == nil))
        }
        // One burst of writes is no trend.
        #expect(!trend(growing.reversed().dropLast() + [9_000]).isLosing)
    }

    @Test("the checks begin again when the learner falls behind")
    func behind() {
        #expect(first([(0, 10), (10, 20), (20, 30), (29, 40), (40, 50), (50, 60), (60, 70)]) == 6)
        // Always ten checks behind.
        #expect(first((1...20).map { (LogIndex($0 * 10), LogIndex($0 * 10 + 100)) }) == nil)
    }
}

//  The decisions of a member without data. The simulator covers the possible orders of events.

import EtcdDataDirectory
import EtcdMembership
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission

@Suite("Bootstrapping or joining a cluster", .oneAtATime)
struct FormationPlanTests {
    private let expected = ClusterFormation.initialMembers(
        ["a", "b", "c"].map { ($0, "http://\($0):2380") }, token: "")

    private func url(_ index: Int) -> String { expected[index].peerURLs[0] }

    private func plan(_ index: Int, _ origin: FormationPlan.Origin? = nil) -> FormationPlan {
        FormationPlan(
            name: expected[index].name, peerURLs: [url(index)], expected: expected,
            origin: origin ?? .empty(MemberID(UInt64(index) + 1)))
    }

    private func running(_ clusterID: UInt64 = 7) -> PeerReport {
        var members = expected
        for index in members.indices { members[index].clientURLs = ["client\(index)"] }
        return PeerReport(ofEtcd: RunningCluster(members: members, clusterID: clusterID), at: "")
    }

    /// A peer without a report has refused the connection.
    private func survey(_ reports: [String: PeerReport]) -> Survey {
        var survey = Survey()
        for (url, var report) in reports.sorted(by: { $0.key < $1.key }) {
            report.url = url
            survey.reports.append(report)
        }
        for url in expected.flatMap(\.peerURLs) where reports[url] == nil {
            survey.failures[url] = "refused"
        }
        return survey
    }

    /// Returns the step of the first member after these surveys, as a text.
    private func step(_ surveys: [String: PeerReport]..., origin: FormationPlan.Origin? = nil)
        -> String
    {
        var first = plan(0, origin)
        return surveys.map { "\(first.nextStep(survey($0)))" }.last ?? ""
    }

    private var returning: FormationPlan.Origin {
        .returning(Rejoin(formerID: expected[0].id, clusterID: 7, peerURLs: [], isLearner: false))
    }

    @Test("a bootstrap needs the same offer from each initial member twice, and no other cluster")
    func bootstrapping() throws {
        let offers = try [plan(1), plan(2), plan(2, .empty(MemberID(9)))].map { plan in
            var report = PeerReport()
            report.offer = plan.offer
            return try #require(PeerReport(text: report.text, from: ""))
        }
        let empty = [url(1): offers[0], url(2): offers[1]]
        #expect(step(empty, empty).hasPrefix("form"))
        #expect(step(empty, [url(1): offers[0], url(2): offers[2]]).contains("checking once more"))
        #expect(step(empty, [url(1): offers[0]]).contains("refused"))
        #expect(step([url(1): offers[0], url(2): offers[0]]).contains("has another --name"))
        let called = [url(1): offers[0], url(2): offers[1], "http://d:2380": running()]
        #expect(step(called, called).contains("http://d:2380 is in a cluster"))
        #expect(step(empty, empty, origin: returning).contains("no member of its cluster"))
        #expect(plan(0, returning).offer == nil)
    }

    @Test("a wait names its cause if peers run with other data, or without any")
    func causes() {
        func cause(_ report: PeerReport?, origin: FormationPlan.Origin? = nil) -> MemberWait.Cause?
        {
            var first = plan(0, origin)
            let step = first.nextStep(survey(report.map { [url(1): $0] } ?? [:]))
            return if case .wait(.noMajority, _, let cause) = step { cause } else { nil }
        }
        #expect(cause(nil) == nil && cause(nil, origin: returning) == nil)
        #expect(cause(PeerReport()) == .partlyEmpty)
        #expect(cause(running(8), origin: returning) == .otherCluster)

        func cause(ofQuorumWith report: PeerReport) -> MemberWait.Cause? {
            Notice.noMajority([expected[1]], survey([url(1): report]), of: 7).cause
        }
        var empty = PeerReport()
        empty.state = .empty
        #expect(cause(ofQuorumWith: empty) == .partlyEmpty)
        #expect(cause(ofQuorumWith: running(8)) == .otherCluster)
        #expect(cause(ofQuorumWith: running(7)) == nil)
    }

    @Test("if the peers are in two clusters, only a member that knows its cluster ID joins")
    func twoClusters() {
        let states = [url(1): running(8), url(2): running()]
        #expect(step(states).contains("different clusters"))
        var first = plan(0, returning)
        let next = first.nextStep(survey(states))
        #expect(
            next
                == .join(
                    endpoints: ["client2", "client1"], replaces: expected[0].name, clusterID: 7))
    }

    @Test("a foreign cluster at a peer's address is not joined, and does not count as empty")
    func foreignCluster() {
        let other = Member(id: 5, peerURLs: ["http://x:2380"], name: "x", clientURLs: ["x"])
        let foreign = PeerReport(ofEtcd: RunningCluster(members: [other], clusterID: 8), at: "")
        #expect(step([url(1): foreign]).contains("none of these peer URLs"))
        #expect(step([url(1): foreign, url(2): running()]).hasPrefix("join"))
    }

    @Test("an initial member is replaced if any peer still knows its name", arguments: [1, 2])
    func nameless(peer: Int) {
        var states = [url(1): running(), url(2): running()]
        for url in states.keys { states[url]?.members[0].clientURLs = [] }
        states[url(peer)]?.members[0].name = ""
        #expect(step(states).contains("replaces: \"\(expected[0].name)\""))
    }

    @Test("a returning member starts as the voter that an operator has added in its place")
    func replacedByHand() {
        var report = running()
        report.members[0] = Member(id: 9, peerURLs: [url(0)])
        #expect(step([url(1): report], origin: returning).hasPrefix("start"))
    }

    @Test("the ID of a member that has run is not reused, even if an old file still offers it")
    func usedID() {
        #expect(step([url(1): running()], origin: .empty(expected[0].id)).hasPrefix("join"))
    }
}

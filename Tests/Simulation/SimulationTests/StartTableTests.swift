//  Runs every row of the two startup tables of troubleshooting.md in the simulator.

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import EtcdReplica
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import Simulator

/// One row of the table: a cluster has bootstrapped, something happens to it, and then its first
/// member starts.
private struct Row: Sendable, CustomTestStringConvertible {
    let name: String
    var state = AdmissionSettings.ClusterState.new
    var voters = 3
    /// What the first member logs in a row that needs no operator.
    var logs: String?
    let happens: @Sendable (OperatorSimulation) throws -> Void

    var testDescription: String { name }

    static let all: [Row] = [
        Row(name: "restart", logs: "") { run in
            run.cluster.members.forEach(run.stop)
            try run.make(.renames, on: [0])
            #expect(try run.wait { run.cluster.members[0].isRunning })
            try run.start(run.cluster.members)
        },
        Row(name: "form", state: .auto, logs: "bootstrapping a new cluster") { run in
            try run.make(.empties, on: [0, 1, 2], inTurn: false)
        },
        Row(name: "join", state: .auto, logs: "joining a running cluster") { run in
            let (first, second) = (run.cluster.members[0], run.cluster.members[1])
            run.stop(first)
            let address = ReplyAddress(port: SimulatedReplyPort(number: 802), token: 0)
            #expect(
                try run.wait {
                    _ = second.process?.handler.cluster.removeMember(first.id, address: address)
                    return second.process?.replica.members.isRemoved(first.id) == true
                })
            try run.make(.empties, on: [0])
        },
        Row(name: "join", state: .auto, logs: "removed the lost member") {
            try $0.make(.empties, on: [0])
        },
        Row(name: "catch-up", state: .existing, logs: "caught up with the cluster; voting") { run in
            try run.moveLeader(to: 0)
            try run.make(.empties, on: [0])
        },
        Row(name: "catch-up", logs: "caught up with the cluster; voting") { run in
            try run.tearTail(of: 0)
        },
        Row(name: "repair", logs: "rebuilding the database") {
            try $0.make(.corruptsDatabase, on: [0])
        },
        Row(name: "repair", logs: "replaced the corrupted database") { run in
            // The Raft log of a restored cluster begins after its backup.
            try run.make(.restoresOneBackup, on: [0, 1, 2], inTurn: false, token: "restored")
            try run.pass(4_000)
            try run.make(.corruptsDatabase, on: [0])
        },
        Row(name: "replace", logs: "moved the corrupted files aside") {
            try $0.make(.corruptsWAL, on: [0])
        },
        Row(name: "locked") { run in
            let member = run.cluster.members[0]
            run.stop(member)
            member.isDirectoryInUse = true
            try run.start([member])
        },
        Row(name: "no-login", state: .auto) { run in
            run.cluster.members[0].hasCredentials = false
            try run.make(.corruptsWAL, on: [0])
        },
        Row(name: "wrong-settings", state: .existing) { run in
            for mistake in [Mistake.keepsOutdatedList, .empties] { try run.make(mistake, on: [0]) }
        },
        Row(name: "emptied") { try $0.make(.empties, on: [0]) },
        Row(name: "missing-files") { run in
            for mistake in [Mistake.empties, .copiesDatabaseIn] { try run.make(mistake, on: [0]) }
        },
        Row(name: "copy") { try $0.make(.copiesDirectory, on: [0]) },
        Row(name: "moved") { run in
            let member = run.cluster.members[0]
            run.stop(member)
            member.settings.newcomer.name = "other"
            try run.make(.changesAddress, on: [0])
        },
        Row(name: "removed") { run in
            try run.make(.leavesForceSet, on: [1])
            try run.undoMistakes()
        },
        Row(name: "other-data") {
            try $0.make(.restoresOneBackup, on: [0], token: SimulatedCluster.token)
        },
        Row(name: "peers-differ", state: .auto) { run in
            for number in [1, 2] {
                try run.make(.restoresOneBackup, on: [number], token: "\(number)")
            }
            try run.make(.empties, on: [0])
        },
        Row(name: "behind") { run in
            try run.moveLeader(to: 1)
            try run.make(.putsOlderCopyBack, on: [0])
        },
        Row(name: "lost-quorum") { try $0.make(.corruptsWAL, on: [0, 1], inTurn: false) },
        Row(name: "damaged", voters: 1) { try $0.make(.corruptsWAL, on: [0]) },
        Row(name: "no-majority", state: .auto) {
            try $0.make(.empties, on: [0, 1], inTurn: false)
        },
    ]
}

@Suite("The startup table of the manual", .oneAtATime)
struct StartTableTests {
    @Test("the manual has these rows, and the situations in the order in which they are followed")
    func manual() throws {
        let root = (0..<4).reduce(#filePath) { path, _ in parentPath(of: path) }
        let text = try PosixFileSystem().contents(of: "\(root)/packaging/manual/troubleshooting.md")
        let lines: [String] = String(decoding: text, as: UTF8.self).split(separator: "\n")
            .map { String($0) }
        func rows(under heading: String) -> [String] {
            let rest = lines.drop(while: { $0 != heading }).dropFirst()
            let section = rest.prefix(while: { !$0.hasPrefix("#") })
            return section.filter { $0.hasPrefix("| `") }
                .map { String($0.split(separator: "`")[1]) }
        }
        let situations = rows(under: "### Resolve the situations in this order")
        let names = rows(under: "### Startups that need no operator") + situations
        // That situation needs a backup store, which only the runs of `LastChecks` have.
        let simulated = Situation.allCases.filter { $0 != .lostData }
        #expect(Set(names) == Set(Row.all.map(\.name) + [Situation.lostData.rawValue]))
        let sections = lines.filter { $0.hasPrefix("### `") }
            .compactMap { Situation(rawValue: String($0.split(separator: "`")[1])) }
        #expect(sections == Situation.allCases)
        #expect(situations == Situation.allCases.map(\.rawValue))
        #expect(Row.all.filter { $0.logs == nil }.map(\.name) == simulated.map(\.rawValue))
    }

    @Test("a member that is removed before it receives any entry detects and records its removal")
    func removalDuringJoin() throws {
        var plan = OperatorPlan()
        plan.clusterState = .auto
        plan.voters = 3
        let run = try OperatorSimulation(plan, seed: 1)
        let (first, second) = (run.cluster.members[0], run.cluster.members[1])
        try run.bootstrap()
        let former = first.id
        try run.make(.empties, on: [0])
        // Run single steps, to stop the member as soon as it has created its WAL.
        let end = run.cluster.time.now + 60 * OperatorSimulation.second
        while [former, .none].contains(first.id) {
            try #require(try run.cluster.step(until: end) { _ in })
        }
        run.stop(first)
        let address = ReplyAddress(port: SimulatedReplyPort(number: 802), token: 0)
        try #require(
            try run.wait {
                _ = second.process?.handler.cluster.removeMember(first.id, address: address)
                return second.process?.replica.members.isRemoved(first.id) == true
            })
        try run.start([first])
        #expect(try run.wait { first.situation == .removed }, "\(run.states)")
        #expect(RepairFiles(SimulatedMember.directory, in: first.disk).record.wasRemoved)
    }

    @Test(
        "a member behaves as its row says, and the advice of that row solves the problem",
        arguments: Row.all)
    fileprivate func row(_ row: Row) throws {
        var plan = OperatorPlan()
        plan.clusterState = row.state
        plan.voters = row.voters
        plan.hasUsers = row.name == "no-login"
        let run = try OperatorSimulation(plan, seed: 1)
        let first = run.cluster.members[0]
        try run.bootstrap()
        first.logged = []
        try row.happens(run)
        if let text = row.logs {
            try run.recover()
            #expect(run.followed.isEmpty)
            #expect(
                text.isEmpty ? first.logged.isEmpty : first.logged.contains { $0.hasPrefix(text) },
                "\(first.logged)")
        } else {
            try #require(try run.wait { first.situation?.rawValue == row.name }, "\(run.states)")
            try run.recover(atOnce: true)
            #expect(Set(run.followed.map(\.rawValue)) == [row.name])
        }
    }
}

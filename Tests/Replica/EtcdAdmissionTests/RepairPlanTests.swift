//  What a member does that has stopped with a finding, by the responses of its peers.

import EtcdMembership
import EtcdServer
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdDataDirectory

private let members = (1...3).map {
    Member(id: MemberID(UInt64($0)), peerURLs: ["http://m\($0):1"], name: "m\($0)")
}

/// Member 2 has revision 50 and entry 60 of term 2, and so has a peer by default.
private func holdings(
    history: UInt64 = 6, revision: Int64 = 50, term: Term = 2, index: LogIndex = 60
)
    -> Holdings
{
    var holdings = Holdings()
    (holdings.history.value, holdings.revision) = (history, revision)
    holdings.end = LogEnd(term: term, index: index)
    return holdings
}

private func peer(
    _ number: Int, _ state: MemberState = .member, _ holdings: Holdings = holdings(),
    canWrite: Bool = true
) -> PeerReport {
    var report = PeerReport()
    (report.state, report.holdings, report.canWrite) = (state, holdings, canWrite)
    if state == .member { (report.members, report.clusterID) = (members, 7) }
    return PeerReport(text: report.text, from: "http://m\(number):1") ?? PeerReport()
}

private func etcd(_ number: Int, revision: Int64 = 50) -> PeerReport {
    var peer = PeerReport(
        ofEtcd: RunningCluster(members: members, clusterID: 7), at: "http://m\(number):1")
    peer.holdings.revision = revision
    return peer
}

@Suite("The decisions of a repair", .oneAtATime)
struct RepairPlanTests {
    private let database = StorageDamage(.database, "a page")
    private let log = StorageDamage(.log, "a record")
    private let rolledBack = StorageDamage(.log, "", evidence: .peers(term: 3, index: 70))
    private let outvoted = StorageDamage(.database, "", evidence: .peers(term: 2, index: 60))

    private func plan(id: MemberID = 2, url: String = "http://m2:1") -> RepairPlan {
        let origin = RepairOrigin(
            localID: id, clusterID: 7, members: members, holdings: holdings(), applied: 60)
        return RepairPlan(origin: origin, name: "m2", peerURLs: [url])
    }

    /// The next step of member 2.
    private func step(
        _ damage: StorageDamage, _ peers: [PeerReport], plan: RepairPlan? = nil,
        joinProblem: String? = nil, seconds: Int = 0
    ) -> String {
        switch (plan ?? self.plan()).step(
            damage, peers: peers, joinProblem: joinProblem, seconds: seconds)
        {
        case .wait: "wait"
        case .keepFiles(_, let isAhead): isAhead ? "ahead" : "another history"
        case .stop: "stop"
        case .recover(let sound): "recover \(sound.map(\.id.rawValue))"
        case .acceptFiles: "accept"
        case .fetchDatabase(let sources): "fetch \(sources.map(\.id.rawValue))"
        case .rejoin(let rejoin): "replace \(rejoin.formerID)"
        }
    }

    @Test("a database needs one sound member, and a new id a majority")
    func needs() {
        #expect(step(database, []) == "wait")
        #expect(step(database, [peer(1), peer(3, .needsDatabase)]) == "fetch [1]")
        #expect(step(database, [peer(1, .needsDatabase), peer(3)]) == "wait")
        #expect(step(database, [peer(1, .needsDatabase), peer(3, .needsNewID)]) == "stop")
        #expect(step(log, [peer(1)]) == "wait")
        #expect(step(log, [peer(1), peer(3, .needsDatabase)]) == "wait")
        #expect(step(log, [peer(1), peer(3, .needsNewID)]) == "recover [1]")
        #expect(step(log, [peer(1), peer(3)]) == "replace 2")
    }

    @Test("the files stay in place unless the member can return")
    func canFinish() {
        #expect(step(log, [peer(1), peer(3, canWrite: false)]) == "wait")
        #expect(step(log, [peer(1), peer(3)], joinProblem: "no login") == "wait")
    }

    @Test("a database comes from etcd only if no voter with checksums runs")
    func source() {
        #expect(step(database, [etcd(1), peer(3)]) == "fetch [3]")
        #expect(step(database, [etcd(1)]) == "fetch [1]")
        #expect(!plan().isMajorityDamaged([etcd(1)]))
        #expect(plan().isMajorityDamaged([etcd(1), peer(3, .needsDatabase)]))
    }

    @Test("only the member at the own address is replaced")
    func identity() {
        let sound = [peer(1), peer(3)]
        #expect(step(database, sound, plan: plan(id: 9)) == "replace 2")
        #expect(step(log, sound, plan: plan(id: 3)) == "stop")
        #expect(step(log, sound, plan: plan(url: "http://copy:1")) == "stop")
        #expect(step(log, sound, plan: plan(id: 9, url: "http://removed:1")) == "stop")
    }

    @Test("no file is replaced by one of another history, even a longer one")
    func otherHistory() {
        let other = holdings(history: 10, revision: 900, term: 9, index: 900)
        for damage in [database, log] {
            #expect(
                step(damage, [peer(1, .member, other), peer(3, .member, other)])
                    == "another history")
        }
        #expect(step(database, [peer(1, .member, other), peer(3)]) == "fetch [3]")
    }

    @Test("intact files that are ahead of the others' stay, also after these have overtaken them")
    func ahead() {
        let fewerKeys = holdings(history: 0, revision: 1, term: 3, index: 70)
        let fewerEntries = holdings(history: 0, term: 3, index: 12)
        for damage in [log, outvoted, rolledBack] {
            #expect(step(damage, [etcd(1, revision: 1), etcd(3, revision: 1)]) == "ahead")
            #expect(step(damage, [etcd(1, revision: 0), etcd(3, revision: 1)]) == "wait")
            #expect(step(damage, [peer(1, .member, fewerKeys), etcd(3, revision: 1)]) == "ahead")
        }
        #expect(
            step(log, [peer(1, .member, fewerEntries), peer(3, .member, fewerEntries)]) == "ahead")
        let further = [etcd(1, revision: 90), etcd(3, revision: 49)]
        #expect(step(rolledBack, further) == "replace 2")
        var other = plan()
        other.hasOwnKeys = true
        #expect(step(rolledBack, further, plan: other) == "ahead")
        var overtaken = plan()
        overtaken.wasAhead = true
        #expect(step(rolledBack, further, plan: overtaken) == "ahead")
    }

    // etcd starts when all three are put back.
    @Test("a finding from peers ends when all of them are put back, and not when they are silent")
    func checkedAnew() {
        let newer = holdings(revision: 58, term: 3, index: 70)
        #expect(step(rolledBack, [peer(1, .needsNewID), peer(3, .member, newer)]) == "wait")
        #expect(step(rolledBack, [peer(1, .needsNewID)]) == "wait")
        #expect(step(rolledBack, [peer(1, .needsNewID), peer(3)]) == "accept")
        #expect(step(rolledBack, [peer(1, .needsNewID), peer(3, .needsNewID)]) == "accept")
        #expect(step(rolledBack, [peer(1, .needsNewID), etcd(3)]) == "accept")
        #expect(step(rolledBack, [peer(1, .needsNewID), etcd(3, revision: 58)]) == "wait")
        #expect(step(rolledBack, [etcd(1), etcd(3)], joinProblem: "no login") == "wait")
    }

    @Test("invalid bytes after the log are accepted unless the others can repair the member")
    func invalidEnd() {
        let damage = StorageDamage(.log, "", evidence: .invalidEnd)
        #expect(step(damage, [peer(1), peer(3)]) == "replace 2")
        #expect(step(damage, [peer(1), peer(3)], joinProblem: "no login", seconds: 15) == "accept")
        #expect(step(damage, [peer(1), peer(3, .unverified)], seconds: 3) == "accept")
        #expect(step(damage, [], seconds: 3) == "accept")
        // Its vote could elect the one that lacks an entry which it has lost.
        #expect(step(damage, []) == "wait")
        #expect(
            step(damage, [peer(1, canWrite: false), peer(3, canWrite: false)], seconds: 3) == "wait"
        )
    }

    @Test("short logs are continued by as many members as a majority lacks, the longest first")
    func shortLogs() {
        let damage = StorageDamage(.log, "", evidence: .shortLog)
        func short(_ number: Int, _ index: LogIndex) -> PeerReport {
            peer(number, .hasShortLog, holdings(index: index))
        }
        #expect(step(damage, [short(1, 59), short(3, 61)]) == "accept")
        #expect(step(damage, [short(1, 61), short(3, 61)]) == "wait")
        #expect(step(damage, [short(1, 59)]) == "wait")
        #expect(step(damage, [peer(1), short(3, 59)]) == "accept")
        #expect(step(damage, [peer(1), short(3, 60)]) == "wait")
        #expect(step(damage, [peer(1), peer(3)]) == "replace 2")
        #expect(step(damage, [peer(1), peer(3)], joinProblem: "an election") == "wait")
        #expect(step(damage, [peer(1), peer(3)], joinProblem: "no login", seconds: 15) == "accept")
    }
}

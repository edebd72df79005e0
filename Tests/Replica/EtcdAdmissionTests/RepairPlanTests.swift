//  What a member does after it has detected corruption, depending on the responses of its peers.

import EtcdMembership
import EtcdReplica
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdAdmission
@testable import EtcdDataDirectory

private let members = (1...3).map {
    Member(id: MemberID(UInt64($0)), peerURLs: ["http://m\($0):1"], name: "m\($0)")
}

/// Returns the summary of member 2: revision 50, and entry 60 of term 2. Peers have the same by
/// default.
private func dataSummary(
    lineage: UInt64 = 6, revision: Int64 = 50, term: Term = 2, index: LogIndex = 60
)
    -> DataSummary
{
    var dataSummary = DataSummary()
    dataSummary.lineage.value = lineage
    dataSummary.revision = revision
    dataSummary.end = LogEnd(term: term, index: index)
    dataSummary.lastTerm = term
    return dataSummary
}

private func peer(
    _ number: Int, _ state: MemberState = .member, _ dataSummary: DataSummary = dataSummary(),
    canWrite: Bool = true
) -> PeerReport {
    var report = PeerReport()
    report.state = state
    report.dataSummary = dataSummary
    report.canWrite = canWrite
    if state == .member {
        report.members = members
        report.clusterID = 7
    }
    return PeerReport(text: report.text, from: "http://m\(number):1") ?? PeerReport()
}

private func etcd(_ number: Int, revision: Int64 = 50) -> PeerReport {
    var peer = PeerReport(
        ofEtcd: RunningCluster(members: members, clusterID: 7), at: "http://m\(number):1")
    peer.dataSummary.revision = revision
    return peer
}

@Suite("The decisions of a repair", .oneAtATime)
struct RepairPlanTests {
    private let database = StorageCorruption(.database, "a page")
    private let log = StorageCorruption(.log, "a record")
    private let short = StorageCorruption(.log, "", evidence: .shortLog)

    private func plan(id: MemberID = 2, url: String = "http://m2:1") -> RepairPlan {
        let origin = RepairOrigin(
            localID: id, clusterID: 7, members: members, dataSummary: dataSummary(), applied: 60)
        return RepairPlan(origin: origin, name: "m2", peerURLs: [url])
    }

    /// The next step of member 2.
    private func step(
        _ corruption: StorageCorruption, _ peers: [PeerReport], plan: RepairPlan? = nil
    )
        -> String
    {
        switch (plan ?? self.plan()).step(corruption, peers: peers) {
        case .wait: "wait"
        case .keepFiles: "keep"
        case .stop: "stop"
        case .recover(let sound): "recover \(sound.map(\.id.rawValue))"
        case .catchUp: "catch up"
        case .continueWAL: "continue"
        case .fetchDatabase(let sources): "fetch \(sources.map(\.id.rawValue))"
        case .rejoin(let rejoin): "replace \(rejoin.formerID)"
        }
    }

    @Test("fetching a database needs one intact peer, and rejoining with a new ID needs a quorum")
    func needs() {
        #expect(step(database, []) == "wait")
        #expect(step(database, [peer(1), peer(3, .needsDatabase)]) == "fetch [1]")
        #expect(step(database, [peer(1, .needsDatabase), peer(3)]) == "wait")
        #expect(step(database, [peer(1, .needsDatabase), peer(3, .needsNewID)]) == "stop")
        #expect(step(log, [peer(1)]) == "wait")
        #expect(step(log, [peer(1), peer(3, .needsDatabase)]) == "wait")
        #expect(step(log, [peer(1), peer(3, .needsNewID)]) == "recover [1]")
        #expect(step(log, [peer(1, .empty), peer(3, .needsNewID)]) == "stop")
        #expect(step(log, [peer(1), peer(3)]) == "replace 2")
    }

    @Test("the files stay in place unless the member can rejoin")
    func canFinish() {
        #expect(step(log, [peer(1), peer(3, canWrite: false)]) == "wait")
        #expect(step(log, [peer(1), peer(3, .behind)]) == "wait")
    }

    @Test("a database comes from etcd only if no voter with checksums runs")
    func source() {
        #expect(step(database, [etcd(1), peer(3)]) == "fetch [3]")
        #expect(step(database, [etcd(1)]) == "fetch [1]")
        #expect(!plan().isMajorityCorrupted([etcd(1)]))
        #expect(plan().isMajorityCorrupted([etcd(1), peer(3, .needsDatabase)]))
    }

    @Test("a repair replaces only the member that has the local peer URL")
    func identity() {
        let sound = [peer(1), peer(3)]
        #expect(step(database, sound, plan: plan(id: 9)) == "replace 2")
        #expect(step(log, sound, plan: plan(id: 3)) == "stop")
        #expect(step(log, sound, plan: plan(url: "http://copy:1")) == "stop")
        #expect(step(log, sound, plan: plan(id: 9, url: "http://removed:1")) == "stop")
    }

    @Test(
        "a former voter rejoins as a voter, even if it replaces a learner",
        arguments: [false, true])
    func role(wasVoter: Bool) {
        var (plan, peers) = (plan(id: 9), [peer(1), peer(3)])
        plan.origin.wasVoter = wasVoter
        for index in peers.indices { peers[index].members[1].isLearner = true }
        let step = plan.step(log, peers: peers)
        let rejoin: Rejoin? = if case .rejoin(let rejoin) = step { rejoin } else { nil }
        #expect(rejoin?.isLearner == !wasVoter, "\(step)")
    }

    @Test("no file is replaced by one of another lineage, even if that has more entries")
    func otherLineage() {
        let other = dataSummary(lineage: 10, revision: 900, term: 9, index: 900)
        for corruption in [database, log] {
            #expect(
                step(corruption, [peer(1, .member, other), peer(3, .member, other)])
                    == "keep")
        }
        #expect(step(database, [peer(1, .member, other), peer(3)]) == "fetch [3]")
    }

    @Test("intact data that is ahead of the peers is kept, even after they have overtaken it")
    func ahead() {
        let fewerKeys = dataSummary(lineage: 0, revision: 1, term: 3, index: 70)
        let fewerEntries = dataSummary(lineage: 0, term: 3, index: 12)
        for corruption in [log, database, short] {
            #expect(step(corruption, [etcd(1, revision: 1), etcd(3, revision: 1)]) == "keep")
            #expect(step(corruption, [etcd(1, revision: 0), etcd(3, revision: 1)]) == "wait")
            #expect(
                step(corruption, [peer(1, .member, fewerKeys), etcd(3, revision: 1)]) == "keep")
        }
        #expect(
            step(log, [peer(1, .member, fewerEntries), peer(3, .member, fewerEntries)]) == "keep")
        let further = [etcd(1, revision: 90), etcd(3, revision: 49)]
        #expect(step(log, further) == "replace 2")
        var other = plan()
        other.hasOwnKeys = true
        #expect(step(log, further, plan: other) == "keep")
    }

    @Test("members continue from a short WAL only as needed for a quorum, the longest WAL first")
    func shortWALs() {
        let corruption = self.short
        func short(_ number: Int, _ index: LogIndex) -> PeerReport {
            peer(number, .hasShortLog, dataSummary(index: index))
        }
        #expect(step(corruption, [short(1, 59), short(3, 61)]) == "continue")
        #expect(step(corruption, [short(1, 61), short(3, 61)]) == "wait")
        #expect(step(corruption, [short(1, 59)]) == "wait")
        #expect(step(corruption, [peer(1), short(3, 59)]) == "continue")
        #expect(step(corruption, [peer(1), short(3, 60)]) == "wait")
        #expect(step(corruption, [peer(1), peer(3)]) == "catch up")
        // A cluster with another ID would never send an entry to this member.
        var others = [etcd(1), etcd(3)]
        for index in others.indices { others[index].clusterID = 8 }
        #expect(step(corruption, others) == "keep")
    }

    private func votes(
        _ reason: AdmissionRecord.Abstention, _ peers: [PeerReport], index: LogIndex = 60,
        seconds: Int = 0, voters: Int = 3, isContradicted: Bool = false
    ) -> Bool {
        Electorate(
            localID: 2, own: dataSummary(index: index), members: Array(members.prefix(voters)),
            peers: peers
        )
        .permitsVote(despite: reason, isContradicted: isContradicted, seconds: seconds)
    }

    @Test("a member that has lost entries votes only if that endangers no entry of any voter")
    func lostEntries() {
        let shorter = peer(3, .behind, dataSummary(index: 59))
        #expect(votes(.lostEntries, [peer(1), shorter]))
        #expect(votes(.lostEntries, [peer(1)], index: 0, voters: 2))
        #expect(!votes(.lostEntries, [peer(1), shorter], isContradicted: true))
        for peers in [
            [peer(1)], [peer(1), peer(3)], [peer(1), peer(3, .needsNewID)],
            [peer(1), peer(3, .behind, dataSummary(term: 3, index: 59))],
            [peer(1), peer(3, .empty)],
            [peer(1), peer(3, .behind, dataSummary(index: 0))],
            [peer(1), peer(3, .behind, dataSummary(index: 61))],
        ] {
            #expect(!votes(.lostEntries, peers, seconds: 1_000))
        }
    }

    @Test("a restored member that a former leader has found behind votes once all are restored")
    func allRestored() {
        func new(origin: UInt64) -> DataSummary {
            var summary = dataSummary(lineage: 0, term: 1, index: 3)
            summary.lineage.origin = origin
            return summary
        }
        func votes(_ own: DataSummary, third: DataSummary?) -> Bool {
            let peers = [peer(1, .behind, own)] + (third.map { [peer(3, .member, $0)] } ?? [])
            return Electorate(localID: 2, own: own, members: members, peers: peers)
                .permitsVote(despite: .lostEntries, isContradicted: false, seconds: 0)
        }
        let (restored, emptied) = (new(origin: 99), new(origin: 1))
        #expect(votes(restored, third: restored))
        #expect(!votes(restored, third: nil))
        #expect(!votes(restored, third: dataSummary()))
        #expect(!votes(emptied, third: emptied))
    }

    @Test("a torn tail alone only delays the vote")
    func tornTail() {
        #expect(!votes(.tornTail, [peer(1)]) && votes(.tornTail, [peer(1)], seconds: 3))
        for peers in [[], [peer(1), peer(3)]] {
            #expect(!votes(.tornTail, peers, seconds: 3) && votes(.tornTail, peers, seconds: 15))
        }
    }
}

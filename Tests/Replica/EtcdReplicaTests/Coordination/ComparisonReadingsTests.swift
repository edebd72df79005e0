//  The verdicts of comparisons in which members have other auth revisions, or no hash.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import TestSupport
import Testing

@testable import EtcdRequests
@testable import EtcdStateMachine

@Suite("Readings of a comparison", .oneAtATime)
struct ComparisonReadingsTests {
    private let own = HashKVResponse(
        header: ResponseHeader(revision: 5), hash: 7, compactRevision: -1)

    /// A voter that has the keys of member 1.
    private func member(_ id: MemberID, auth: UInt32) -> MemberReading {
        MemberReading(id: id, hash: own, isComparable: true, authRevision: auth)
    }

    /// Returns the readings of member 1, whose auth revision is 1.
    private func readings(_ peers: [MemberReading]) -> ComparisonReadings {
        ComparisonReadings(
            local: member(1, auth: 1), peers: peers, own: own, hashedIndex: 10, currentRevision: 5,
            isAmbiguous: false)
    }

    private func judge(_ peers: [MemberReading], after earlier: ComparisonVerdict? = nil)
        -> ComparisonVerdict
    {
        readings(peers).verdict(after: earlier?.differing ?? DifferingMembers())
    }

    @Test("another auth revision is reported until that member has been compared again")
    func authRevisions() {
        let found = judge([member(2, auth: 1), member(3, auth: 2)])
        #expect(found.differing.suspects == [.authRevision: [3]] && !found.agreesWithMajority)
        let absent = judge([member(2, auth: 1), MemberReading(id: 3)], after: found)
        #expect(absent.differing.suspects == [.authRevision: [3]] && !absent.agreesWithMajority)
        let repaired = judge([member(2, auth: 1), member(3, auth: 1)], after: absent)
        #expect(repaired.differing.isEmpty && repaired.agreesWithMajority)
    }

    @Test("a member that differs only from an outvoted one is not reported while a peer lags")
    func laggingPeer() {
        let found = judge([member(2, auth: 1), member(3, auth: 2)])
        let lagging = judge([MemberReading(id: 2), member(3, auth: 2)], after: found)
        #expect(lagging.differing.suspects == [.authRevision: [3]])
        let split = judge([member(2, auth: 3), member(3, auth: 2)], after: found)
        #expect(split.differing.suspects == [.authRevision: [1, 2, 3]])
    }

    @Test("without a majority, all members that have responded are reported")
    func undecided() {
        let auth = judge([member(2, auth: 2), MemberReading(id: 3)])
        #expect(auth.differing.suspects[.authRevision] == [1, 2])
        let ahead = MemberReading(id: 2, revisions: PeerRevisions(applied: 10, keys: 9, auth: nil))
        let keys = judge([ahead, MemberReading(id: 3)])
        #expect(keys.differing.suspects[.keys] == [1, 2] && !keys.confirmsCopy)
    }

    @Test("a copy is not confirmed while it only repeats the users of its source")
    func copyOfUsers() {
        func member(_ id: MemberID, users: UInt32, isOfCopy: Bool = false) -> MemberReading {
            var hash = own
            hash.parts[DataPart.users.field] = users
            hash.isOfCopy = isOfCopy
            return MemberReading(id: id, hash: hash, isComparable: true)
        }
        let verdict = ComparisonReadings(
            local: member(1, users: 1, isOfCopy: true),
            peers: [member(2, users: 1), member(3, users: 2)],
            own: own, hashedIndex: 10, currentRevision: 5, isAmbiguous: false
        ).verdict(after: DifferingMembers())
        #expect(!verdict.confirmsCopy && verdict.differing.outvoted.isEmpty)
    }

    @Test("a status counts if the metrics of etcd lack the revision")
    func oldMetrics() {
        let ahead = MemberReading(
            id: 3, status: PeerRevisions(applied: 10, keys: 9, auth: nil),
            revisions: PeerRevisions(applied: 10, keys: nil, auth: nil))
        #expect(judge([member(2, auth: 1), ahead]).differing.suspects[.keys] == [3])
    }

    @Test("the status of a peer that may not have applied a disputed entry does not verify it")
    func laggingStatus() {
        let doubt = DisputeReview.Doubt(
            entry: DisputedEntry(rule: .transactionPermission, index: 10, revision: 5),
            peer: Member(id: 2, peerURLs: []), release: .etcd35)
        func evidence(_ peer: MemberReading) -> DisputeReview.Evidence {
            readings([peer]).evidence(for: doubt, DifferingMembers())
        }
        let same = PeerRevisions(applied: 10, keys: 5, auth: nil)
        #expect(evidence(MemberReading(id: 2, status: same)) == .missing)
        #expect(evidence(MemberReading(id: 2, revisions: same)) == .conclusive)
    }
}

//  The verdicts of comparisons in which members have other auth revisions, or no hash.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import Raft
import TestSupport
import Testing

@testable import EtcdRequests

@Suite("Readings of a comparison", .oneAtATime)
struct ComparisonReadingsTests {
    private let own = HashKVResponse(
        header: ResponseHeader(revision: 5), hash: 7, compactRevision: -1)

    /// A voter that has the keys of member 1.
    private func member(_ id: MemberID, auth: UInt32) -> MemberReading {
        MemberReading(id: id, hash: own, isComparable: true, authRevision: auth)
    }

    /// Returns the verdict of member 1, whose auth revision is 1.
    private func judge(_ peers: [MemberReading], after earlier: ComparisonVerdict? = nil)
        -> ComparisonVerdict
    {
        let readings = ComparisonReadings(
            local: member(1, auth: 1), peers: peers, own: own, hashedIndex: 10, currentRevision: 5,
            isAmbiguous: false)
        return readings.verdict(after: earlier?.differing ?? DifferingMembers())
    }

    @Test("another auth revision is reported until that member has been compared again")
    func authRevisions() {
        let found = judge([member(2, auth: 1), member(3, auth: 2)])
        #expect(found.differing.all == [3] && !found.agreesWithMajority)
        let absent = judge([member(2, auth: 1), MemberReading(id: 3)], after: found)
        #expect(absent.differing.all == [3] && !absent.agreesWithMajority)
        let repaired = judge([member(2, auth: 1), member(3, auth: 1)], after: absent)
        #expect(repaired.differing.all.isEmpty && repaired.agreesWithMajority)
    }

    @Test("without a majority, all members that have responded are reported")
    func undecided() {
        let auth = judge([member(2, auth: 2), MemberReading(id: 3)])
        #expect(auth.differing.authRevision == [1, 2])
        let ahead = MemberReading(id: 2, revisions: PeerRevisions(applied: 10, keys: 9, auth: nil))
        let keys = judge([ahead, MemberReading(id: 3)])
        #expect(keys.differing.keys == [1, 2] && !keys.confirmsCopy)
    }
}

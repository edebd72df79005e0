//  The entries in flight to all followers together.

import RuntimeCore
import TestSupport
import Testing

@testable import Raft

@Suite("The shared window", .oneAtATime)
struct SharedWindowTests {
    /// Sends entries of 100 kB to the followers of member 1 until their windows are full, and
    /// returns their number.
    private func fill(_ tracker: inout ProgressTracker) -> Int {
        let data = Bytes([UInt8](repeating: 7, count: 100_000))
        var count = 0
        for place in tracker.members.indices.dropFirst() {
            tracker.members[place].becomeReplicate()
            while tracker.members[place].takesEntries {
                let entry = Entry(term: 1, index: tracker.members[place].next, data: data)
                tracker.members[place].sent([entry], previousTerm: 1, commit: 0)
                count += 1
            }
        }
        return count
    }

    @Test("followers that do not respond hold no more than 6 MB, however many members there are")
    func total() {
        var tracker = ProgressTracker(
            configuration: ConfState(voters: [1]), next: 1,
            window: Inflights(capacity: 512, bytesMax: 4_000_000), sharedWindow: (6_000_000, 1))
        for (size, entries) in [(2, 40), (3, 60), (7, 60), (5, 60), (2, 40)] {
            tracker.adopt(ConfState(voters: (1...size).map { MemberID(UInt64($0)) }), next: 1)
            #expect(fill(&tracker) == entries)
        }
    }
}

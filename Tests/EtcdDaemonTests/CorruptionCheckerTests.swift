//  Comparisons of hashes with peers that agree, differ, are slow or do not respond.

import EtcdMVCC
import EtcdMembership
import EtcdProto
import EtcdServer
import Logging
import NIOCore
import Raft
import RuntimeCore
import Synchronization
import TestSupport
import Testing

@testable import EtcdDaemon

/// Returns the test's responses, and records the requests.
private final class ScriptedHashes: PeerHashSource {
    private struct Notes {
        var requested: [MemberID] = []
        var timeouts: [TimeAmount] = []
        var alarms: [MemberID] = []
    }

    private let clock: ManualClock
    private let own: HashKVResponse?
    private let others: [MemberID: HashKVResponse]
    private let compactions: [CompactionHash]
    private let notes = Mutex(Notes())

    /// - Parameters:
    ///   - own: returned after ten seconds; `nil` for an error.
    ///   - others: the responses of peers; missing ones are errors.
    ///   - compactions: the newest first.
    init(
        _ clock: ManualClock, own: HashKVResponse?, others: [MemberID: HashKVResponse],
        compactions: [CompactionHash] = []
    ) {
        self.clock = clock
        self.own = own
        self.others = others
        self.compactions = compactions
    }

    var requested: [MemberID] { notes.withLock { $0.requested } }
    var timeouts: [TimeAmount] { notes.withLock { $0.timeouts } }
    var alarms: [MemberID] { notes.withLock { $0.alarms } }

    func ownHash() async -> Result<HashKVResponse, ServerError>? {
        clock.advance(milliseconds: 10_000)
        guard let own else { return .failure(.stopped) }
        return .success(own)
    }

    func compactionHashes() -> [CompactionHash] { compactions }

    func hash(of member: Member, at revision: Int64, timeout: TimeAmount) async
        -> Result<HashKVResponse, any Error>?
    {
        notes.withLock {
            $0.requested.append(member.id)
            $0.timeouts.append(timeout)
        }
        guard let response = others[member.id] else { return .failure(ServerError.timeout) }
        return .success(response)
    }

    func barrier() async -> Bool { true }
    func raiseAlarm(for member: MemberID) async { notes.withLock { $0.alarms.append(member) } }
}

@Suite("Corruption checker")
struct CorruptionCheckerTests {
    private let clock = ManualClock()
    private let lines = KeptLines()
    private let cluster = (1...3 as ClosedRange<UInt64>).map { number in
        Member(id: MemberID(number), peerURLs: ["http://\(number):1"])
    }

    private func monitor(_ responses: ScriptedHashes, known: [Member] = []) -> CorruptionChecker {
        let handler = EtcdLogHandler(
            name: "", sink: LogSink([lines], level: .debug), isJSON: true, clock: clock)
        return CorruptionChecker(
            queries: responses,
            members: MemberDirectory(
                localID: 1, clusterID: 7, cluster: Cluster(members: known)),
            status: ReplicaStatus(), clock: clock, logger: Logger(label: "") { _ in handler })
    }

    private static func hash(_ hash: UInt32, compacted: Int64 = 1, at revision: Int64 = 5)
        -> HashKVResponse
    {
        HashKVResponse(
            header: ResponseHeader(revision: revision), hash: hash, compactRevision: compacted)
    }

    private static let starts: [([MemberID: HashKVResponse], Bool, String)] = [
        ([2: hash(7), 3: hash(7)], false, "initial corruption checking passed"),
        ([3: hash(7)], false, "initial corruption checking passed"),
        ([2: hash(7), 3: hash(8)], false, "other members differ from the majority"),
        ([2: hash(8), 3: hash(8)], true, "a majority has another hash"),
        ([2: hash(8)], true, "no majority shows which is right"),
        ([2: hash(8, compacted: 2)], false, "initial corruption check incomplete"),
        ([:], false, "initial corruption check incomplete"),
    ]

    @Test("the start compares its hash with that of each known member", arguments: starts)
    func start(others: [MemberID: HashKVResponse], isRejected: Bool, text: String) async {
        let responses = ScriptedHashes(clock, own: Self.hash(7), others: others)
        do {
            try await monitor(responses).checkAtStart(among: cluster)
            #expect(!isRejected)
            #expect(lines.take().count { $0.contains(text) } == 1)
        } catch {
            #expect(isRejected && "\(error)".contains(text))
        }
        #expect(responses.requested == [2, 3])
        // The timeout of a peer grows with the time of the local hash.
        #expect(responses.timeouts.allSatisfy { $0 == .seconds(25) })
    }

    @Test("a single member passes the check, and without members it is incomplete")
    func alone() async throws {
        let responses = ScriptedHashes(clock, own: Self.hash(7), others: [:])
        try await monitor(responses).checkAtStart(among: [cluster[0]])
        #expect(lines.take().last?.contains("initial corruption checking passed") == true)
        try await monitor(responses).checkAtStart(among: [])
        #expect(lines.take().last?.contains("initial corruption check incomplete") == true)
    }

    @Test("without a local hash the start fails, and periodic checks log the reason")
    func noOwnHash() async {
        let responses = ScriptedHashes(clock, own: nil, others: [2: Self.hash(7)])
        await #expect(throws: BootstrapError.self) {
            try await monitor(responses).checkAtStart(among: cluster)
        }
        await monitor(responses, known: cluster).check()
        #expect(lines.take().count { $0.contains("failed to get own hash kv") } == 2)
        #expect(responses.requested.isEmpty)
    }

    private static let rounds: [([MemberID: HashKVResponse], [MemberID])] = [
        ([2: hash(7), 3: hash(7)], []),
        ([2: hash(7), 3: hash(8)], [3]),
        ([2: hash(8), 3: hash(8)], [1]),
        ([2: hash(7), 3: hash(7, at: 6)], [3]),
        // The leader has lost revisions that both followers have.
        ([2: hash(7, at: 6), 3: hash(9, compacted: 2)], [1]),
        ([2: hash(8)], [.none]),
        ([2: hash(8), 3: hash(9)], [.none]),
    ]

    @Test("a leader raises the alarm for members that differ from the majority", arguments: rounds)
    func periodic(others: [MemberID: HashKVResponse], alarms: [MemberID]) async {
        let responses = ScriptedHashes(clock, own: Self.hash(7), others: others)
        await monitor(responses, known: cluster).check()
        #expect(responses.alarms == alarms)
    }

    @Test("learners that are copies of a damaged leader do not outvote the followers")
    func learners() async {
        var learners = [4, 5].map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) }
        for place in learners.indices { learners[place].isLearner = true }
        let responses = ScriptedHashes(
            clock, own: Self.hash(7),
            others: [2: Self.hash(8), 3: Self.hash(8), 4: Self.hash(7), 5: Self.hash(7)])
        await monitor(responses, known: cluster + learners).check()
        #expect(responses.alarms == [1, 4, 5])
    }

    private static let comparisons: [([MemberID: HashKVResponse], Int64, [MemberID], String)] = [
        ([2: hash(7), 3: hash(7)], 30, [], "successfully checked hash on whole cluster"),
        ([2: hash(7), 3: hash(8)], 10, [3], "Detected compaction hash mismatch"),
        ([2: hash(8), 3: hash(8)], 10, [1], "Detected compaction hash mismatch"),
        // Without a majority, the alarm names no member.
        ([2: hash(8)], 10, [.none], "Detected compaction hash mismatch"),
        // A peer with another compaction, or without a response, does not count.
        ([2: hash(7), 3: hash(8, compacted: 2)], 10, [], "was not able to check all peers"),
        ([2: hash(7)], 10, [], "was not able to check all peers"),
    ]

    @Test("compactions are compared back to the last equal one", arguments: comparisons)
    func compactions(
        others: [MemberID: HashKVResponse], checked: Int64, alarms: [MemberID], text: String
    ) async {
        let responses = ScriptedHashes(
            clock, own: nil, others: others,
            compactions: [30, 20, 10].map {
                CompactionHash(hash: 7, revision: $0, compactRevision: 1)
            })
        let result = await monitor(responses, known: cluster).compareCompactions(after: 10)
        #expect(result == checked)
        #expect(responses.alarms == alarms)
        #expect(lines.take().contains { $0.contains(text) })
        let isSilent = checked == 10 && alarms.isEmpty
        #expect(responses.requested == (isSilent ? [2, 3, 2, 3] : [2, 3]))
    }

    @Test("a cancelled check does not wait for a request that cannot be cancelled")
    func cancellation() async {
        let (releases, release) = AsyncStream.makeStream(of: Void.self)
        let isRequested = AsyncStream.makeStream(of: Void.self)
        let deaf = Task.detached { for await _ in releases {} }
        let requesting = Task {
            await unlessCancelled { () async -> Int? in
                isRequested.continuation.yield()
                await deaf.value
                return 1
            }
        }
        for await _ in isRequested.stream { break }
        requesting.cancel()
        #expect(await requesting.value == nil)
        release.finish()
        await deaf.value
        #expect(await unlessCancelled { () async -> Int? in 2 } == 2)
    }
}

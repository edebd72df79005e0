//  The expected v3 state: the model after every entry, the expected response to each request, and
//  the minimum duration of each lease.

import EtcdAuth
import EtcdMVCC
import EtcdProto
import EtcdStateMachine
import Raft
import RuntimeCore

/// Receives every committed entry, in order, when the first member applies it.
struct KVOracle {
    struct Outcome {
        let index: LogIndex
        let answer: KVAnswer
    }

    private struct Mark {
        let revision: Int64
        let compactRevision: Int64
        let auth: AuthModel
    }

    private struct Life {
        let lease: Int64
        let seconds: Int64
        let granted: LogIndex
        var ended: LogIndex?
    }

    private struct HashPlace: Hashable {
        let revision: Int64
        let compactRevision: Int64
    }

    private(set) var model: KVModel
    /// Users and roles after the latest entry.
    private(set) var auth = AuthModel()
    private(set) var index: LogIndex = 0
    /// One mark for each Raft index. The first one stands for the empty store.
    private var marks: [Mark]
    private var lives: [Life] = []
    private var living: [Int64: Int] = [:]
    private(set) var outcomes: [UInt64: Outcome] = [:]
    /// Revocations by clients; the others are expirations.
    var revocations: Set<UInt64> = []
    /// The earliest time at which the lease can expire, in nanoseconds of virtual time.
    private(set) var earliestEnds: [Int64: UInt64] = [:]
    private var hashes: [HashPlace: (response: HashKVResponse, member: Int)] = [:]
    private(set) var leasesExpired = 0
    /// The members whose alarm NOSPACE is active.
    private var withoutSpace: Set<UInt64> = []
    /// The number of entries that could store remaining TTLs: checkpoints, and etcd-swift's own
    /// records.
    private(set) var leaseRecords = 0
    /// The duration of a second on the fastest clock, in nanoseconds of virtual time.
    private let second: UInt64

    init(plan: SimulationPlan) {
        second = 1_000_000_000_000 / UInt64(1_000 + plan.clockDriftPerMille)
        model = KVModel(minimumLeaseSeconds: plan.kv.minimumLeaseSeconds)
        marks = [Mark(revision: 1, compactRevision: -1, auth: AuthModel())]
    }

    // MARK: the Raft log

    mutating func take(_ entry: Entry, now: UInt64) throws {
        if entry.index <= index { return }
        guard entry.index == index.next else {
            throw Violation(description: "index \(entry.index) was applied before \(index.next)")
        }
        index = entry.index
        if entry.kind == .normal,
            case .internalRequest(let request)? = try? EntryPayload.decode(entry.data)
        {
            try take(request, now: now)
        }
        marks.append(
            Mark(
                revision: model.revision, compactRevision: model.compactRevision, auth: auth))
    }

    private mutating func take(_ request: InternalRaftRequest, now: UInt64) throws {
        switch request.kind {
        case .leaseRevoke(let revoke): try checkEnd(revoke.id, request.id, now)
        case .range where request.kind == LineageChange.comparison.request: break
        case .leaseCheckpoint, .range: leaseRecords += 1
        case .alarm(let alarm) where alarm.alarm == .nospace:
            if alarm.action == .activate { withoutSpace.insert(alarm.memberID) }
            if alarm.action == .deactivate { withoutSpace.remove(alarm.memberID) }
        case .put where !withoutSpace.isEmpty: return
        default: break
        }
        guard let answer = answer(to: request) else { return }
        if outcomes[request.id] != nil {
            throw Violation(
                description: "request \(request.id) is twice in the Raft log: \(answer)")
        }
        outcomes[request.id] = Outcome(index: index, answer: answer)
        switch (request.kind, answer) {
        case (.leaseGrant(let grant), .leaseGrant(_, let seconds, _)):
            living[grant.id] = lives.count
            lives.append(Life(lease: grant.id, seconds: seconds, granted: index, ended: nil))
            earliestEnds[grant.id] = now + UInt64(seconds) * second
        case (.leaseRevoke(let revoke), .leaseRevoke):
            lives[living.removeValue(forKey: revoke.id)!].ended = index
            earliestEnds[revoke.id] = nil
        default: break
        }
    }

    /// Forgets the requests of a member's earlier processes. As in etcd, their IDs begin with the
    /// time of the startup, and may be used again after the clock has been set back.
    mutating func forgetRequests(of member: MemberID) {
        let isOfOther = { (id: UInt64) in id >> 48 != member.rawValue & 0xFFFF }
        outcomes = outcomes.filter { isOfOther($0.key) }
    }

    /// No client may receive what its current permissions forbid.
    private mutating func answer(to request: InternalRaftRequest) -> KVAnswer? {
        let sender = AuthInfo(
            username: request.header?.username ?? "",
            revision: request.header?.authRevision ?? 0)
        let needs = AuthModel.neededPermissions(of: request.kind, keys: keys(ofLease:))
        if let rejection = auth.rejection(of: needs, by: sender) { return .rejected(rejection) }
        return auth.apply(request.kind, by: sender) ?? model.apply(request.kind)
    }

    /// The keys of a lease after the latest entry.
    func keys(ofLease lease: Int64) -> [Bytes] {
        model.values(in: .everything, at: model.revision).filter { $0.lease == lease }.map(\.key)
    }

    // MARK: leases

    /// A lease may expire only after its TTL since the grant or the last keep-alive.
    private mutating func checkEnd(_ lease: Int64, _ request: UInt64, _ now: UInt64) throws {
        guard !revocations.contains(request), let earliest = earliestEnds[lease] else { return }
        leasesExpired += 1
        if now < earliest {
            throw Violation(
                description: "lease \(lease) ended \((earliest - now) / 1_000_000) ms early")
        }
    }

    /// Whether the lease has ended, or its revocation is so late that a keep-alive need not wait.
    func isOver(_ lease: Int64, now: UInt64) -> Bool {
        earliestEnds[lease].map { $0 + second / 2 <= now } ?? true
    }

    /// Records that a keep-alive, sent at `now`, has returned a TTL of `seconds`.
    mutating func renewed(_ lease: Int64, seconds: Int64, now: UInt64) {
        guard let known = earliestEnds[lease] else { return }
        earliestEnds[lease] = max(known, now + UInt64(seconds) * second)
    }

    /// The leases after the entry at `index`, sorted.
    func leases(at index: LogIndex) -> [Int64] {
        lives.filter { $0.granted <= index && ($0.ended.map { $0 > index } ?? true) }
            .map(\.lease).sorted()
    }

    // MARK: hashes

    func revision(at index: LogIndex) -> Int64 { marks[Int(index.rawValue)].revision }
    func auth(at index: LogIndex) -> AuthModel { marks[Int(index.rawValue)].auth }
    func compactRevision(at index: LogIndex) -> Int64 {
        marks[Int(index.rawValue)].compactRevision
    }

    /// Checks that the hash of a revision is equal on all members and at all times. As in etcd, a
    /// revision that deletes the last key has a second hash after its compaction. Each of the two
    /// must name the other as equivalent.
    mutating func compare(_ response: HashKVResponse, revision: Int64, member: Int) throws {
        let place = HashPlace(revision: revision, compactRevision: response.compactRevision)
        guard let (known, first) = hashes[place] else {
            hashes[place] = (response, member)
            return
        }
        let areEquivalent =
            known.equivalentHash == response.hash && response.equivalentHash == known.hash
        if known.hash != response.hash, !areEquivalent {
            throw Violation(
                description: "m\(member) hashes revision \(revision) compacted at "
                    + "\(response.compactRevision) to \(response.hash), m\(first) to \(known.hash)")
        }
    }
}

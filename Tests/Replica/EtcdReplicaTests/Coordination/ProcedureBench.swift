//  A procedure under its coordinator, on a replica without running roles.

import EtcdMembership
import EtcdProto
import Raft
import RuntimeCore
import Simulator
import TestSupport

@testable import EtcdReplica
@testable import EtcdRequests
@testable import EtcdStateMachine

/// Tests provide the time, the replies of the replica and the responses of peers.
final class ProcedureBench<Body: CoordinatedProcedure> {
    private(set) var outcome: Body.Outcome?
    /// All queries to peers so far.
    private(set) var sent: [(query: PeerQuery, number: Int)] = []
    private var coordinator: Coordinator<Body>
    private let fixture: ReplicaFixture
    private var now = ManualClock.start.monotonic
    private var token: UInt64 = 0

    /// Starts the procedure.
    init(_ procedure: Body, on fixture: ReplicaFixture) {
        coordinator = Coordinator(procedure, handler: fixture.handler)
        self.fixture = fixture
        run(.start(nil))
    }

    func run(_ input: Coordinator<Body>.Input) {
        let output = coordinator.run(input, now: now) {
            token += 1
            return fixture.address(token)
        }
        switch output {
        case .send(let query, let number)?: sent.append((query, number))
        case .finished(let result)?: outcome = result
        case nil: break
        }
    }

    /// Replies to the latest query to the replica.
    func reply(_ reply: Reply) { run(.reply(reply, token: token)) }

    /// Responds to the latest query to a peer.
    func respond(_ response: PeerResponse) {
        run(.response(response, number: sent.last?.number ?? -1))
    }

    func advance(milliseconds: UInt64) {
        let end = now.advanced(byMilliseconds: milliseconds)
        while let due = coordinator.wakeAt, due <= end {
            now = max(now, due)
            run(.wake)
        }
        now = end
    }
}

extension Member {
    /// Returns the voters with the IDs from 1 to `count`.
    static func voters(_ count: UInt64) -> [Member] {
        (1...count).map { Member(id: MemberID($0), peerURLs: ["http://\($0):1"]) }
    }
}

extension ReplicaFixture {
    func follow(_ leader: MemberID) {
        replica.status.publish(leader: leader, raftState: leader == 1 ? .leader : .follower)
    }

    /// Removes the inputs of the consensus role, and returns the requests that they propose.
    func takeProposals() -> [InternalRaftRequest.Kind] {
        consensus.takeAll().compactMap { input in
            guard case .propose(let proposal) = input, case .normal(let data) = proposal.payload,
                case .internalRequest(let request)? = try? EntryPayload.decode(data)
            else { return nil }
            return request.kind
        }
    }
}

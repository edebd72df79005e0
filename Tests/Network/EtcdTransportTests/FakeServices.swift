//  A replica for the peer port. The number in a request determines the response.

import EtcdHTTPServer
import EtcdMembership
import EtcdProto
import EtcdTransport
import NIOCore
import Raft
import RuntimeCore

/// Lease, member or revision 1 succeeds. Numbers from 100 on return the errors, in order.
final class FakeServices: PeerServices {
    static let errors: [PeerServiceError] = [
        .leaseNotFound, .notCaughtUp, .notPrimary, .memberNotFound, .memberNotLearner,
        .learnerNotReady, .timeout, .revisionCompacted, .revisionInFuture, .failed("oops"),
    ]

    private let tokens = Locked<[String?]>([])
    private let downgrade: Result<Bool, PeerServiceError>
    /// Called for every keep-alive; can delay the response.
    private let onRenew: @Sendable (@escaping @Sendable () -> Void) -> Void

    init(
        downgrade: Result<Bool, PeerServiceError> = .success(true),
        onRenew: @escaping @Sendable (@escaping @Sendable () -> Void) -> Void = { $0() }
    ) {
        self.downgrade = downgrade
        self.onRenew = onRenew
    }

    /// The tokens of the requested promotions.
    var promotionTokens: [String?] { tokens.withLock { $0 } }

    private static func failure(_ number: UInt64) -> PeerServiceError? {
        number >= 100 ? errors[Int(number - 100)] : nil
    }

    func renewLease(_ id: Int64, done: @escaping Done<Int64>) {
        onRenew {
            done(Self.failure(UInt64(bitPattern: id)).map { .failure($0) } ?? .success(id + 59))
        }
    }

    func leaseTimeToLive(
        _ id: Int64, withKeys: Bool, done: @escaping Done<LeaseTimeToLiveResponse>
    ) {
        let view = LeaseTimeToLiveResponse(
            id: id, ttl: 599, grantedTTL: 600, keys: withKeys ? [Bytes("k")] : [])
        done(Self.failure(UInt64(bitPattern: id)).map { .failure($0) } ?? .success(view))
    }

    /// Only term 1 has ended.
    func leaseTimes(_ request: LeaseTimesRequest) -> LeaseTimes? {
        guard request.term == 1 else { return nil }
        return LeaseTimes(appliedIndex: 9, leases: [.init(lease: -4, milliseconds: -300)])
    }

    func promote(_ id: MemberID, token: String?, isPermitted: Bool, done: @escaping Done<[Member]>)
    {
        tokens.withLock { $0.append(isPermitted ? "permitted" : token) }
        let members = [
            Member(id: 3, peerURLs: ["http://c:1"], isLearner: true),
            Member(id: 4, peerURLs: ["http://d:1"], name: "d"),
        ]
        done(Self.failure(id.rawValue).map { .failure($0) } ?? .success(members))
    }

    func hashKV(_ request: HashKVRequest, done: @escaping Done<HashKVResponse>) {
        let revision = request.revision
        let hash = HashKVResponse(
            header: ResponseHeader(clusterID: 1, memberID: 2, revision: 3), hash: 1_104_811_212,
            compactRevision: -1, hashRevision: revision)
        done(Self.failure(UInt64(bitPattern: revision)).map { .failure($0) } ?? .success(hash))
    }

    func status() -> StatusResponse { StatusResponse(version: "3.7.1", raftAppliedIndex: 7) }

    func downgradeEnabled(done: @escaping Done<Bool>) { done(downgrade) }
}

/// A peer port that handles no request until the gate is released.
struct StalledPort: HTTPHandler {
    let next: PeerHTTPHandler
    let gate: HeldResponses

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        next.plan(for: head, responder: responder)
    }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        let bound = NIOLoopBound(responder, eventLoop: responder.eventLoop)
        gate.hold {
            bound.eventLoop.execute { next.handle(head, body: body, responder: bound.value) }
        }
    }
}

/// The peer port of a leader that runs etcd, which has no path for batches of keep-alives.
struct WithoutBatches: HTTPHandler {
    let next: PeerHTTPHandler

    func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        next.plan(for: head, responder: responder)
    }

    func handle(_ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder) {
        var head = head
        if head.target == "/leases/renewals" { head.target = "/unknown" }
        next.handle(head, body: body, responder: responder)
    }
}

/// Delays responses until they are released.
final class HeldResponses: Sendable {
    private let held = Locked<[@Sendable () -> Void]?>([])

    var count: Int { held.withLock { $0?.count ?? 0 } }

    func hold(_ response: @escaping @Sendable () -> Void) {
        let isHeld = held.withLock { $0?.append(response) != nil }
        if !isHeld { response() }
    }

    func release() {
        let responses = held.withLock { held in
            defer { held = nil }
            return held ?? []
        }
        for response in responses { response() }
    }
}

//  The Election service: elections as in etcd's client library, run by the server
//  (Protocol/grpc-v3.md 14).

import EtcdNet
import EtcdProto
package import EtcdRequests
import EtcdStateMachine
import RuntimeCore

package enum ElectionService {
    private static let service = "v3electionpb.Election"
    private static let missingLeader = "\"leader\" field must be provided"
    private static let notLeader = "election: not leader"
    private static let noLeader = "election: no leader"

    package static func methods(_ handler: RequestHandler) -> [MethodDescriptor] {
        [
            .unary(service, "Campaign", gateway: "/v3/election/campaign") {
                (request: CampaignRequest, call: ServerCall<CampaignResponse>) in
                campaign(request, RecipeSession(call, handler))
            },
            .unary(service, "Proclaim", gateway: "/v3/election/proclaim") {
                (request: ProclaimRequest, call: ServerCall<ProclaimResponse>) in
                let session = RecipeSession(call, handler)
                guard let leader = request.leader else { return session.fail(missingLeader) }
                // A key without a lease would keep its candidate the leader indefinitely.
                session.lease(leader.lease) { lease in
                    var leader = leader
                    leader.lease = lease
                    session.txn(proclamation(leader, request.value)) { response in
                        guard response.succeeded else { return session.fail(notLeader) }
                        session.respond(ProclaimResponse(header: response.header))
                    }
                }
            },
            .unary(service, "Leader", gateway: "/v3/election/leader") {
                (request: LeaderRequest, call: ServerCall<LeaderResponse>) in
                let session = RecipeSession(call, handler)
                let prefix = RecipeKey.prefix(of: request.name)
                session.range(RecipeKey.oldest(under: prefix)) { response in
                    guard let leader = response.kvs.first(where: { _ in true }) else {
                        return session.fail(noLeader)
                    }
                    session.respond(LeaderResponse(header: response.header, kv: leader))
                }
            },
            .serverStreaming(service, "Observe", gateway: "/v3/election/observe") {
                (request: LeaderRequest, call: ServerCall<LeaderResponse>) in
                let prefix = RecipeKey.prefix(of: request.name)
                ElectionObservation(RecipeSession(call, handler), handler, prefix).reportLeader()
            },
            .unary(service, "Resign", gateway: "/v3/election/resign") {
                (request: ResignRequest, call: ServerCall<ResignResponse>) in
                let session = RecipeSession(call, handler)
                guard let leader = request.leader else { return session.fail(missingLeader) }
                session.txn(resignation(leader.key, leader.rev)) { response in
                    session.respond(ResignResponse(header: response.header))
                }
            },
        ]
    }

    static func proclamation(_ leader: LeaderKey, _ value: Bytes) -> TxnRequest {
        let put = PutRequest(key: leader.key, value: value, lease: leader.lease)
        return TxnRequest(
            compare: [RecipeKey.isCreated(leader.key, at: leader.rev)],
            success: [RequestOp(request: .put(put))])
    }

    static func resignation(_ key: Bytes, _ createRevision: Int64) -> TxnRequest {
        TxnRequest(
            compare: [RecipeKey.isCreated(key, at: createRevision)],
            success: [RequestOp(request: .deleteRange(DeleteRangeRequest(key: key)))])
    }

    private static func campaign(
        _ request: CampaignRequest, _ session: RecipeSession<CampaignResponse>
    ) {
        session.lease(request.lease) { lease in
            let key = RecipeKey(name: request.name, lease: lease)
            session.txn(key.acquisition(value: request.value)) { response in
                guard let place = RecipePlace(key, response) else {
                    return session.fail(.unknownMethod)
                }
                let leader = LeaderKey(
                    name: request.name, key: key.key, rev: place.createRevision, lease: lease)
                resignOnEarlyEnd(leader, session, unlessFailed: false)
                guard let earlier = place.earlierValue, earlier != request.value else {
                    return wait(place, leader, session)
                }
                session.txn(proclamation(leader, request.value)) { response in
                    guard response.succeeded else { return session.fail(notLeader) }
                    wait(place, leader, session)
                }
            }
        }
    }

    private static func wait(
        _ place: RecipePlace, _ leader: LeaderKey, _ session: RecipeSession<CampaignResponse>
    ) {
        resignOnEarlyEnd(leader, session, unlessFailed: true)
        session.waitForPredecessors(of: place) {
            session.respond(CampaignResponse(header: place.header, leader: leader))
        }
    }

    /// Deletes the candidate's key if the call ends early. With `unlessFailed`, the key stays after
    /// an error, as in etcd, so that the client's retry keeps its place in the queue.
    private static func resignOnEarlyEnd(
        _ leader: LeaderKey, _ session: RecipeSession<CampaignResponse>, unlessFailed: Bool
    ) {
        session.onEnd = { [unowned session] end in
            if end == .failed, unlessFailed { return }
            session.discard { handler, context, address in
                _ = handler.kv.txn(
                    resignation(leader.key, leader.rev), context: context, address: address)
            }
        }
    }
}

/// Reports the leader and all its changes to one client. Errors end the call with status OK, as in
/// etcd. Confined to the call's event loop.
private final class ElectionObservation {
    private let session: RecipeSession<LeaderResponse>
    private let handler: RequestHandler
    private let prefix: Bytes
    /// The client's permission to read the election; `nil` until the first read has succeeded.
    private var permit: StreamPermit?

    init(
        _ session: RecipeSession<LeaderResponse>, _ handler: RequestHandler, _ prefix: Bytes
    ) {
        self.session = session
        self.handler = handler
        self.prefix = prefix
        session.failsSilently = true
    }

    /// Reports the leader, or waits for one.
    func reportLeader() {
        session.range(RecipeKey.oldest(under: prefix)) { response in
            self.permit = self.handler.access.permit(self.session.call.context)
            let revision = response.header?.revision ?? 0
            if let leader = response.kvs.first(where: { _ in true }) {
                self.send(response.header, leader)
                return self.follow(leader.key, from: revision + 1)
            }
            let request = WatchCreateRequest(
                key: self.prefix, rangeEnd: RecipeKey.end(of: self.prefix),
                startRevision: revision)
            self.watch(request) { event, leader in
                guard event.type == .put else { return }
                self.send(self.handler.header(revision: leader.modRevision), leader)
                self.session.stopWatching()
                self.follow(leader.key, from: leader.modRevision + 1)
            }
        }
    }

    /// Reports every change of the leader's key. Finds the next leader when the key is deleted.
    private func follow(_ key: Bytes, from revision: Int64) {
        guard session.call.isOpen else { return }
        watch(WatchCreateRequest(key: key, startRevision: revision)) { event, leader in
            if event.type == .delete {
                self.session.stopWatching()
                return self.reportLeader()
            }
            self.send(self.handler.header(revision: leader.modRevision), leader)
        }
    }

    private func watch(
        _ request: WatchCreateRequest, take: @escaping (Event, KeyValue) -> Void
    ) {
        session.watch(request) { change in
            switch change {
            case .event(let event): if let kv = event.kv, self.checkPermit() { take(event, kv) }
            case .compacted: self.reportLeader()
            case .ended(let reason): self.session.fail(reason)
            }
        }
        session.holdWatchWhileUnwritable()
    }

    /// Ends the call and returns false if the client may no longer read the election.
    private func checkPermit() -> Bool {
        guard var permit else { return false }
        let error = handler.access.revocation(
            of: &permit, keys: [(key: prefix, end: RecipeKey.end(of: prefix))])
        self.permit = permit
        if let error { session.call.interrupt(GRPCStatus(revocation: error)) }
        return error == nil
    }

    private func send(_ header: ResponseHeader?, _ leader: KeyValue) {
        session.call.send(LeaderResponse(header: header, kv: leader))
        session.holdWatchWhileUnwritable()
    }
}

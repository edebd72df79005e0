//  The Cluster service: member list and membership changes.

import EtcdMembership
import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
import NIOCore
import Raft

package enum ClusterService {
    private static let service = "etcdserverpb.Cluster"

    package static func methods(_ handler: RequestHandler, relay: any PromotionRelay)
        -> [MethodDescriptor]
    {
        [
            .unary(service, "MemberAdd", gateway: "/v3/cluster/member/add") {
                (request: MemberAddRequest, call: ServerCall<MemberAddResponse>) in
                add(request, call, handler)
            },
            .unary(service, "MemberRemove", gateway: "/v3/cluster/member/remove") {
                (request: MemberRemoveRequest, call: ServerCall<MemberRemoveResponse>) in
                change(call, handler, .administrator) { address in
                    handler.cluster.removeMember(MemberID(request.id), address: address)
                } response: { members in
                    MemberRemoveResponse(header: header(handler), members: members)
                }
            },
            .unary(service, "MemberUpdate", gateway: "/v3/cluster/member/update") {
                (request: MemberUpdateRequest, call: ServerCall<MemberUpdateResponse>) in
                if !areValid(request.peerURLs),
                    handler.proposer.disputes.rejection(of: .invalidPeerURLs) != nil
                {
                    return call.fail(.memberURLsInvalid)
                }
                // The entry contains the member's role, which a promotion may just have changed.
                call.catchUp(on: handler, isLocal: true) {
                    change(call, handler, .peerURL) { address in
                        handler.cluster.updateMember(
                            MemberID(request.id), peerURLs: request.peerURLs, address: address)
                    } response: { members in
                        MemberUpdateResponse(header: header(handler), members: members)
                    }
                }
            },
            .unary(service, "MemberList", gateway: "/v3/cluster/member/list") {
                (request: MemberListRequest, call: ServerCall<MemberListResponse>) in
                list(request, call, handler)
            },
            .unary(service, "MemberPromote", gateway: "/v3/cluster/member/promote") {
                (request: MemberPromoteRequest, call: ServerCall<MemberPromoteResponse>) in
                promote(request, call, handler, relay)
            },
        ]
    }

    /// A header without a revision, as in etcd's Cluster service.
    private static func header(_ handler: RequestHandler) -> ResponseHeader {
        handler.header(revision: 0)
    }

    private static func add(
        _ request: MemberAddRequest, _ call: ServerCall<MemberAddResponse>,
        _ handler: RequestHandler
    ) {
        guard areValid(request.peerURLs) else {
            return call.fail(ServerError.memberURLsInvalid)
        }
        if let rejection = handler.access.denial(.peerURL, call.context) {
            return call.fail(rejection)
        }
        var added: Member?
        call.wait(on: handler) { address in
            handler.cluster.addMember(
                peerURLs: request.peerURLs.map(normalized), isLearner: request.isLearner,
                address: address
            ).map { member, id in
                added = member
                return id
            }
        } then: { reply in
            guard case .members(let members) = reply, let added else {
                return call.fail(ServerError.unknownMethod)
            }
            call.respond(
                MemberAddResponse(
                    header: header(handler), member: ClusterMember(added),
                    members: members.map { ClusterMember($0) }))
        }
    }

    /// Removes whitespace around a URL, and writes its scheme in lower case, as etcd does.
    private static func normalized(_ url: String) -> String {
        var rest = url.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        let colon = rest.firstIndex(of: ":") ?? rest.startIndex
        return rest[..<colon].lowercased() + String(rest[colon...])
    }

    static func areValid(_ urls: [String]) -> Bool {
        !urls.isEmpty
            && urls.map(normalized).allSatisfy { url in
                // The v2 API accepts these URLs.
                if url.hasPrefix("unix"), url.split(separator: "/").count > 2 { return false }
                do throws(PeerURLError) {
                    try PeerURL.check(url)
                    return true
                } catch {
                    return false
                }
            }
    }

    private static func change<Response: ProtobufMessage>(
        _ call: ServerCall<Response>, _ handler: RequestHandler, _ requirement: Requirement,
        start: (ReplyAddress) -> Result<RequestID, ServerError>,
        response: @escaping ([ClusterMember]) -> Response
    ) {
        if let rejection = handler.access.denial(requirement, call.context) {
            return call.fail(rejection)
        }
        call.wait(on: handler, start) { reply in
            guard case .members(let members) = reply else {
                return call.fail(ServerError.unknownMethod)
            }
            call.respond(response(members.map { ClusterMember($0) }))
        }
    }

    private static func list(
        _ request: MemberListRequest, _ call: ServerCall<MemberListResponse>,
        _ handler: RequestHandler
    ) {
        func response() {
            call.respond(
                MemberListResponse(
                    header: header(handler),
                    members: handler.members.list.map { ClusterMember($0) }))
        }
        if let rejection = handler.access.denial(.user, call.context) {
            return call.fail(rejection)
        }
        guard request.linearizable else { return response() }
        call.wait(on: handler) { address in
            handler.reads.linearizableBarrier(address: address)
        } then: { _ in
            response()
        }
    }

    private static func promote(
        _ request: MemberPromoteRequest, _ call: ServerCall<MemberPromoteResponse>,
        _ handler: RequestHandler, _ relay: any PromotionRelay
    ) {
        if let rejection = handler.access.denial(.administrator, call.context) {
            return call.fail(rejection)
        }
        func response(_ members: [Member]) {
            call.respond(
                MemberPromoteResponse(
                    header: header(handler), members: members.map { ClusterMember($0) }))
        }
        guard handler.status.raftState == .leader else {
            guard let leader = handler.cluster.leaderURLs else {
                return call.fail(ServerError.noLeader)
            }
            let outcome = relay.promote(
                MemberID(request.id), leader: leader, token: call.metadata.token,
                on: call.eventLoop)
            return outcome.assumeIsolated().whenComplete { result in
                switch result {
                case .success(let members): response(members)
                case .failure(let error): call.fail(GRPCStatus(relayed: error))
                }
            }
        }
        call.wait(on: handler) { address in
            handler.cluster.promoteMember(MemberID(request.id), address: address)
        } then: { reply in
            guard case .members(let members) = reply else {
                return call.fail(ServerError.unknownMethod)
            }
            response(members)
        }
    }
}

//  /v2/members and /v2/machines: the member list and membership changes (Protocol/http-v2.md 5).

import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import JSON
import Raft
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

struct V2MembersHandler: Sendable {
    static let methods = ["GET", "POST", "DELETE", "PUT"]
    /// The maximum size of a request body. It is small, because the URLs of a member become part of
    /// every member list and snapshot.
    private static let bodyBytesMax = 64 << 10

    let handler: RequestHandler
    let dispatchers: ReplyDispatchers
    let access: HTTPAccess
    /// The cluster ID in lower-case hexadecimal.
    let clusterID: String

    /// Serves one request for `/v2/members`.
    ///
    /// - Parameter name: the part after `/v2/members/`; empty for the collection.
    func serve(_ exchange: Exchange, name: String, body: Bytes) {
        guard exchange.allows(V2MembersHandler.methods) else { return }
        if exchange.method == "GET" {
            return access.require(.v2Status, exchange) { read(exchange, name: name) }
        }
        if access.deniesWithoutLeader(exchange, .v2Administrator) { return access.reject(exchange) }
        access.catchUp(exchange) { failure in
            if let failure { return respond(exchange, failure, about: .none) }
            access.require(.v2Administrator, exchange) { change(exchange, name: name, body: body) }
        }
    }

    private func change(_ exchange: Exchange, name: String, body: Bytes) {
        switch exchange.method {
        case "POST": add(exchange, body: body)
        case "PUT":
            guard let id = member(exchange, name) else { return }
            update(exchange, id, body: body)
        default:
            guard let id = member(exchange, name) else { return }
            submit(exchange, id, finish: { _ in self.respond(exchange, status: 204) }) { address in
                handler.cluster.removeMember(id, address: address)
            }
        }
    }

    /// Serves `/v2/machines`: the client URLs of all members.
    func serveMachines(_ exchange: Exchange) {
        guard exchange.allows(["GET", "HEAD"]) else { return }
        let urls = handler.members.list.flatMap(\.clientURLs).sorted()
        exchange.respondUntyped(status: 200, body: Array(urls.joined(separator: ", ").utf8))
    }

    private func read(_ exchange: Exchange, name: String) {
        switch name {
        case "":
            var body = Array("{\"members\":[".utf8)
            for (position, member) in handler.members.list.enumerated() {
                if position > 0 { body.append(UInt8(ascii: ",")) }
                member.writeV2JSON(into: &body)
            }
            body += Array("]}\n".utf8)
            respond(exchange, status: 200, body: body)
        case "leader":
            let leader = handler.status.leader
            guard leader != .none, let member = handler.members.member(leader) else {
                respond(exchange, status: 503, message: "During election")
                return
            }
            respond(exchange, status: 200, member)
        default: respond(exchange, status: 404, message: "Not found")
        }
    }

    private func add(_ exchange: Exchange, body: Bytes) {
        guard let urls = peerURLs(exchange, body) else { return }
        let member = Member(
            name: "", peerURLs: urls, token: "", addedAt: handler.clock.now().wall)
        exchange.client.audit?.record.set("member", "\(member.id)")
        submit(
            exchange, member.id, finish: { _ in self.respond(exchange, status: 201, member) }
        ) { address in
            handler.cluster.addMember(member, address: address)
        }
    }

    private func update(_ exchange: Exchange, _ id: MemberID, body: Bytes) {
        guard let urls = peerURLs(exchange, body) else { return }
        submit(exchange, id, finish: { _ in self.respond(exchange, status: 204) }) { address in
            handler.cluster.updateMember(id, peerURLs: urls, address: address)
        }
    }

    private func submit(
        _ exchange: Exchange, _ id: MemberID, finish: @escaping ([Member]) -> Void,
        _ start: (ReplyAddress) -> Result<RequestID, ServerError>
    ) {
        ReplyWait.forReply(exchange, handler, dispatchers, start: start) { reply in
            switch reply {
            case .members(let members): finish(members)
            case .failed(let error): self.respond(exchange, error, about: id)
            default: self.respond(exchange, .unknownMethod, about: id)
            }
        }
    }

    // MARK: reading requests

    /// Returns the member that the path names. If there is none, responds with an error.
    private func member(_ exchange: Exchange, _ name: String) -> MemberID? {
        if name.isEmpty {
            exchange.respondPlain(
                status: 405, text: "Method Not Allowed",
                extra: [(V2Responses.clusterIDHeader, clusterID)])
            return nil
        }
        // Swift would accept a sign.
        let isSigned = name.hasPrefix("+") || name.hasPrefix("-")
        guard !isSigned, let id = UInt64(name, radix: 16) else {
            respond(exchange, status: 404, message: "No such member: \(name)")
            return nil
        }
        return MemberID(id)
    }

    private func peerURLs(_ exchange: Exchange, _ body: Bytes) -> [String]? {
        let sent = exchange.head.headers.first(name: "content-type") ?? ""
        guard MediaType.essence(of: sent) == ContentType.json else {
            respond(
                exchange, status: 415,
                message: "Bad Content-Type \(sent), accept application/json")
            return nil
        }
        guard body.count <= V2MembersHandler.bodyBytesMax else {
            respond(exchange, status: 413, message: "The request body exceeds 64 KiB")
            return nil
        }
        do throws(MemberRequestError) {
            let urls = try MemberRequestBody.peerURLs(in: body)
            exchange.client.audit?.record.set("peer_urls", urls.joined(separator: ","))
            return urls
        } catch {
            respond(exchange, status: 400, message: error.message)
            return nil
        }
    }

    // MARK: responses

    private func respond(_ exchange: Exchange, _ error: ServerError, about id: MemberID) {
        switch error {
        case .memberIDExists, .peerURLExists:
            respond(exchange, status: 409, message: error.text)
        case .memberNotFound: respond(exchange, status: 404, message: "No such member: \(id)")
        case .memberIDRemoved where exchange.method == "DELETE":
            respond(exchange, status: 410, message: "Member permanently removed: \(id)")
        default: respond(exchange, status: 500, message: "Internal Server Error")
        }
    }

    private func respond(_ exchange: Exchange, status: Int, _ member: Member) {
        var body: [UInt8] = []
        member.writeV2JSON(into: &body)
        body.append(UInt8(ascii: "\n"))
        respond(exchange, status: status, body: body)
    }

    private func respond(_ exchange: Exchange, status: Int, message: String) {
        respond(exchange, status: status, body: messageJSON(message))
    }

    private func respond(_ exchange: Exchange, status: Int, body: [UInt8]) {
        exchange.respond(
            status: status, contentType: ContentType.json, body: body,
            extra: [(V2Responses.clusterIDHeader, clusterID)])
    }

    private func respond(_ exchange: Exchange, status: Int) {
        exchange.respondEmpty(
            status: status, extra: [(V2Responses.clusterIDHeader, clusterID)])
    }
}

/// `{"message":"…"}`, the error format of all paths under /v2 except keys.
func messageJSON(_ message: String) -> [UInt8] {
    Array("{\"message\":\(JSONValue.quoted(message))}".utf8)
}

//  Leases, promotions, hashes and downgrades on the peer port, with responses identical to etcd's.

import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdProto
import JSON
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

extension PeerHTTPHandler {
    /// The maximum length of a service request (etcd's value).
    static let serviceBytesMax = 64 << 10
    /// The size up to which a body is read. It is more than `serviceBytesMax`, so that a body that
    /// is too long gets etcd's error instead of the HTTP server's.
    static let serviceBytesRead = 2 * serviceBytesMax

    /// Handles a request for a lease, a promotion, a hash or a status. Without `services` these
    /// paths return 404, except for the downgrade status, which is false.
    func serve(
        _ path: PeerPath, _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer,
        _ reply: PeerReply
    ) {
        guard let services else {
            if case .downgradeEnabled = path { return reply.plain(200, "false") }
            return reply.notFound()
        }
        switch path {
        case .promote(let id): promote(id, head, services, reply)
        case .hashKV: hashKV(head, body, services, reply)
        case .status: reply.protobuf(services.status())
        case .leaseKeepAlive: renewLease(body, services, reply)
        case .leaseKeepAlives: renewLeases(body, services, reply)
        case .leaseTimes: leaseTimes(body, services, reply)
        case .leaseTimeToLive: leaseTimeToLive(body, services, reply)
        case .downgradeEnabled: downgradeEnabled(services, reply)
        default: reply.notFound()
        }
    }

    // MARK: Leases

    private func renewLease(_ body: ByteBuffer, _ services: any PeerServices, _ reply: PeerReply) {
        guard let body = readable(body, reply) else { return }
        guard let request = try? LeaseKeepAliveRequest(decoding: body) else {
            return reply.bareError(400, "error unmarshalling request")
        }
        let reply = reply.crossThread
        services.renewLease(request.id) { result in
            reply.write { reply in
                switch result {
                case .success(let ttl):
                    reply.protobuf(LeaseKeepAliveResponse(id: request.id, ttl: ttl))
                case .failure(let error): reply.leaseError(error, otherwise: 400)
                }
            }
        }
    }

    private func renewLeases(_ body: ByteBuffer, _ services: any PeerServices, _ reply: PeerReply) {
        guard let body = readable(body, reply) else { return }
        guard let batch = try? KeepAliveBatch(decoding: body),
            (1...KeepAliveBatch.countMax).contains(batch.renewals.count)
        else { return reply.bareError(400, "error unmarshalling request") }
        let response = KeepAliveBatchResponse(to: batch, reply)
        for (place, renewal) in batch.renewals.enumerated() {
            services.renewLease(renewal.id) { response.set($0, at: place) }
        }
        if !batch.isPatient { response.sendSoon() }
    }

    private func leaseTimes(_ body: ByteBuffer, _ services: any PeerServices, _ reply: PeerReply) {
        guard let body = readable(body, reply) else { return }
        guard let request = try? LeaseTimesRequest(decoding: body) else {
            return reply.bareError(400, "error unmarshalling request")
        }
        guard let times = services.leaseTimes(request) else {
            return reply.bareError(409, "term \(request.term) has not ended at this member")
        }
        reply.protobuf(times)
    }

    private func leaseTimeToLive(
        _ body: ByteBuffer, _ services: any PeerServices, _ reply: PeerReply
    ) {
        guard let body = readable(body, reply) else { return }
        guard let request = try? LeaseInternalRequest(decoding: body),
            let requested = request.request
        else { return reply.bareError(400, "error unmarshalling request") }
        let reply = reply.crossThread
        services.leaseTimeToLive(requested.id, withKeys: requested.keys) { result in
            switch result {
            case .success(var response):
                // As in etcd, the header is present but empty.
                response.header = ResponseHeader()
                response.id = requested.id
                // A list of keys arrives on a background thread, which encodes it, too.
                var bytes: [UInt8] = []
                LeaseInternalResponse(response: response).encode(into: &bytes)
                reply.write { [bytes] in $0.bare(200, "application/protobuf", bytes) }
            case .failure(let error): reply.write { $0.leaseError(error, otherwise: 500) }
            }
        }
    }

    private func readable(_ body: ByteBuffer, _ reply: PeerReply) -> Bytes? {
        guard body.readableBytes <= Self.serviceBytesMax else {
            reply.bareError(400, "error reading body")
            return nil
        }
        return Bytes(Array(body.readableBytesView))
    }

    // MARK: Members

    private func promote(
        _ text: Substring, _ head: EtcdHTTPServer.HTTPRequestHead, _ services: any PeerServices,
        _ reply: PeerReply
    ) {
        let isNumber = text.utf8.allSatisfy { (0x30...0x39).contains($0) }
        guard isNumber, let number = UInt64(text) else {
            return reply.error(404, "member \(text) not found in cluster")
        }
        let token = head.headers.first(name: "Authorization")
        let isPermitted =
            head.headers.first(name: PeerHeader.permitted) == reply.identity.clusterIDText
        let reply = reply.crossThread
        services.promote(
            MemberID(number), token: token?.isEmpty == true ? nil : token, isPermitted: isPermitted
        ) { result in
            reply.write { reply in
                switch result {
                case .success(let members):
                    reply.json(200, memberListJSON(members) + [UInt8(ascii: "\n")])
                case .failure(let error): reply.promotionError(error)
                }
            }
        }
    }

    private func hashKV(
        _ head: EtcdHTTPServer.HTTPRequestHead, _ body: ByteBuffer, _ services: any PeerServices,
        _ reply: PeerReply
    ) {
        let cluster = head.headers.first(name: PeerHeader.clusterID) ?? ""
        if !cluster.isEmpty, cluster != reply.identity.clusterIDText {
            return reply.bareError(412, PeerRejection.clusterIDMismatch)
        }
        guard let body = readable(body, reply) else { return }
        guard let request = HashKVText.request(in: body) else {
            return reply.bareError(400, "error unmarshalling request")
        }
        var named = reply
        named.headers.add(name: PeerHeader.program, value: reply.identity.program)
        let reply = named.crossThread
        services.hashKV(request) { result in
            reply.write { reply in
                switch result {
                case .success(let response): reply.json(200, HashKVText.write(response))
                case .failure(let error): reply.bareError(400, error.description)
                }
            }
        }
    }

    private func downgradeEnabled(_ services: any PeerServices, _ reply: PeerReply) {
        let reply = reply.crossThread
        services.downgradeEnabled { result in
            reply.write { reply in
                switch result {
                case .success(let isEnabled): reply.plain(200, isEnabled ? "true" : "false")
                case .failure(let error): reply.error(500, "failed linearized read: \(error)")
                }
            }
        }
    }
}

/// The JSON of `/members/hashkv`, in the format of Go's encoder: 64-bit numbers as numbers, without
/// zero values.
enum HashKVText {
    static func write(_ request: HashKVRequest) -> [UInt8] {
        var fields = request.revision == 0 ? [] : ["\"revision\":\(request.revision)"]
        // etcd ignores the fields that it does not know.
        if request.comparison != 0 { fields.append("\"comparison\":\(request.comparison)") }
        return Array("{\(fields.joined(separator: ","))}".utf8)
    }

    /// Returns `nil` if the document is not a valid request.
    static func request(in body: Bytes) -> HashKVRequest? {
        guard let value = try? JSONValue.parse(body) else { return nil }
        switch value {
        case .null: return HashKVRequest()
        case .object:
            let comparison = UInt64(clamping: number(value["comparison"]) ?? 0)
            return number(value["revision"]).map {
                HashKVRequest(revision: $0, comparison: comparison)
            }
        default: return nil
        }
    }

    static func write(_ response: HashKVResponse) -> [UInt8] {
        let revision = response.header?.revision ?? 0
        var text = revision == 0 ? "{\"header\":{}" : "{\"header\":{\"revision\":\(revision)}"
        if response.hash != 0 { text += ",\"hash\":\(response.hash)" }
        if response.compactRevision != 0 {
            text += ",\"compact_revision\":\(response.compactRevision)"
        }
        if response.hashRevision != 0 { text += ",\"hash_revision\":\(response.hashRevision)" }
        if response.isOfCopy { text += ",\"copy\":1" }
        let parts = response.parts.map { "\($0.key)=\($0.value)" }.sorted()
        if !parts.isEmpty { text += ",\"parts\":\"\(parts.joined(separator: ","))\"" }
        return Array((text + "}").utf8)
    }

    static func response(in body: Bytes) -> HashKVResponse? {
        guard let value = try? JSONValue.parse(body), case .object = value,
            let revision = number(value["header"]?["revision"]),
            let hash = number(value["hash"]).flatMap({ UInt32(exactly: $0) }),
            let compacted = number(value["compact_revision"]),
            let hashed = number(value["hash_revision"])
        else { return nil }
        var response = HashKVResponse(
            header: ResponseHeader(revision: revision), hash: hash, compactRevision: compacted,
            hashRevision: hashed)
        response.isOfCopy = number(value["copy"]) == 1
        for part in (value["parts"]?.text ?? "").split(separator: ",") {
            let pair = part.split(separator: "=")
            if pair.count == 2 { response.parts[String(pair[0])] = UInt32(pair[1]) }
        }
        return response
    }

    /// Returns zero for a missing value and `nil` for one that is not a number.
    private static func number(_ value: JSONValue?) -> Int64? {
        switch value {
        case nil, .null: 0
        case .number(let text): Int64(text)
        default: nil
        }
    }
}

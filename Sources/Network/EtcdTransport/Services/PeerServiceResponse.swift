//  Interprets the responses of a member's peer port.

import EtcdHTTPClient
import EtcdMembership
import EtcdProto
import JSON
import NIOCore
import RuntimeCore

/// Converts HTTP responses to results or errors, as etcd does. If a status code has several
/// meanings, the text of the body decides.
enum PeerServiceResponse {
    static func lease<Response: ProtobufMessage>(
        _ response: HTTPClientResponse
    ) throws(PeerServiceError) -> Response {
        let text = text(response)
        switch response.status {
        case 200: break
        case 408: throw .notCaughtUp
        // Not every 404 is about the lease: a member without the lease service has no such path.
        case 404 where text == PeerServiceError.leaseNotFound.description: throw .leaseNotFound
        case _ where text == PeerServiceError.notPrimary.description: throw .notPrimary
        default: throw unexpected(response)
        }
        do {
            return try Response(decoding: bytes(response))
        } catch {
            throw .failed("lease: \(error)")
        }
    }

    @Sendable
    static func promotion(_ response: HTTPClientResponse) throws(PeerServiceError) -> [Member] {
        let text = text(response)
        switch response.status {
        case 200: break
        case 404 where !text.contains("page not found"): throw .memberNotFound
        case 408: throw .timeout
        case 412 where text.contains(PeerServiceError.learnerNotReady.description):
            throw .learnerNotReady
        case 412 where text.contains(PeerServiceError.memberNotLearner.description):
            throw .memberNotLearner
        default: throw unexpected(response)
        }
        do {
            return try parseMemberList(bytes(response))
        } catch {
            throw .failed("\(error)")
        }
    }

    @Sendable
    static func hashKV(_ response: HTTPClientResponse) throws(PeerServiceError) -> HashKVResponse {
        let text = text(response)
        switch response.status {
        case 200: break
        case 400 where text.contains(PeerServiceError.revisionCompacted.description):
            throw .revisionCompacted
        case 400 where text.contains(PeerServiceError.revisionInFuture.description):
            throw .revisionInFuture
        case 412: throw .clusterMismatch
        default: throw unexpected(response)
        }
        guard let hash = HashKVText.response(in: bytes(response)) else {
            throw .failed("invalid response to a hash request: \(text)")
        }
        return hash
    }

    /// Returns `nil` if the member does not have this path.
    @Sendable
    static func status(
        _ response: HTTPClientResponse
    ) throws(PeerServiceError) -> StatusResponse? {
        if response.status == 404 { return nil }
        guard response.status == 200, let status = try? StatusResponse(decoding: bytes(response))
        else { throw unexpected(response) }
        return status
    }

    @Sendable
    static func version(
        _ response: HTTPClientResponse
    ) throws(PeerServiceError) -> StatusResponse {
        guard let version = try? JSONValue.parse(bytes(response))["etcdserver"]?.text else {
            throw unexpected(response)
        }
        return StatusResponse(version: version)
    }

    @Sendable
    static func downgradeEnabled(
        _ response: HTTPClientResponse
    ) throws(PeerServiceError) -> Bool {
        let text = text(response)
        switch (response.status, text) {
        case (200, "true"): return true
        case (200, "false"): return false
        // Members before 3.5 do not support downgrades.
        case (404, _): return false
        default: throw unexpected(response)
        }
    }

    private static func unexpected(_ response: HTTPClientResponse) -> PeerServiceError {
        .failed("unexpected http status \(response.status): \(text(response))")
    }

    private static func text(_ response: HTTPClientResponse) -> String {
        String(buffer: response.body).trimmingLineEnd()
    }

    private static func bytes(_ response: HTTPClientResponse) -> Bytes {
        Bytes(Array(response.body.readableBytesView))
    }
}

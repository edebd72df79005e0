//  Sends service requests to another member, mostly the leader, over its peer port
//  (Protocol/grpc-v3.md 8 and 9, Protocol/peer-and-disk.md 2).

package import EtcdHTTPClient
package import EtcdMembership
package import EtcdProto
package import NIOCore
import NIOHTTP1
package import Raft
import RuntimeCore

/// A client for the peer ports of other members. It tries the URLs of one member in order, until
/// one responds. Callable from any thread.
///
/// Futures belong to the event loop that the caller specifies, and fail only with
/// `PeerServiceError`. The timeout covers all URLs: each gets an equal share of the remaining time,
/// as the timeout of `HTTPClient.execute`. If the leader has changed, the caller must find the new
/// leader and retry.
package final class PeerServiceClient: Sendable {
    private let clusterIDText: String
    private let lineage: @Sendable () -> LineageID
    private let forwarder: NIOLoopBoundBox<KeepAliveForwarder>

    /// - Parameters:
    ///   - lineage: returns this member's lineage. Hashes from another lineage are rejected.
    ///   - loop: sends the requests of all callers, so that they share connections and limits.
    package init(
        client: HTTPClient, clusterID: UInt64,
        lineage: @escaping @Sendable () -> LineageID = { .unknown }, loop: any EventLoop
    ) {
        self.lineage = lineage
        clusterIDText = String(clusterID, radix: 16)
        forwarder = .makeBoxSendingValue(
            KeepAliveForwarder(sender: ServiceSender(client: client, loop: loop)), eventLoop: loop)
    }

    // MARK: Requests

    /// Sends a keep-alive for a lease. Returns its new TTL in seconds.
    ///
    /// - Parameter patience: the time limit of each HTTP request, without the time that it waits in
    ///   a queue. Requests without it may be slow, and never delay those with it.
    package func keepAlive(
        _ lease: Int64, at urls: [String], on loop: any EventLoop, timeout: TimeAmount,
        patience: TimeAmount? = nil
    ) -> EventLoopFuture<Int64> {
        let promise = loop.makePromise(of: Int64.self)
        let keepAlive = KeepAliveForwarder.KeepAlive(
            lease: lease, leader: urls, deadline: .now() + timeout, patience: patience,
            promise: promise)
        forwarder.eventLoop.execute { self.forwarder.value.forward(keepAlive) }
        return promise.futureResult
    }

    /// Returns the remaining time of a lease, and its keys if requested.
    ///
    /// - Parameter patience: as for `keepAlive`.
    package func timeToLive(
        _ lease: Int64, withKeys: Bool, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount, patience: TimeAmount? = nil
    ) -> EventLoopFuture<LeaseTimeToLiveResponse> {
        let request = LeaseTimeToLiveRequest(id: lease, keys: withKeys)
        var query = PeerServiceRequest(
            "POST", "/leases/internal", "application/protobuf",
            body: LeaseInternalRequest(request: request), maximumResponse: 64 << 20)
        query.patience = patience
        return send(query, at: urls, on: loop, timeout: timeout) {
            (response) throws(PeerServiceError) in
            let message: LeaseInternalResponse = try PeerServiceResponse.lease(response)
            guard let inner = message.response, inner.id == lease else {
                throw .failed("lease: TTL id mismatch")
            }
            return inner
        }
    }

    /// Asks a former leader how much time each lease had left when its term `term` ended. The
    /// result is empty if that member runs etcd.
    package func leaseTimes(
        term: Term, at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<LeaseTimes> {
        let query = PeerServiceRequest(
            "POST", "/leases/times", "application/protobuf",
            body: LeaseTimesRequest(term: term.rawValue), maximumResponse: 64 << 20)
        return send(query, at: urls, on: loop, timeout: timeout) {
            (response) throws(PeerServiceError) in
            response.status == 404 ? LeaseTimes() : try PeerServiceResponse.lease(response)
        }
    }

    /// Promotes a learner to a voter. Returns the new member list.
    ///
    /// - Parameter token: the auth token of the requesting client. Without one, the caller vouches
    ///   for the client, because the leader cannot see its certificate.
    package func promote(
        _ member: MemberID, token: String?, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount
    ) -> EventLoopFuture<[Member]> {
        var query = PeerServiceRequest("POST", "/members/promote/\(member.rawValue)")
        query.isRepeatable = false
        if let token, !token.isEmpty {
            query.headers.add(name: "Authorization", value: token)
        } else {
            query.headers.add(name: PeerHeader.permitted, value: clusterIDText)
        }
        return send(query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.promotion)
    }

    /// Returns the hash of a member's key space at a revision, or at its latest for 0.
    package func hashKV(
        _ request: HashKVRequest, at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<HashKVResponse> {
        var query = PeerServiceRequest("GET", "/members/hashkv")
        query.headers = [
            "Content-Type": "application/json", PeerHeader.clusterID: clusterIDText,
        ]
        query.body = ByteBuffer(bytes: HashKVText.write(request))
        return send(query, at: urls, on: loop, timeout: timeout) {
            [clusterIDText, lineage] response throws(PeerServiceError) in
            // Older releases of etcd ignore the cluster ID in the request.
            let cluster = response.headers.first(name: PeerHeader.clusterID)
            if let cluster, cluster != clusterIDText { throw .clusterMismatch }
            if PeerProgram(response.headers).lineage?.differs(from: lineage()) == true {
                throw .clusterMismatch
            }
            return try PeerServiceResponse.hashKV(response)
        }
    }

    /// Returns the status of a member. If the member runs etcd, the status has only its version.
    package func status(at urls: [String], on loop: any EventLoop, timeout: TimeAmount)
        -> EventLoopFuture<StatusResponse>
    {
        let query = PeerServiceRequest("GET", "/members/status")
        return send(query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.status)
            .flatMap { status in
                if let status { return loop.makeSucceededFuture(status) }
                return self.send(
                    PeerServiceRequest("GET", "/version"), at: urls, on: loop, timeout: timeout,
                    PeerServiceResponse.version)
            }
    }

    /// Returns whether the member reports a downgrade of the cluster in progress.
    package func downgradeEnabled(
        at urls: [String], on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<Bool> {
        let query = PeerServiceRequest("GET", "/downgrade/enabled")
        return send(
            query, at: urls, on: loop, timeout: timeout, PeerServiceResponse.downgradeEnabled)
    }

    // MARK: Sending

    private typealias Reader<Value> =
        @Sendable (HTTPClientResponse) throws(PeerServiceError) -> Value

    private func send<Value: Sendable>(
        _ query: PeerServiceRequest, at urls: [String], on loop: any EventLoop,
        timeout: TimeAmount, _ read: @escaping Reader<Value>
    ) -> EventLoopFuture<Value> {
        let promise = loop.makePromise(of: HTTPClientResponse.self)
        let deadline = NIODeadline.now() + timeout
        forwarder.eventLoop.execute {
            self.forwarder.value.sender.send(query, to: urls, deadline: deadline) {
                promise.completeWith($0.mapError { $0 })
            }
        }
        return promise.futureResult.flatMapThrowing { try read($0) }
    }
}

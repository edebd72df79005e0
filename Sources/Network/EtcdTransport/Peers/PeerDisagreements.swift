//  Warnings about incompatible members: another cluster, another release, a wrong address.
//  Connection attempts repeat every 100 ms, but each warning is logged once a minute.

import EtcdHTTPClient
import Logging
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Callable from any thread.
final class PeerDisagreements: Sendable {
    private static let pauseMilliseconds: UInt64 = 60_000

    private struct Case: Hashable {
        let message: String
        let member: String
    }

    private let identity: PeerIdentity
    private let logger: Logger
    private let warnedAt = Locked<[Case: Instant]>([:])

    init(identity: PeerIdentity, logger: Logger) {
        self.identity = identity
        self.logger = logger
    }

    /// Logs that this member has rejected another member's request with the text `rejection`.
    func rejected(_ headers: HTTPHeaders, _ rejection: String, at now: Instant) {
        let from = headers.first(name: PeerHeader.from) ?? ""
        let message =
            switch rejection {
            case PeerRejection.clusterIDMismatch: "request cluster ID mismatch"
            case PeerRejection.lineageMismatch: "rejected request of a member with another history"
            case PeerRejection.incompatibleVersion: "failed to check version compatibility"
            default: "ignored streaming request; ID mismatch"
            }
        warn(
            message, rejection, about: from, now,
            [
                "remote-peer-server-name": "\(from)",
                "remote-peer-server-version": "\(headers.first(name: PeerHeader.version) ?? "")",
                "remote-peer-cluster-id": "\(headers.first(name: PeerHeader.clusterID) ?? "")",
                "remote-peer-urls": "\(headers.first(name: PeerHeader.peerURLs) ?? "")",
            ])
    }

    /// Logs that `peer` has rejected a request of this member with the text `rejection`.
    func rejected(
        by peer: MemberID, _ url: String, _ headers: HTTPHeaders, _ rejection: String,
        at now: Instant
    ) {
        let reason =
            rejection == PeerRejection.incompatibleVersion
            ? "server version incompatibility" : rejection
        warn(
            "request sent was ignored by remote peer due to \(reason)", rejection, about: "\(peer)",
            now,
            [
                "remote-peer-id": "\(peer)", "remote-peer-url": "\(url)",
                "remote-peer-cluster-id": "\(headers.first(name: PeerHeader.clusterID) ?? "")",
            ])
    }

    /// Logs that `peer` has rejected a POST of this member, if it is in another cluster. Programs
    /// look for this message of etcd.
    func note(_ response: HTTPClientResponse, of peer: MemberID, _ url: String, at now: Instant) {
        let rejection = PeerRejection.clusterIDMismatch
        guard response.status == 412, String(buffer: response.body).contains(rejection) else {
            return
        }
        let cluster = response.headers.first(name: PeerHeader.clusterID) ?? ""
        warn(
            "request sent was ignored due to \(rejection)", rejection, about: "\(peer)", now,
            [
                "remote-peer-id": "\(peer)", "remote-peer-url": "\(url)",
                "remote-peer-cluster-id": "\(cluster)",
            ])
    }

    private func warn(
        _ message: String, _ rejection: String, about member: String, _ now: Instant,
        _ metadata: Logger.Metadata
    ) {
        let isDue = warnedAt.withLock { warnedAt in
            warnedAt = warnedAt.filter {
                now < $0.value.advanced(byMilliseconds: Self.pauseMilliseconds)
            }
            let known = Case(message: message, member: member)
            // No cluster has more members than this limit, so further ids are invalid.
            guard warnedAt[known] == nil, warnedAt.count < PeerTransport.remotesMax else {
                return false
            }
            warnedAt[known] = now
            return true
        }
        guard isDue else { return }
        var metadata = metadata
        metadata["local-member-id"] = "\(identity.localID)"
        metadata["local-member-cluster-id"] = "\(identity.clusterIDText)"
        metadata["local-member-server-version"] = "\(identity.serverVersion)"
        metadata["error"] = "\(rejection)"
        metadata["recommended"] = Self.correction(rejection).map { "\($0)" }
        logger.warning("\(message)", metadata: metadata)
    }

    private static func correction(_ rejection: String) -> String? {
        switch rejection {
        case PeerRejection.clusterIDMismatch:
            "members of a new cluster need equal --initial-cluster and --initial-cluster-token; "
                + "one that joins a running cluster needs an empty data directory and "
                + "--initial-cluster-state existing"
        case PeerRejection.receiverMismatch:
            "compare the addresses in --initial-cluster, or those that member list shows, with the "
                + "--listen-peer-urls of each member"
        default: nil
        }
    }
}

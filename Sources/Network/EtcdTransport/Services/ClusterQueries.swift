//  HTTP requests for members and versions, before a member starts and while it leads
//  (Protocol/peer-and-disk.md 2 and 7).

package import EtcdHTTPClient
package import EtcdMembership
import EtcdNet
import JSON
package import NIOCore
import NIOHTTP1
package import Raft
package import RuntimeCore

/// The versions that a member reports.
package struct MemberVersions: Sendable {
    package let server: SemanticVersion
    /// `nil` until the cluster version is decided.
    package let cluster: SemanticVersion?
    package let program: PeerProgram
}

/// Requests to other members. A member that fails or exceeds `timeout`, which applies to each URL,
/// is skipped. Callable from any thread.
package struct ClusterQueries: Sendable {
    package let client: HTTPClient
    package let loop: any EventLoop
    /// The maximum length of a response, enough for hundreds of members.
    private static let bodyMax = 1 << 20

    package init(client: HTTPClient, loop: any EventLoop) {
        self.client = client
        self.loop = loop
    }

    /// Returns the member list from the first of `urls` that has one, or `nil` if none has.
    ///
    /// Ignores empty lists: a new member does not know the members until it has received the Raft
    /// log.
    package func members(from urls: [String], timeout: TimeAmount) async -> RunningCluster? {
        for url in urls {
            let response = await get("/members", at: url, timeout: timeout)
            if let cluster = response.flatMap(cluster(in:)) { return cluster }
        }
        return nil
    }

    private func cluster(in response: HTTPClientResponse) -> RunningCluster? {
        guard response.status == 200, let id = response.headers.first(name: "X-Etcd-Cluster-ID"),
            let clusterID = UInt64(id, radix: 16),
            let members = try? parseMemberList(bytes(of: response)), !members.isEmpty
        else { return nil }
        return RunningCluster(members: members, clusterID: clusterID)
    }

    package func versions(from urls: [String], timeout: TimeAmount) async -> MemberVersions? {
        try? await versions(from: urls[...], on: loop, timeout: timeout).get()
    }

    /// Returns the versions from the first URL that reports them. The future does not fail.
    package func versions(
        from urls: ArraySlice<String>, on loop: any EventLoop, timeout: TimeAmount
    ) -> EventLoopFuture<MemberVersions?> {
        guard let url = urls.first else { return loop.makeSucceededFuture(nil) }
        let request = HTTPClientRequest(origin: url, target: "/version")
        return client.execute(request, on: loop, timeout: timeout, maximumBody: Self.bodyMax)
            .map(versions(in:)).recover { _ in nil }
            .flatMap { found in
                if let found { return loop.makeSucceededFuture(found) }
                return versions(from: urls.dropFirst(), on: loop, timeout: timeout)
            }
    }

    @Sendable private func versions(in response: HTTPClientResponse) -> MemberVersions? {
        guard response.status == 200, let value = try? JSONValue.parse(bytes(of: response)),
            let server = value["etcdserver"]?.text.flatMap({ SemanticVersion($0) })
        else { return nil }
        return MemberVersions(
            server: server, cluster: value["etcdcluster"]?.text.flatMap { SemanticVersion($0) },
            program: PeerProgram(response.headers, release: server))
    }

    /// Returns whether a downgrade of the cluster is in progress, or false if no member responds.
    /// If the cluster needs the joining member for its quorum, no member can respond.
    package func isDowngrading(from urls: [String], timeout: TimeAmount) async -> Bool {
        for url in urls {
            if let response = await get("/downgrade/enabled", at: url, timeout: timeout) {
                return bytes(of: response).text.hasPrefix("true")
            }
        }
        return false
    }

    /// Returns the peer traffic that the first responding member reports at `/metrics`. `urls` are
    /// client URLs.
    package func traffic(from urls: [String], timeout: TimeAmount) async -> PeerTraffic? {
        for url in urls {
            guard let response = await fetch("/metrics", at: url, timeout, bodyMax: 16 << 20),
                let traffic = PeerTraffic(metrics: Array(response.body.readableBytesView))
            else { continue }
            return traffic
        }
        return nil
    }

    /// Returns the revisions that a member reports at `/metrics` after it has applied `index`;
    /// `nil` if none of its client URLs responds, or if it does not catch up within about a second.
    package func revisions(of member: Member, after index: LogIndex) async -> PeerRevisions? {
        func read(_ url: String) async -> PeerRevisions? {
            await fetch("/metrics", at: url, .seconds(2), bodyMax: 16 << 20).flatMap {
                PeerRevisions(metrics: Array($0.body.readableBytesView), of: member.id)
            }
        }
        for url in member.clientURLs {
            for _ in 0..<5 {
                guard let first = await read(url) else { break }
                // Only in a second response are the revisions certain to be as new as that index.
                if first.applied >= index { return await read(url) }
                try? await Task.sleep(for: .milliseconds(200))
            }
        }
        return nil
    }

    /// Asks the first member that responds at these client URLs whether it has a leader. Returns
    /// that member's ID if it has none. Returns `nil` if it has one, or if no member responds.
    package func memberWithoutLeader(at urls: [String], timeout: TimeAmount) async -> MemberID? {
        for url in urls {
            guard let response = await fetch("/metrics", at: url, timeout, bodyMax: 16 << 20)
            else { continue }
            let page = Array(response.body.readableBytesView)
            guard let report = PeerTraffic(metrics: page) else { continue }
            let lacksLeader = page.split(separator: UInt8(ascii: "\n")).contains {
                $0.elementsEqual("etcd_server_has_leader 0".utf8)
            }
            return lacksLeader ? report.member : nil
        }
        return nil
    }

    /// Returns whether the etcd process at `url` is the member with the ID `member`. That is not
    /// certain, because the host name in the URL may lead to another member.
    ///
    /// etcd does not report its ID on the peer port. So this requests a stream in the name of
    /// `member`, without naming a receiver. etcd rejects that with 412 if `member` is one of its
    /// peers, with 410 if `member` was removed, and with 404 if `member` is that etcd itself.
    package func isEtcd(at url: String, member: MemberID, clusterID: UInt64, timeout: TimeAmount)
        async -> Bool
    {
        let cluster = String(clusterID, radix: 16)
        let response = await fetch(
            "/raft/stream/message/\(member)", at: url, timeout,
            headers: ["X-Etcd-Cluster-ID": cluster, "X-Server-Version": "3.0.0"])
        return response?.status == 404
            && response?.headers.first(name: "X-Etcd-Cluster-ID") == cluster
    }

    /// The path at which a peer port has a ticket for MemberAdd. etcd does not have it.
    package static let ticketPath: String = "/members/ticket"

    package func joinTicket(from url: String, timeout: TimeAmount) async -> String? {
        await get(Self.ticketPath, at: url, timeout: timeout).map { String(buffer: $0.body) }
    }

    private func get(_ target: String, at origin: String, timeout: TimeAmount) async
        -> HTTPClientResponse?
    {
        let response = await fetch(target, at: origin, timeout)
        return response?.status == 200 ? response : nil
    }

    private func fetch(
        _ target: String, at origin: String, _ timeout: TimeAmount, headers: HTTPHeaders = [:],
        bodyMax: Int = ClusterQueries.bodyMax
    ) async -> HTTPClientResponse? {
        let request = HTTPClientRequest(origin: origin, target: target, headers: headers)
        return try? await client.execute(request, on: loop, timeout: timeout, maximumBody: bodyMax)
            .get()
    }

    private func bytes(of response: HTTPClientResponse) -> Bytes {
        Bytes(Array(response.body.readableBytesView))
    }
}

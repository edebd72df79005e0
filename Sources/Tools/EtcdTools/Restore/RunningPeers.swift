//  Asks the other members whether they still serve, before a restore replaces their cluster.

import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdMembership
import EtcdProcessSupport
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore

/// The peers that have responded on their peer ports, which needs no user.
struct RunningPeers {
    struct Peer: Sendable {
        let url: String
        /// The cluster ID in hexadecimal, and the members of that cluster.
        let cluster: String
        let members: [Member]
        /// `nil` for etcd, which does not tell.
        let status: StatusResponse?
    }

    private static let timeout = TimeAmount.seconds(3)

    private(set) var peers: [Peer] = []
    /// The errors that leave open whether a peer serves, and whether it accepts connections.
    private(set) var doubts: [(error: String, listens: Bool)] = []

    /// Asks all `urls` at once, except the member's `own`.
    ///
    /// - Parameter restored: the ID of the restored cluster; `nil` while it is not known. Its
    ///   members are omitted while they still wait for this one.
    init(at urls: [String], own: [String], restored: String?, tls: TLSSettings?) async {
        var options = tls.map { TLSOptions($0) } ?? TLSOptions()
        options.dials = true
        let requests = Set(urls).subtracting(own).sorted().map { url in
            (url, Task { [options] in try await Self.ask(url, options) })
        }
        for (url, request) in requests {
            do {
                guard let peer = try await request.value else { continue }
                let isAwaited = peer.members.contains {
                    $0.clientURLs.isEmpty && $0.peerURLs.contains(where: own.contains)
                }
                if !isAwaited || peer.cluster != restored ?? peer.cluster { peers.append(peer) }
            } catch {
                if (error as? HTTPClientError)?.isRefusal != true {
                    doubts.append(("\(url): \(error)", await Self.listens(at: url)))
                }
            }
        }
    }

    /// Tells a lost machine from a peer that is slow, or that rejects this member's certificate.
    private static func listens(at url: String) async -> Bool {
        guard let url = try? ConfigURL.list(url).first else {
            return false
        }
        let channel = try? await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connectTimeout(timeout).connect(host: url.host, port: Int(url.port)).get()
        channel?.close(promise: nil)
        return channel != nil
    }

    /// Returns `nil` if the process at `url` does not run as a member, or waits for a restore.
    private static func ask(_ url: String, _ tls: TLSOptions) async throws -> Peer? {
        let loops = MultiThreadedEventLoopGroup.singleton
        let client = HTTPClient(loops: loops, tls: try TLSContext(tls))
        defer { client.shutdown() }
        func get(_ target: String) async throws -> (response: HTTPClientResponse, body: Bytes) {
            let response = try await client.execute(
                HTTPClientRequest(origin: url, target: target), on: loops.next(), timeout: timeout,
                maximumBody: 1 << 20
            ).get()
            return (response, Bytes(Array(buffer: response.body)))
        }
        let list = try await get("/members")
        guard let cluster = list.response.headers.first(name: "X-Etcd-Cluster-ID"),
            let members = try? parseMemberList(list.body), !members.isEmpty
        else { return nil }
        let wait = MemberWait(text: try await get(MemberWait.path).body.text[...])
        if wait?.situation == .lostData { return nil }
        let status = try await get("/members/status")
        return Peer(
            url: url, cluster: cluster, members: members,
            status: status.response.status == 200 ? try StatusResponse(decoding: status.body) : nil)
    }

    /// The highest revision that a peer has reported.
    var revision: Int64? { peers.compactMap { $0.status?.header?.revision }.max() }

    /// Throws if a peer has a leader, if a quorum of its cluster has responded, or if a peer that
    /// runs cannot be asked.
    func requireNoQuorum() throws(ToolError) {
        let serving = peers.filter { peer in
            if let status = peer.status, status.leader != 0 { return true }
            let voters = peer.members.filter { !$0.isLearner }
            let running = peers.filter { $0.cluster == peer.cluster }.map(\.url)
            return 2 * voters.count { $0.peerURLs.contains(where: running.contains) } > voters.count
        }
        let finding: String
        if !serving.isEmpty {
            let urls = serving.map(\.url).joined(separator: ", ")
            finding =
                "the cluster still serves at \(urls)"
                + (revision.map { ", at revision \($0)" } ?? "")
        } else if let doubt = doubts.first(where: \.listens) {
            finding = "cannot tell whether the cluster still serves: \(doubt.error)"
        } else {
            return
        }
        throw ToolError(
            """
            \(finding). Nothing was changed.
            If only this member has failed, replace it, which loses nothing; see \
            members.md#replace-a-member.
            A restore discards all writes that the backup store lacks. To go back on purpose, \
            stop the members on all machines first, or add --discard-newer.
            """)
    }
}

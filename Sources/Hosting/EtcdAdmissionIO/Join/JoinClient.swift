//  Requests to the cluster of `--join`, over the client URLs of its members.

import EtcdAdmission
import EtcdClient
package import EtcdConfig
package import EtcdDataDirectory
import EtcdGRPC
import EtcdHTTPClient
import EtcdMembership
import EtcdNet
import EtcdProcessSupport
import EtcdProto
import EtcdStateMachine
import EtcdTLS
import EtcdTransport
import NIOCore
import Raft
import RuntimeCore
import RuntimePosix

/// A gRPC client for the cluster that this process joins. It calls only one member, so that each
/// decision rests on one view of one cluster. A write that fails may still have taken effect, so
/// the caller must then read the member list again, with a client for the next member.
struct JoinClient: Sendable {
    private static let timeout = TimeAmount.seconds(10)
    private static let reportTimeout = TimeAmount.seconds(2)
    private let client: Client
    /// An HTTP client that reads `/metrics` from the client ports of the members.
    private let metrics: ClusterQueries
    private let endpoints: [String]
    private let ownURLs: [String]
    private let requirement: TLSRequirement

    /// Calls `body` with a client, which is closed afterwards.
    static func withClient<Value: Sendable>(
        _ join: JoinSettings, _ config: ServerConfig, attempt: Int = 0, loop: any EventLoop,
        _ body: (JoinClient) async throws -> Value
    ) async throws -> Value {
        let client = try JoinClient(join, config, attempt: attempt, loop: loop)
        defer { client.close() }
        return try await body(client)
    }

    /// The caller must close the client.
    ///
    /// - Parameters:
    ///   - known: client URLs to try before those of `--join`. Plain-text URLs are left out if TLS
    ///     is required.
    ///   - attempt: the number of the attempt, which selects the endpoint.
    init(
        _ join: JoinSettings, _ config: ServerConfig, known: [String] = [], attempt: Int,
        loop: any EventLoop
    ) throws {
        ownURLs = config.advertiseClientURLs.map(\.text)
        requirement = TLSRequirement(join, config)
        endpoints = try Newcomer(join, config).endpoints(
            attempt: attempt, known: known.filter(requirement.permits), own: ownURLs)
        let settings = try ClientSettings([endpoints[0]], join, config)
        client = try Client(settings, loop: loop)
        metrics = ClusterQueries(
            client: HTTPClient(loops: loop, tls: try TLSContext(settings.tls)), loop: loop)
    }

    func close() {
        client.close()
        metrics.client.shutdown()
    }

    // MARK: Requests

    func members(linearizable: Bool) async throws(GRPCStatus) -> RunningCluster {
        let response = try await call(
            MemberListRequest(linearizable: linearizable))
        return RunningCluster(response.members, response.header)
    }

    /// Requests the members, the leader and the reports of all members.
    ///
    /// - Parameters:
    ///   - peers: for requests to the peer ports.
    ///   - links: returns the state of the connections to the members.
    func survey(
        peers: ClusterQueries, links: @Sendable (RunningCluster) async -> [MemberID: PeerLink]
    ) async throws(GRPCStatus) -> JoinSurvey {
        // The endpoint may be out of date: it may not have applied a removal yet, or still follow a
        // lost leader. Before etcd 3.5, the member list is not linearizable, so a read of a key
        // makes the endpoint catch up first.
        let endpoint = try await status()
        let release = SemanticVersion(endpoint.version) ?? .etcd37
        if release < .etcd35 {
            try await call(
                RangeRequest(key: Bytes("_"), keysOnly: true))
        }
        let cluster = try await members(linearizable: true)
        let leader = MemberID(try await status().leader)
        let leaderURLs = cluster.members.first { $0.id == leader }?.peerURLs ?? []
        let began = SystemClock().monotonic()
        async let versions = peers.versions(from: leaderURLs, timeout: Self.reportTimeout)
        async let reported = reports(of: cluster.members, peers: peers)
        let linked = await links(cluster)
        let version = await versions?.cluster?.settled ?? release
        var survey = JoinSurvey(
            time: began, cluster: cluster, leader: leader, reports: await reported, links: linked,
            hasLearners: version >= .etcd34)
        survey.databaseBytes = Int(clamping: endpoint.dbSize)
        if release.addsOnlyWithAllVoters, survey.reports.count < cluster.members.count - 1 {
            let states = await peers.survey(Question(urls: cluster.members.flatMap(\.peerURLs)))
                .reports
            // An endpoint that runs etcd-swift reports the release that it emulates, but it needs
            // only a quorum to add a member.
            survey.needsAllVoters = !cluster.members.contains { member in
                let isCalled =
                    member.id.rawValue == endpoint.header?.memberID
                    || member.clientURLs.contains(where: endpoints.contains)
                return isCalled && states[member].map { $0.isRunning && !$0.isEtcd } == true
            }
            survey.leaving = cluster.members.filter { states[$0]?.isLeaving == true }.map(\.id)
        }
        survey.time = SystemClock().monotonic()
        return survey
    }

    private func reports(of members: [Member], peers: ClusterQueries) async
        -> [MemberID: PeerTraffic]
    {
        let advertised = members.flatMap(\.clientURLs).filter(requirement.permits)
        var sources: [(peer: [String], client: [String])] = members.map { member in
            let others = member.clientURLs.filter { !ownURLs.contains($0) }
            return (member.peerURLs, others.filter(requirement.permits))
        }
        for url in endpoints where !advertised.contains(url) { sources.append(([], [url])) }
        let timeout = Self.reportTimeout
        let found = await concurrently(sources) { peer, client -> PeerTraffic? in
            let reports = await peers.survey(Question(urls: peer)).reports
            if let own = reports.first(where: { $0.member != .none }) {
                return PeerTraffic(member: own.member, receivedBytes: own.receivedBytes)
            }
            return await metrics.traffic(from: client, timeout: timeout)
        }
        var reports: [MemberID: PeerTraffic] = [:]
        for case let report? in found where members.contains(where: { $0.id == report.member }) {
            reports[report.member] = report
        }
        return reports
    }

    /// Returns the ID of the member at the first endpoint that responds, if that member has no
    /// leader. Needs no credentials.
    func memberWithoutLeader() async -> MemberID? {
        await metrics.memberWithoutLeader(at: endpoints, timeout: Self.reportTimeout)
    }

    /// - Parameter peers: for a ticket from a peer port, if only v2 authentication is enabled.
    func add(_ peerURLs: [String], isLearner: Bool, peers: ClusterQueries)
        async throws(GRPCStatus) -> (Member, RunningCluster)
    {
        let request = MemberAddRequest(peerURLs: peerURLs, isLearner: isLearner)
        let response: MemberAddResponse
        do throws(GRPCStatus) {
            response = try await call(request)
        } catch {
            guard error.message == ServerError.needsV2Root.text else { throw error }
            response = try await callWithTicket(request, peers: peers)
        }
        guard let member = response.member else {
            throw GRPCStatus(.internal, "the response to MemberAdd has no member")
        }
        return (Member(member), RunningCluster(response.members, response.header))
    }

    /// Sends a request with a ticket from the peer port of the endpoint's member.
    private func callWithTicket(_ request: MemberAddRequest, peers: ClusterQueries)
        async throws(GRPCStatus) -> MemberAddResponse
    {
        let list = try await call(MemberListRequest())
        let urls = list.members.first { $0.id == list.header?.memberID }?.peerURLs ?? []
        for url in urls {
            guard let ticket = await peers.joinTicket(from: url, timeout: Self.reportTimeout)
            else { continue }
            do throws(GRPCStatus) {
                let options = CallOptions(deadline: .now() + Self.timeout, token: ticket)
                return try await client.call(request.method, request, options: options)
            } catch {
                // A proxy may have chosen another member this time.
                if error.message != ServerError.needsV2Root.text { throw error }
            }
        }
        throw GRPCStatus(
            .unavailable,
            "v2 authentication is enabled, and the peer port \(urls.joined(separator: ",")) has "
                + "given no valid ticket")
    }

    func remove(_ id: MemberID) async throws(GRPCStatus) {
        try await call(
            MemberRemoveRequest(id: id.rawValue))
    }

    func promote(_ id: MemberID) async throws(GRPCStatus) {
        try await call(
            MemberPromoteRequest(id: id.rawValue))
    }

    /// Throws unless this client may change the membership. It lists the users, which needs the
    /// same permission and changes nothing.
    func checkPermission() async throws(GRPCStatus) { try await call(AuthUserListRequest()) }

    /// Returns the status of the endpoint. Throws if the endpoint is a learner.
    func status() async throws(GRPCStatus) -> StatusResponse {
        let response = try await call(StatusRequest())
        if response.isLearner { throw GRPCStatus(.learnerNotSupported, of: .etcd37) }
        return response
    }

    @discardableResult
    private func call<Request: ClientRequest>(
        _ request: Request
    ) async throws(GRPCStatus) -> Request.Response {
        try await client.call(request, timeout: JoinClient.timeout)
    }
}

extension JoinSettings {
    /// Returns the password in `--join-password-file`. May block.
    package func readPassword() throws(BootstrapError) -> String {
        do {
            return try PasswordText.read(file: try PosixFileSystem().readToEnd(passwordFile))
        } catch {
            throw BootstrapError("--join-password-file", cause: error, situation: .noLogin)
        }
    }
}

extension ClientSettings {
    /// Creates the settings with which this member calls the advertised client URLs of a peer.
    init(_ urls: [String], asMemberWith config: ServerConfig) throws {
        let permitted = urls.filter(TLSRequirement(config.joining, config).permits)
        if permitted.isEmpty {
            throw BootstrapError(description: "the peer has no usable client URL")
        }
        try self.init(permitted, config.joining, config)
    }

    fileprivate init(_ urls: [String], _ join: JoinSettings, _ config: ServerConfig)
        throws(BootstrapError)
    {
        self.init(endpoints: urls)
        tls = MemberTLS.optionsForClientPorts(config)
        if !join.user.isEmpty {
            user = ClientSettings.User(name: join.user, password: try join.readPassword())
        } else if let password = try? config.rootPassword?.read() {
            // It may be outdated, so the member's certificate comes first.
            user = ClientSettings.User(name: "root", password: password)
            logsInOnDemand = true
        }
    }
}

extension JoinFailure {
    /// Classifies the error of a request by comparing its message with the messages of etcd.
    init(_ status: GRPCStatus) {
        self.init(
            status.message, isUnavailable: [.unavailable, .deadlineExceeded].contains(status.code)
        ) { status.message == GRPCStatus($0, of: .etcd37).message }
    }
}

extension TLSRequirement {
    /// Requires TLS if the URLs of `--join` use it. If `--join` has no URLs and the member has a
    /// password, requires TLS if the member's own client URLs use it, so that the password is not
    /// sent in plain text in a TLS cluster.
    init(_ join: JoinSettings, _ config: ServerConfig) {
        let usesOwn = join.endpoints.isEmpty && (!join.user.isEmpty || config.rootPassword != nil)
        self.init(given: usesOwn ? config.advertiseClientURLs.map(\.text) : join.endpoints)
    }
}

extension Newcomer {
    init(_ join: JoinSettings, _ config: ServerConfig) {
        self.init(
            name: config.name, peerURLs: config.initialAdvertisePeerURLs.map(\.text),
            endpoints: join.endpoints, replaces: join.replaces, promotes: join.promotes,
            maxLearners: config.maxLearners, electionMilliseconds: config.electionMilliseconds)
    }
}

extension RunningCluster {
    fileprivate init(_ members: [ClusterMember], _ header: ResponseHeader?) {
        self.init(members: members.map { Member($0) }, clusterID: header?.clusterID ?? 0)
    }
}

extension Member {
    fileprivate init(_ member: ClusterMember) {
        self.init(
            id: MemberID(member.id), peerURLs: member.peerURLs, isLearner: member.isLearner,
            name: member.name, clientURLs: member.clientURLs)
    }
}

extension SemanticVersion {
    /// Whether this release of etcd rejects a new member with "unhealthy cluster" while any voter
    /// is down. A quorum suffices since 3.5.30 and 3.6.11.
    fileprivate var addsOnlyWithAllVoters: Bool {
        line == SemanticVersion.etcd36.line
            ? patch < 11 : self < SemanticVersion(major: 3, minor: 5, patch: 30)
    }
}

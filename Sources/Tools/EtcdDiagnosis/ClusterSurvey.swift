//  Measures a running cluster through etcd's standard interfaces.

import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore
import RuntimePosix

/// Collects the measurements of a running cluster for `diagnose`.
///
/// It sends each member a few requests whose cost does not depend on the amount of data. The
/// exceptions are one count of the keys, their hashes, and the sizes of prefixes when space is low.
struct ClusterSurvey: Sendable {
    /// The time between the two readings of the metrics.
    private static let window = Duration.seconds(2)
    /// That time for a cluster at rest, of which a longer one would tell no more.
    private static let shortWindow = Duration.milliseconds(250)

    private final class ClientTable: Sendable {
        let byEndpoint = Locked<[String: Client]>([:])
    }

    /// The client settings, without user name and password. The survey authenticates only once and
    /// reuses the token, because checking a password is slow.
    private(set) var settings: ClientSettings
    private let user: ClientSettings.User?
    let timeout: TimeAmount
    let comparesAll: Bool
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let tls: TLSContext
    let pages: ClientPages
    /// One client for each endpoint, so that a load balancer sends all calls to the same member.
    private let clients = ClientTable()

    /// - Parameters:
    ///   - timeout: for each request.
    ///   - comparesAll: whether to compare the keys of large databases, too.
    init(_ settings: ClientSettings, timeout: TimeAmount, comparesAll: Bool) throws(TLSError) {
        self.settings = settings
        self.settings.user = nil
        user = settings.user
        self.timeout = timeout
        self.comparesAll = comparesAll
        tls = try settings.makeTLS()
        pages = try ClientPages(settings, timeout: timeout)
    }

    func run() async -> Measurements {
        var survey = self
        let loginFailure = await survey.logIn()
        let found = await survey.measureCluster(loginFailure)
        pages.close()
        for client in clients.byEndpoint.withLock({ $0.values }) { client.close() }
        return found
    }

    /// Authenticates, if a user is given, and stores the token. Returns the error, or `nil`.
    private mutating func logIn() async -> GRPCStatus? {
        guard let user else { return nil }
        let survey = self
        // A member without a leader cannot authenticate clients, so ask only members that have one.
        let readings = await concurrently(settings.endpoints) { await survey.metrics(at: $0) }
        let leaders = readings.map { $0?.status?.leader }
        if leaders.contains(0), leaders.allSatisfy({ $0 ?? 0 == 0 }) {
            return GRPCStatus(.unavailable, "authentication is not possible without a leader")
        }
        let led = zip(settings.endpoints, leaders).filter { $1 == 1 }.map(\.0)
        let client = connect(led.isEmpty ? settings.endpoints : led)
        defer { client.close() }
        do throws(GRPCStatus) {
            let request = AuthenticateRequest(name: user.name, password: user.password)
            settings.token = try await client.call(request, timeout: timeout).token
        } catch {
            return GRPCStatus(error.code, "authentication: \(error.message)")
        }
        return nil
    }

    private func measureCluster(_ loginFailure: GRPCStatus?) async -> Measurements {
        var found = Measurements()
        found.now = Int(wallSeconds())
        let results = await concurrently(settings.endpoints) { await contact($0) }
        found.endpoints = results.compactMap { try? $0.get() }
        let silent = zip(settings.endpoints, results).compactMap { endpoint, result in
            if case .failure(let status) = result { (endpoint, status) } else { nil }
        }
        if !found.endpoints.isEmpty {
            let failures = Dictionary(silent.map { (settings.origin($0), $1) }) { first, _ in first
            }
            await findCopies(&found)
            await measureMembers(failures, loginFailure, &found)
        }
        let waiting = await WaitSurvey(settings, pages: pages).measure(
            silent: silent.map(\.0), &found)
        await explain(silent.filter { !waiting.contains($0.0) }, loginFailure, &found)
        let measured = found
        async let access = peerPortAccess(measured)
        found.certificates = await certificates(found.members)
        found.peerPortAccess = await access
        for member in found.responding { found.gaps += gaps(of: member, found.certificates) }
        return found
    }

    /// Records the endpoints of the command line that did not respond, each with its cause.
    private func explain(
        _ silent: [(String, GRPCStatus)], _ loginFailure: GRPCStatus?, _ found: inout Measurements
    ) async {
        // The endpoint of a member that is down has its own finding.
        let down = found.members.filter { $0.status == nil && $0.peerView == .disconnected }
            .flatMap(\.clientURLs)
        let others = silent.filter { !down.contains(settings.origin($0.0)) }
        let mistakes = await concurrently(others) { await mistake(at: $0.0, $0.1) }
        for ((endpoint, status), mistake) in zip(others, mistakes) {
            if status.isDenied {
                found.gaps.append(gap(endpoint, loginFailure ?? status, isEssential: true))
            } else if let mistake {
                found.gaps.append(mistake.gap(at: settings.origin(endpoint), status.message))
            } else if found.members.isEmpty || !found.hasAllMembers {
                found.unreachable.append((endpoint, status.message))
            } else {
                found.gaps.append(
                    Measurements.Gap(
                        subject: endpoint, reason: status.message,
                        step: "check that this is the client URL of a current member, and that "
                            + "no firewall blocks it; if so, read the member's log",
                        next: .client("member list"), isEssential: true))
            }
        }
    }

    /// Returns what could not be measured on a member, although it has responded.
    private func gaps(
        of member: Measurements.Member, _ certificates: [Measurements.Certificate]
    ) -> [Measurements.Gap] {
        let known = [
            ("health", "/health", member.hasHealthPage),
            ("metrics", "/metrics", member.metrics != nil),
            ("clock", "/version", member.clockLead != nil),
        ]
        // With --listen-client-http-urls, etcd serves HTTP only at URLs that it does not advertise.
        let servesHTTP = member.hasHealthPage || member.metrics != nil
        let unread = known.filter { !$0.2 }.map { subject, target, _ in
            let url = settings.origin(member.endpoint) + target
            return Measurements.Gap(
                subject: "the \(subject) of \(member.title)",
                reason: "cannot read \(url)" + (servesHTTP ? "" : "; the port serves only gRPC"),
                step: servesHTTP
                    ? "if a proxy or a load balancer is in between, use the "
                        + "client URL of the member itself" : nil,
                next: .shell("curl -isS \(url) | head"),
                isEssential: servesHTTP && subject != "clock" && member.read == .succeeded)
        }
        let unseen = (member.clientURLs + member.peerURLs).filter { url in
            url.hasPrefix("https://") && !certificates.contains { $0.place == url }
        }
        return unread
            + unseen.map { url in
                Measurements.Gap(
                    subject: "the certificate at \(url)",
                    reason: "the TLS handshake from this host fails",
                    next: .memberProgram("diagnose", member: member.title))
            }
    }

    /// Lists the members, and measures their status, metrics, alarms, leases and keys.
    ///
    /// - Parameter failures: the errors of endpoints that need not be tried again, by origin.
    private func measureMembers(
        _ failures: [String: GRPCStatus], _ loginFailure: GRPCStatus?, _ found: inout Measurements
    ) async {
        // If the endpoints belong to different clusters, examine the one with the most members.
        func rank(_ endpoint: Measurements.Endpoint) -> (Int, Int) {
            (endpoint.read == .succeeded ? 1 : 0, endpoint.listed?.count { $0.id != 0 } ?? 0)
        }
        guard let source = found.endpoints.max(by: { rank($0) < rank($1) }) else { return }
        let listed = await listMembers(at: source, loginFailure, &found)
        if listed.isEmpty { return }
        let given = found.endpoints
        let results = await concurrently(listed) {
            await measureMember($0, of: source.clusterID, given, failures)
        }
        found.members = results.map(\.member)
        found.endpoints += results.compactMap(\.endpoint).filter { reached in
            !given.contains { $0.address == reached.address }
        }
        found.endpoints += given.flatMap(\.others)
        found.ambiguousHosts = ambiguousHosts(memberCount: listed.count)
        let start = ContinuousClock.now
        let before = await readings(found.members)
        // Without a leader, these calls would only wait for their timeouts.
        let voters = found.responding.filter {
            found.hasAllMembers && !$0.isLearner && $0.status?.leader != 0
        }
        let server = voters.first { $0.read == .succeeded } ?? voters.first
        await measureAlarms(through: voters, &found)
        if let server, server.read == .succeeded {
            await measureContents(client(of: server.endpoint), loginFailure, &found)
        }
        // The calls above have changed some metrics themselves.
        let settled = await readings(found.members)
        try? await Task.sleep(until: min(.now + Self.shortWindow, start + Self.window))
        var after = await readings(found.members)
        if ContinuousClock.now < start + Self.window,
            !MetricsReading.showRest(settled, after, now: wallSeconds())
        {
            try? await Task.sleep(until: start + Self.window)
            after = await readings(found.members)
        }
        let seconds = (ContinuousClock.now - start) / .seconds(1)
        for place in found.members.indices {
            guard let latest = after[place], let earlier = before[place] else { continue }
            found.members[place].metrics = MemberMetrics(
                latest: latest, earlier: earlier, seconds: seconds)
            await measureAccess(&found.members[place])
        }
        found.derivePeerViews()
        await measureUsage(&found)
        if let server { await measurePrefixes(client(of: server.endpoint), &found) }
        if found.hasAllMembers { await measureHashes(&found) }
    }

    /// Returns the members that `source` lists. If it lists none, records why, and returns a member
    /// for each endpoint that has responded. Returns no members for a gRPC proxy.
    private func listMembers(
        at source: Measurements.Endpoint, _ loginFailure: GRPCStatus?, _ found: inout Measurements
    ) async -> [ClusterMember] {
        do throws(GRPCStatus) {
            let listed = try await client(of: source.address)
                .call(MemberListRequest(), timeout: timeout).members
            if listed.contains(where: { $0.id != 0 }) { return listed }
            found.gaps.append(
                Measurements.Gap(
                    subject: "the cluster",
                    reason: "the endpoint is a gRPC proxy, which hides the members",
                    next: .again("--endpoints URLS-OF-MEMBERS"), isEssential: true))
            return []
        } catch {
            let other: Finding.Command =
                source.status.isLearner
                ? .again("--endpoints URL-OF-A-VOTER") : .client("member list")
            found.gaps.append(
                Measurements.Gap(
                    subject: "members, alarms, leases and keys",
                    reason: (error.isDenied ? loginFailure ?? error : error).message,
                    next: error.isDenied ? Self.loginCommand : other, isEssential: true))
        }
        found.hasAllMembers = false
        var seen: Set<UInt64> = []
        return found.endpoints.filter { seen.insert($0.memberID).inserted }.map { endpoint in
            let url = settings.origin(endpoint.address)
            return ClusterMember(
                id: endpoint.memberID, name: url, clientURLs: [url],
                isLearner: endpoint.status.isLearner)
        }
    }

    /// Reads the metrics of each member. Discards those that a load balancer has taken from another
    /// member.
    private func readings(_ members: [Measurements.Member]) async -> [MetricsReading?] {
        await concurrently(members) { member in
            guard member.status != nil, let reading = await metrics(at: member.endpoint),
                reading.memberID ?? member.id == member.id
            else { return nil }
            return reading
        }
    }

    // MARK: Calls

    static let loginCommand = Finding.Command.again("--user root")

    /// Returns `nil` unless the endpoint responds with the metrics of a member.
    func metrics(at endpoint: String) async -> MetricsReading? {
        guard let page = await pages.get("/metrics", at: endpoint), page.status == 200 else {
            return nil
        }
        let reading = MetricsReading(String(buffer: page.body))
        return reading["etcd_server_has_leader"] == nil ? nil : reading
    }

    func wallSeconds() -> Double {
        Double(SystemClock().now().wall.unixNanoseconds) / 1e9
    }

    /// Returns the gap that a failed call leaves.
    func gap(_ subject: String, _ status: GRPCStatus, isEssential: Bool = false) -> Measurements.Gap
    {
        Measurements.Gap(
            subject: subject, reason: status.message,
            next: status.isDenied ? Self.loginCommand : .client("endpoint health"),
            isEssential: isEssential)
    }

    /// Returns the client of one endpoint, which stays open until the survey ends.
    func client(of endpoint: String) -> Client {
        clients.byEndpoint.withLock { clients in
            let client = clients[endpoint] ?? connect([endpoint])
            clients[endpoint] = client
            return client
        }
    }

    /// Returns a new client, which the caller must close.
    func connect(_ endpoints: [String]) -> Client {
        var settings = settings.with(endpoints: endpoints)
        settings.isProbe = true
        return Client(settings, tls: tls, loop: loop)
    }
}

//  Measures a running cluster through etcd's standard interfaces.

import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import JSON
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore
import RuntimePosix

/// Collects the measurements of a running cluster for `diagnose`.
///
/// It sends each member a few requests whose cost does not depend on the amount of data. The two
/// exceptions have limits: the hashes of the keys, and the sizes of prefixes when space is low.
struct ClusterSurvey: Sendable {
    /// If the cluster has at least this many leases, a sample of them is checked for attached keys.
    static let manyLeases = 1_000
    private static let examinedLeases = 32
    /// The time between the two readings of the metrics.
    private static let window = Duration.seconds(2)
    /// The largest database whose keys are compared without `--compare`. A member reads its whole
    /// database to compute the hash.
    private static let comparedBytesMax: Int64 = 256 << 20
    private static let tokenAttempts = 10
    private static let tokenPause = Duration.milliseconds(100)

    /// An endpoint that responded.
    private struct Contact: Sendable {
        let endpoint: String
        let status: StatusResponse
        /// Why the call Status was refused, if `status` is made from the metrics.
        var refusal: GRPCStatus?
    }

    /// The client settings, without user name and password. The survey authenticates only once and
    /// reuses the token, because checking a password is slow.
    private(set) var settings: ClientSettings
    private let user: ClientSettings.User?
    let timeout: TimeAmount
    private let comparesAll: Bool
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let tls: TLSContext
    private let pages: ClientPages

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
        let contacts = results.compactMap { try? $0.get() }
        let silent = zip(settings.endpoints, results).compactMap { endpoint, result in
            if case .failure(let status) = result { (endpoint, status) } else { nil }
        }
        if !contacts.isEmpty {
            let failures = Dictionary(silent.map { (settings.origin($0), $1) }) { first, _ in first
            }
            await measureMembers(contacts, failures, loginFailure, &found)
        }
        let explained = await WaitSurvey(settings, pages: pages).measure(
            silent: silent.map(\.0), &found)
        // The endpoint of a member that is down has its own finding.
        let down = found.members.filter { $0.status == nil }.flatMap(\.clientURLs)
        for (endpoint, status) in silent where !explained.contains(endpoint) {
            if status.isDenied {
                found.gaps.append(gap(endpoint, loginFailure ?? status))
            } else if found.members.isEmpty || !found.hasAllMembers {
                found.unreachable.append((endpoint, status.message))
            } else if !down.contains(settings.origin(endpoint)) {
                found.gaps.append(gap(endpoint, status))
            }
        }
        let measured = found
        async let access = peerPortAccess(measured)
        found.certificates = await certificates(found.members)
        found.peerPortAccess = await access
        found.endpointClusters = contacts.filter { $0.refusal == nil }.map {
            ($0.endpoint, $0.status.header?.clusterID ?? 0)
        }
        for member in found.members where member.isSkipped {
            let endpoints = (settings.endpoints + member.clientURLs).joined(separator: ",")
            found.gaps.append(
                Measurements.Gap(
                    subject: member.title, reason: TLSRequirement.reason(member.clientURLs),
                    next: .program("diagnose --endpoints \(endpoints)")))
        }
        for member in found.responding { found.gaps += gaps(of: member, found.certificates) }
        return found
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
        let servesHTTP = known.contains { $0.2 }
        let unread = known.filter { !$0.2 }.map { subject, target, _ in
            let url = settings.origin(member.endpoint) + target
            return Measurements.Gap(
                subject: "the \(subject) of \(member.title)",
                reason: "cannot read \(url)" + (servesHTTP ? "" : "; the port serves only gRPC"),
                next: .shell("curl -isS \(url) | head"),
                isEssential: servesHTTP && subject != "clock")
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
        _ contacts: [Contact], _ failures: [String: GRPCStatus], _ loginFailure: GRPCStatus?,
        _ found: inout Measurements
    ) async {
        // The client uses only members that have responded, and if possible have a leader, so that
        // its calls succeed while others are down or cut off.
        let led = contacts.filter { $0.status.leader != 0 && $0.refusal == nil }
        let client = connect((led.isEmpty ? contacts : led).map(\.endpoint))
        var listed: [ClusterMember] = []
        do throws(GRPCStatus) {
            listed = try await client.call(MemberListRequest(), timeout: timeout).members
        } catch {
            var missing = gap("the list of members", error)
            if error.isDenied {
                missing = Measurements.Gap(
                    subject: "members, alarms, leases and keys",
                    reason: (loginFailure ?? error).message, next: Self.loginCommand)
            }
            missing.isEssential = true
            found.gaps.append(missing)
            found.hasAllMembers = false
            for contact in contacts {
                let id = contact.status.header?.memberID ?? 0
                let url = settings.origin(contact.endpoint)
                if listed.contains(where: { $0.id == id }) { continue }
                listed.append(
                    ClusterMember(
                        id: id, name: url, clientURLs: [url], isLearner: contact.status.isLearner))
            }
        }
        if listed.allSatisfy({ $0.id == 0 }) {
            found.gaps.append(
                Measurements.Gap(
                    subject: "the cluster",
                    reason: "the endpoint is a gRPC proxy, which hides the members",
                    next: .program("diagnose --endpoints URLS-OF-MEMBERS")))
            return client.close()
        }
        found.members = await concurrently(listed) { await measureMember($0, contacts, failures) }
        let start = ContinuousClock.now
        let before = await readings(found.members)
        // Without a leader, these calls would only wait for their timeouts.
        let servesCalls =
            found.hasAllMembers && found.responding.contains { $0.status?.leader != 0 }
        if servesCalls {
            await measureAlarms(client, &found)
            await measureLeases(client, &found)
        }
        try? await Task.sleep(until: start + Self.window)
        let after = await readings(found.members)
        let seconds = (ContinuousClock.now - start) / .seconds(1)
        for place in found.members.indices {
            guard let latest = after[place], let earlier = before[place] else { continue }
            found.members[place].metrics = MemberMetrics(
                latest: latest, earlier: earlier, seconds: seconds)
        }
        if servesCalls { await measurePrefixes(client, &found) }
        if found.hasAllMembers { await measureHashes(&found) }
        client.close()
    }

    // MARK: Members

    private func contact(_ endpoint: String) async -> Result<Contact, GRPCStatus> {
        let client = connect([endpoint])
        var result = await status(client, endpoint)
        // The member may not have applied the entry that created the token yet.
        for _ in 0..<Self.tokenAttempts where !settings.token.isEmpty {
            guard case .failure(let status) = result, status.code == .unauthenticated else { break }
            try? await Task.sleep(for: Self.tokenPause)
            result = await self.status(client, endpoint)
        }
        client.close()
        // A member that is cut off from the leader never learns the token. Use its metrics instead.
        if case .failure(let refusal) = result, refusal.isDenied,
            let status = await metrics(at: endpoint)?.status
        {
            return .success(Contact(endpoint: endpoint, status: status, refusal: refusal))
        }
        return result
    }

    private func status(
        _ client: Client, _ endpoint: String
    ) async -> Result<Contact, GRPCStatus> {
        do throws(GRPCStatus) {
            let status = try await client.call(
                StatusRequest(), timeout: timeout)
            return .success(Contact(endpoint: endpoint, status: status))
        } catch {
            return .failure(error)
        }
    }

    private func measureMember(
        _ listed: ClusterMember, _ contacts: [Contact], _ failures: [String: GRPCStatus]
    ) async -> Measurements.Member {
        var member = Measurements.Member(id: listed.id)
        member.name = listed.name
        member.isLearner = listed.isLearner
        member.clientURLs = listed.clientURLs
        member.peerURLs = listed.peerURLs
        func note(_ contact: Contact) {
            member.endpoint = contact.endpoint
            member.status = contact.status
            member.isSeenWithoutLogin = contact.refusal != nil
        }
        contacts.first { $0.status.header?.memberID == listed.id }.map(note)
        let urls = listed.clientURLs.filter(settings.permits)
        member.isSkipped = member.status == nil && urls.isEmpty && !listed.clientURLs.isEmpty
        for url in urls where member.status == nil {
            if let failure = failures[url] {
                member.failure = failure.message
                continue
            }
            switch await contact(url) {
            case .failure(let status): member.failure = status.message
            case .success(let reached) where reached.status.header?.memberID == listed.id:
                note(reached)
            case .success: member.failure = "another member responds at its client URL \(url)"
            }
        }
        if member.status != nil { await measurePages(&member) }
        return member
    }

    private func measurePages(_ member: inout Measurements.Member) async {
        if let health = await pages.get("/health", at: member.endpoint) {
            member.hasHealthPage = true
            let report = try? JSONValue.parse(Bytes(Array(health.body.readableBytesView)))
            if health.status != 200 || report?["health"]?.text != "true" {
                let reason = report?["reason"]?.text ?? ""
                member.healthError =
                    reason.isEmpty
                    ? "status \(health.status) \(String(buffer: health.body))" : reason
            }
        }
        if member.healthError.isEmpty {
            member.healthError = member.status?.errors.joined(separator: "; ") ?? ""
        }
        // The clock is measured over an open connection, so that the time to connect does not
        // distort it.
        let sent = wallSeconds()
        let version = await pages.get("/version", at: member.endpoint)
        guard let date = version?.headers.first(name: "Date"),
            let second = HTTPDate.seconds(date).map({ Double($0) })
        else { return }
        // The header omits the fraction of the second.
        member.clockLead = second - wallSeconds()...second + 1 - sent
    }

    private func readings(_ members: [Measurements.Member]) async -> [MetricsReading?] {
        await concurrently(members) { member in
            member.status == nil ? nil : await metrics(at: member.endpoint)
        }
    }

    private func metrics(at endpoint: String) async -> MetricsReading? {
        guard let page = await pages.get("/metrics", at: endpoint), page.status == 200 else {
            return nil
        }
        return MetricsReading(String(buffer: page.body))
    }

    private func wallSeconds() -> Double {
        Double(SystemClock().now().wall.unixNanoseconds) / 1e9
    }

    // MARK: Data

    private func measureAlarms(_ client: Client, _ found: inout Measurements) async {
        do throws(GRPCStatus) {
            let response = try await client.call(
                AlarmRequest(), timeout: timeout)
            found.alarms = response.alarms
        } catch {
            found.gaps.append(gap("alarms", error))
        }
    }

    private func measureLeases(_ client: Client, _ found: inout Measurements) async {
        do throws(GRPCStatus) {
            let response = try await client.call(
                LeaseLeasesRequest(), timeout: timeout)
            let all = response.leases
            found.leases.count = all.count
            guard all.count >= Self.manyLeases else { return }
            for place in stride(from: 0, to: all.count, by: all.count / Self.examinedLeases + 1) {
                let lease = try await client.call(
                    LeaseTimeToLiveRequest(id: all[place].id, keys: true), timeout: timeout)
                // The lease has expired since it was listed.
                if lease.ttl < 0 { continue }
                found.leases.sampled += 1
                if lease.keys.isEmpty { found.leases.unused.append(lease.id) }
            }
        } catch {
            found.gaps.append(gap("leases", error))
        }
    }

    private func measurePrefixes(_ client: Client, _ found: inout Measurements) async {
        let isFull = found.alarms.contains { $0.alarm == .nospace }
        guard isFull || found.space?.share ?? 0 >= Space.watchedShare else { return }
        do {
            let sample = PrefixSample { request in
                try await client.call(
                    request, timeout: timeout)
            }
            found.prefixes = try await PrefixSize.largest { try await sample.sizes(below: $0) }
        } catch {
            let status = error as? GRPCStatus ?? GRPCStatus(.unknown, "\(error)")
            found.gaps.append(gap("keys", status))
        }
    }

    /// Asks each member for the hash of its keys. Asks one member at a time, so that only one is
    /// slowed down.
    private func measureHashes(_ found: inout Measurements) async {
        let statuses = found.responding.compactMap(\.status)
        let size = statuses.map(\.dbSizeInUse).max() ?? 0
        guard statuses.count > 1 else { return }
        guard comparesAll || size <= Self.comparedBytesMax else {
            found.uncomparedBytes = size
            return
        }
        let revision = statuses.compactMap(\.header?.revision).min() ?? 0
        for place in found.members.indices where found.members[place].status != nil {
            let client = connect([found.members[place].endpoint])
            do throws(GRPCStatus) {
                found.members[place].hash = try await client.call(
                    HashKVRequest(revision: revision),
                    timeout: timeout)
            } catch {
                let isCompacted = error.code == .outOfRange
                if !isCompacted {
                    found.gaps.append(gap("the hash of \(found.members[place].title)", error))
                }
            }
            client.close()
        }
    }

    // MARK: Calls

    static let loginCommand = Finding.Command.program("diagnose --user root")

    private func gap(_ subject: String, _ status: GRPCStatus) -> Measurements.Gap {
        let endpoints = settings.endpoints.map { settings.origin($0) }.joined(separator: ",")
        return Measurements.Gap(
            subject: subject, reason: status.message,
            next: status.isDenied
                ? Self.loginCommand : .program("healthcheck --endpoints \(endpoints)"))
    }

    private func connect(_ endpoints: [String]) -> Client {
        Client(settings.with(endpoints: endpoints), tls: tls, loop: loop)
    }
}

extension GRPCStatus {
    /// Whether the user lacks a permission or is not authenticated.
    fileprivate var isDenied: Bool {
        [.permissionDenied, .unauthenticated, .invalidArgument].contains(code)
    }
}

/// Runs `body` for all elements concurrently, and returns the results in the order of the elements.
func concurrently<Element: Sendable, Result: Sendable>(
    _ elements: [Element], _ body: @escaping @Sendable (Element) async -> Result
) async -> [Result] {
    await withTaskGroup(of: (Int, Result).self) { group in
        for (place, element) in elements.enumerated() {
            group.addTask { (place, await body(element)) }
        }
        return await group.reduce(into: []) { $0.append($1) }
    }.sorted { $0.0 < $1.0 }.map(\.1)
}

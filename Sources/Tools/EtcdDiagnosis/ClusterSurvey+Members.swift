//  Finds out which member responds at an endpoint, and whether it serves.

import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdToolSupport
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore
import RuntimePosix

extension ClusterSurvey {
    private static let tokenAttempts = 10
    private static let tokenPause = Duration.milliseconds(100)
    private static let sampledConnections = 8

    // MARK: Endpoints

    /// Requests the status of an endpoint and its member list, and tries a linearizable read.
    func contact(_ address: String) async -> Result<Measurements.Endpoint, GRPCStatus> {
        let first = await identify(address)
        guard case .success(var endpoint) = first else { return first }
        let client = client(of: address)
        // A learner serves neither call.
        if !endpoint.status.isLearner {
            let read = await read(client)
            // The read may have waited for an election, or for the member to catch up.
            if read == .succeeded, case .success(let later) = await identify(address) {
                endpoint = later
            }
            endpoint.read = read
            endpoint.listed = try? await client.call(MemberListRequest(), timeout: timeout).members
        }
        if !endpoint.isSeenWithoutLogin { await findOthers(at: &endpoint) }
        return .success(endpoint)
    }

    /// Opens further connections to an endpoint, which a load balancer sends to other processes.
    private func findOthers(at endpoint: inout Measurements.Endpoint) async {
        let before = await calls(at: endpoint)
        var known = [endpoint]
        for _ in 0..<Self.sampledConnections {
            let client = connect([endpoint.address])
            defer { client.close() }
            guard let status = try? await client.call(StatusRequest(), timeout: timeout) else {
                endpoint.isUnreliable = true
                return
            }
            var other = Measurements.Endpoint(address: endpoint.address, status: status)
            if known.contains(where: other.hasSameIDs) { continue }
            if !status.isLearner { other.read = await read(client) }
            known.append(other)
            endpoint.others.append(other)
        }
        guard !endpoint.isBalanced, let before, let after = await calls(at: endpoint) else {
            return
        }
        endpoint.hasCopies = after - before < Double(Self.sampledConnections)
    }

    /// Returns how many Status calls the member at an endpoint has received; `nil` if that is not
    /// known.
    private func calls(at endpoint: Measurements.Endpoint) async -> Double? {
        let reading = await metrics(at: endpoint.address)
        return reading?.memberID == endpoint.memberID ? reading?.statusCalls : nil
    }

    private func identify(_ address: String) async -> Result<Measurements.Endpoint, GRPCStatus> {
        var result = await status(at: address)
        // The member may not have applied the entry that created the token yet.
        for _ in 0..<Self.tokenAttempts where !settings.token.isEmpty {
            guard case .failure(let status) = result, status.code == .unauthenticated else { break }
            try? await Task.sleep(for: Self.tokenPause)
            result = await self.status(at: address)
        }
        // A member that is cut off from the leader never learns the token. Use its metrics instead.
        if case .failure(let refusal) = result, refusal.isDenied,
            let status = await metrics(at: address)?.status
        {
            return .success(.init(address: address, status: status, isSeenWithoutLogin: true))
        }
        return result.map { .init(address: address, status: $0) }
    }

    private func status(at address: String) async -> Result<StatusResponse, GRPCStatus> {
        do throws(GRPCStatus) {
            var status = try await client(of: address).call(StatusRequest(), timeout: timeout)
            // etcd 3.3 has neither field.
            if status.raftAppliedIndex == 0, status.dbSizeInUse == 0 {
                status.raftAppliedIndex = status.raftIndex
                status.dbSizeInUse = status.dbSize
            }
            return .success(status)
        } catch {
            return .failure(error)
        }
    }

    /// Tries a linearizable read. A member checks the user and the permissions only after a quorum
    /// has confirmed the read, so a denial counts as success. By then, it must also know the token.
    private func read(_ client: Client) async -> Measurements.Probe {
        do throws(GRPCStatus) {
            try await client.call(
                RangeRequest(key: Bytes("health"), countOnly: true), timeout: timeout)
            return .succeeded
        } catch {
            return error.isDenied && error.code != .unauthenticated
                ? .succeeded : .failed(error.message)
        }
    }

    /// Finds the endpoints that have the same member ID and cluster ID, but lead to different
    /// processes. That happens if a backup is restored on several machines with the same flags.
    func findCopies(_ found: inout Measurements) async {
        found.copies = found.endpoints.filter(\.hasCopies)
        let direct = found.endpoints.filter { !$0.isBalanced }
        for endpoint in direct {
            guard let first = direct.first(where: endpoint.hasSameIDs),
                first.address != endpoint.address
            else { continue }
            let isSame = await isSameProcess(first, endpoint)
            if isSame == false {
                let isNew = !found.copies.contains { $0.address == first.address }
                found.copies += isNew ? [first, endpoint] : [endpoint]
            } else if isSame == nil {
                found.gaps.append(
                    Measurements.Gap(
                        subject: endpoint.address,
                        reason: "it has the member ID of \(first.address), and without the metrics "
                            + "it is unknown whether both lead to the same process",
                        step: "give one endpoint for each member; two machines must never have "
                            + "the same member ID",
                        next: .client("endpoint status"), isEssential: true))
            }
        }
    }

    /// Makes a call to `one`, and returns whether `other` has counted it, too; `nil` if the counts
    /// cannot be read. This tells two processes apart even if they have the same keys.
    private func isSameProcess(_ one: Measurements.Endpoint, _ other: Measurements.Endpoint) async
        -> Bool?
    {
        guard let before = await calls(at: other) else { return nil }
        _ = await status(at: one.address)
        guard let own = await calls(at: one), let after = await calls(at: other) else { return nil }
        return before < own && own <= after
    }

    /// Returns the given host names that have more IPv4 or IPv6 addresses than there are members.
    /// A client uses only the first address that works, so the others were not examined.
    func ambiguousHosts(memberCount: Int) -> [String] {
        settings.endpoints.compactMap { try? ConfigURL(settings.origin($0)) }
            .filter(\.hostNeedsAddress).map(\.host).filter { host in
                Dictionary(grouping: Set(HostAddresses.resolve(host))) { $0.contains(":") }
                    .values.contains { $0.count > memberCount }
            }
    }

    // MARK: Members

    /// Measures a member at a given endpoint or, if none leads to it, at an advertised client URL.
    ///
    /// - Parameter failures: the errors of endpoints that need not be tried again, by origin.
    func measureMember(
        _ listed: ClusterMember, of clusterID: UInt64?, _ given: [Measurements.Endpoint],
        _ failures: [String: GRPCStatus]
    ) async -> (member: Measurements.Member, endpoint: Measurements.Endpoint?) {
        var member = Measurements.Member(id: listed.id)
        member.name = listed.name
        member.isLearner = listed.isLearner
        member.clientURLs = listed.clientURLs
        member.peerURLs = listed.peerURLs
        func isInCluster(_ endpoint: Measurements.Endpoint) -> Bool {
            clusterID == nil || endpoint.clusterID ?? clusterID == clusterID
        }
        let own = given.filter { $0.memberID == listed.id && isInCluster($0) }
        var found = own.first { !$0.isBalanced } ?? own.first
        let urls = listed.clientURLs.filter(settings.permits)
        if urls.isEmpty { member.failure = TLSRequirement.reason(listed.clientURLs) }
        for url in urls where found?.isBalanced != false {
            if let failure = failures[url] {
                member.failure = failure.message
                continue
            }
            switch await contact(url) {
            case .failure(let status): member.failure = status.message
            case .success(let other) where !isInCluster(other):
                member.isReplaced = true
                member.failure = "a member of another cluster responds at its client URL \(url)"
            case .success(let other) where other.memberID != listed.id:
                member.failure = "another member responds at its client URL \(url)"
            case .success(let reached): found = reached
            }
        }
        guard let endpoint = found else { return (member, nil) }
        member.endpoint = endpoint.address
        member.status = endpoint.status
        member.read = endpoint.read
        member.isSeenWithoutLogin = endpoint.isSeenWithoutLogin
        await measureHealth(&member)
        member.clockLead = await clockLead(at: endpoint.address)
        member.hasForceFlag = await hasForceFlag(at: endpoint.address)
        return (member, endpoint)
    }

    /// Measures what the metrics of a member do not tell about its clients and its v2 keys.
    func measureAccess(_ member: inout Measurements.Member) async {
        if member.metrics?.latest.lockouts.isEmpty == false,
            let page = await pages.get(
                "/debug/lockouts", at: member.endpoint, token: settings.token)
        {
            member.lockouts = MetricsReading(String(buffer: page.body)).lockouts
        }
        // Error 100 means that the key does not exist, and so that the read was permitted.
        guard member.runsEtcd,
            await json("/v2/keys/_diagnose", at: member.endpoint)?["message"]?.text
                == "Key not found"
        else { return }
        let client = connect([member.endpoint])
        defer { client.close() }
        // etcd checks for enabled authentication first, and compares no password for this name.
        do throws(GRPCStatus) {
            try await client.call(AuthenticateRequest(name: "", password: ""), timeout: timeout)
        } catch {
            member.hasOpenV2Keys = error.message.contains("authentication failed")
        }
    }

    private func measureHealth(_ member: inout Measurements.Member) async {
        member.healthError = member.status?.errors.joined(separator: "; ") ?? ""
        // Any other page comes from a proxy, or from a port that serves only gRPC.
        guard let report = await json("/health", at: member.endpoint),
            let health = report["health"]?.text
        else { return }
        member.hasHealthPage = true
        guard health != "true" else { return }
        let reason = report["reason"]?.text ?? ""
        member.healthError = reason.isEmpty ? "health is \(health)" : reason
    }

    /// Measures the clock over an open connection, so that the time to connect does not distort it.
    private func clockLead(at endpoint: String) async -> ClosedRange<Double>? {
        let sent = wallSeconds()
        let version = await pages.get("/version", at: endpoint)
        guard let date = version?.headers.first(name: "Date"),
            let second = HTTPDate.seconds(date).map({ Double($0) })
        else { return nil }
        // The header omits the fraction of the second.
        return second - max(sent, wallSeconds())...second + 1 - sent
    }

    /// Looks for `--force-new-cluster` in the command line, which is all that etcd shows of its
    /// settings.
    private func hasForceFlag(at endpoint: String) async -> Bool {
        guard case .array(let words)? = await json("/debug/vars", at: endpoint)?["cmdline"] else {
            return false
        }
        return words.compactMap(\.text).contains { word in
            ["force-new-cluster", "force-new-cluster=true"].contains(word.drop { $0 == "-" })
        }
    }

    private func json(_ target: String, at endpoint: String) async -> JSONValue? {
        guard let page = await pages.get(target, at: endpoint) else { return nil }
        return try? JSONValue.parse(Bytes(Array(page.body.readableBytesView)))
    }
}

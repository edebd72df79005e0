//  The start of a member without data that asks its peers what to do: with
//  `--initial-cluster-state auto`, or to return under a new id.

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdMembership
import EtcdNet
import EtcdService
import EtcdTransport
import Logging
import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore
import RuntimePosix

extension BootstrapDecision {
    private static let pause = Duration.milliseconds(500)
    /// A failed join may have cost the cluster the check of a password.
    private static let pauseAfterJoin = Duration.seconds(3)
    private static let reminderMilliseconds: UInt64 = 60_000

    /// Executes the steps of `FormationPlan` until this process is a member. Creates no log.
    ///
    /// Throws only if a file or port cannot be used, or if the operator has removed the member.
    func formOrJoin(expected: [Member], origin: FormationPlan.Origin) async throws -> BootstrapMode
    {
        try rejectForce()
        let peerURLs = config.initialAdvertisePeerURLs.map(\.text)
        let plan = FormationPlan(
            name: config.name, peerURLs: peerURLs, expected: expected, origin: origin)
        let links = PeerLinkTest(peerURLs: peerURLs, serverVersion: ownVersion, offer: plan.offer)
        return try await serving(links) { try await follow(plan, links) }
    }

    private func follow(_ plan: FormationPlan, _ links: PeerLinkTest) async throws -> BootstrapMode
    {
        let clock = SystemClock()
        var plan = plan
        var reminders: [String: Instant] = [:]
        while true {
            let states = await queries.states(
                at: plan.peers + links.callerURLs, withRemoved: true, timeout: Self.joinTimeout)
            let reason: String
            var pause = Self.pause
            switch plan.nextStep(states, now: clock.now().wall) {
            case .wait(let text): reason = text
            case .form(let local, let members):
                logger.info("forming a new cluster", metadata: ["local-member-id": "\(local.id)"])
                return .newCluster(local: local, initialMembers: members)
            case .start(let local, let members, let clusterID):
                try await checkNotRunning(local, clusterID: clusterID)
                return try existingCluster(local, members, clusterID: clusterID)
            case .join(let endpoints, let replaces, let clusterID):
                do {
                    let join = try settings(endpoints: endpoints, replaces: replaces)
                    return try await run(join, links, clusterID: clusterID)
                } catch let error as BootstrapError
                    where error.exitCode != BootstrapError.removed.exitCode
                {
                    reason = error.description
                    pause = Self.pauseAfterJoin
                }
            }
            let now = clock.monotonic()
            reminders = reminders.filter { now < $0.value }
            if reminders[reason] == nil {
                reminders[reason] = now.advanced(byMilliseconds: Self.reminderMilliseconds)
                logger.warning(
                    "waiting to form or join a cluster", metadata: ["reason": "\(reason)"])
            }
            discovery.systemd.starting(status: "waiting: \(reason)", moreSeconds: 60)
            try await Task.sleep(for: pause)
        }
    }

    /// Returns the settings of a join through client URLs that peers have named.
    private func settings(endpoints: [String], replaces: String) throws -> JoinSettings {
        var join = config.joining
        let permitted = endpoints.filter(TLSRequirement(join, config).permits)
        join.endpoints = permitted + join.endpoints.filter { !permitted.contains($0) }
        if join.endpoints.isEmpty {
            throw BootstrapError(description: TLSRequirement.reason(endpoints))
        }
        // An earlier start may have removed the former member already.
        let continues = try config.replacementFile.read() != nil
        join.replaces = replaces.isEmpty && continues ? config.name : replaces
        if let rejoin = try config.rejoin() { join.promotes = !rejoin.isLearner }
        return join
    }

    /// Throws unless the survey is of the expected cluster, and this member may return to it.
    func check(_ cluster: RunningCluster, isOf clusterID: UInt64) throws {
        guard cluster.clusterID == clusterID else {
            throw BootstrapError(
                description: "a client URL of a peer leads to another cluster; check "
                    + "--advertise-client-urls of all members")
        }
        guard let rejoin = try config.rejoin(), !rejoin.hasBegun else { return }
        let own = config.initialAdvertisePeerURLs.map(\.text)
        let isListed = cluster.members.contains {
            $0.id == rejoin.formerID || $0.peerURLs.contains(where: own.contains)
        }
        if !isListed { throw BootstrapError.removed }
    }
}

/// Serves the metrics ports of a process that is not a member yet: it is alive, and not ready.
struct WaitingProbes: HTTPHandler {
    func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        .ignore
    }

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let isLiveness = head.target.prefix { $0 != "?" } == "/livez"
        responder.respond(
            status: isLiveness ? 200 : 503, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: isLiveness ? "ok\n" : "not a member yet\n"))
    }
}

//  Chooses the endpoint of each call, and moves calls away from members that fail.

import EtcdNet
import EtcdTLS
import NIOCore

/// Dials all endpoints concurrently, and spreads calls over those that are ready. Use on one event
/// loop only.
final class Balancer {
    /// The interval at which waiting calls are checked. If there are several endpoints, they are
    /// checked at the same time.
    private static let tick = TimeAmount.milliseconds(50)
    /// The interval at which the endpoints are checked while no call waits.
    private static let idleTick = TimeAmount.milliseconds(250)

    private let settings: ClientSettings
    private let tls: TLSContext
    private let loop: any EventLoop
    private var endpoints: [Endpoint] = []
    /// Where the next search begins, so that endpoints with equal load are used round robin.
    private var position: Int
    private var waiting: [(call: ClusterCall, since: NIODeadline)] = []
    private var timer: (task: Scheduled<Void>, deadline: NIODeadline)?

    init(_ settings: ClientSettings, tls: TLSContext, loop: any EventLoop) {
        self.settings = settings
        self.tls = tls
        self.loop = loop
        position = Int.random(in: settings.endpoints.indices)
        use(settings.endpoints)
    }

    var endpointCount: Int { endpoints.count }

    /// Whether there are several endpoints, and one of them is ready or has not been probed yet.
    var hasAlternative: Bool {
        let now = NIODeadline.now()
        return endpoints.count > 1
            && endpoints.contains { [.ready, .unknown].contains($0.condition(at: now)) }
    }

    /// The error that says for each endpoint why it takes no calls.
    var fault: GRPCStatus {
        let now = NIODeadline.now()
        return GRPCStatus(.unavailable, endpoints.map { $0.fault(at: now) }.joined(separator: "; "))
    }

    /// Replaces the endpoints, which must not be empty. Connections to those that remain are kept.
    func use(_ addresses: [String]) {
        precondition(!addresses.isEmpty)
        var previous = endpoints
        endpoints = []
        for origin in addresses.map(settings.origin)
        where !endpoints.contains(where: { $0.origin == origin }) {
            let index = previous.firstIndex { $0.origin == origin }
            endpoints.append(index.map { previous.remove(at: $0) } ?? makeEndpoint(origin))
        }
        for endpoint in endpoints { endpoint.isProbed = endpoints.count > 1 }
        for endpoint in previous {
            endpoint.close(awaitsCalls: true)
            for call in endpoint.calls.values { call.move() }
        }
        refresh()
    }

    private func makeEndpoint(_ origin: String) -> Endpoint {
        let endpoint = Endpoint(origin, settings: settings.connection, tls: tls, loop: loop)
        endpoint.onChange = { [weak self] in self?.refresh() }
        return endpoint
    }

    /// Ends all connections and calls.
    func close() {
        let calls = waiting.map(\.call) + endpoints.flatMap(\.calls.values)
        for call in calls { call.abort() }
        for endpoint in endpoints { endpoint.close(awaitsCalls: false) }
        waiting = []
        timer?.task.cancel()
        timer = nil
    }

    // MARK: Placing calls

    /// Lets the call begin on an endpoint, now or as soon as one is suitable.
    func place(_ call: ClusterCall) {
        let now = NIODeadline.now()
        for endpoint in endpoints { endpoint.dialOrProbeIfDue(at: now) }
        if !begin(call, at: now) { waiting.append((call, now)) }
        scheduleReview(at: now)
    }

    private func begin(_ call: ClusterCall, at now: NIODeadline) -> Bool {
        guard let endpoint = choose(for: call, at: now), let connection = endpoint.connection
        else { return false }
        call.begin(at: endpoint, over: connection)
        return true
    }

    /// Returns the ready endpoint with the least load. A member that has just stopped collects
    /// calls without responses, so it receives few further ones even before a probe detects the
    /// failure.
    private func choose(for call: ClusterCall, at now: NIODeadline) -> Endpoint? {
        position = (position + 1) % endpoints.count
        var best: Endpoint?
        for offset in endpoints.indices {
            let endpoint = endpoints[(position + offset) % endpoints.count]
            if endpoint.condition(at: now) == .ready, endpoint.load < best?.load ?? .max {
                best = endpoint
            }
        }
        if let best { return best }
        // A write waits for a leader here in the client, because it would be lost if it waited in a
        // partitioned member. A caller with `requiresLeader` gets the member's error instead.
        if hasAlternative || call.method.needsLeader && !call.requiresLeader { return nil }
        return endpoints.first { $0.condition(at: now) == .leaderless }
            ?? endpoints.first { $0.condition(at: now) == .refusing }
    }

    // MARK: Review

    /// Dials and probes the endpoints that are due, moves calls away from failed ones, and begins
    /// waiting calls.
    private func refresh() {
        waiting.removeAll { $0.call.isOver }
        guard isInUse else { return }
        let now = NIODeadline.now()
        for endpoint in endpoints { endpoint.dialOrProbeIfDue(at: now) }
        let candidates = waiting
        waiting = []
        for (call, since) in candidates where !call.isOver && !begin(call, at: now) {
            let haveAllFailed = endpoints.allSatisfy {
                $0.dialFailure?.time ?? .distantPast > since
            }
            if haveAllFailed, let timeout = settings.outageTimeout, now - since >= timeout {
                call.abort(fault)
            } else {
                waiting.append((call, since))
            }
        }
        if endpoints.contains(where: { $0.condition(at: now) == .ready }) {
            for endpoint in endpoints
            where [.leaderless, .unreachable].contains(endpoint.condition(at: now)) {
                for call in endpoint.calls.values { call.move() }
            }
        }
        scheduleReview(at: now)
    }

    private var isInUse: Bool {
        !waiting.isEmpty || endpoints.count > 1 && endpoints.contains { !$0.calls.isEmpty }
    }

    private func scheduleReview(at now: NIODeadline) {
        let deadline = now + (waiting.isEmpty ? Self.idleTick : Self.tick)
        guard deadline < timer?.deadline ?? .distantFuture, isInUse else { return }
        timer?.task.cancel()
        let task = loop.assumeIsolated().scheduleTask(deadline: deadline) {
            self.timer = nil
            self.refresh()
        }
        timer = (task, deadline)
    }
}

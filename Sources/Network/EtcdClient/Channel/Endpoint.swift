//  One endpoint of a cluster: its connections, and what is known about the member behind it.

import EtcdHTTPClient
import EtcdNet
import EtcdTLS
import NIOCore
import NIOHTTP1
import RuntimeCore

/// The connections to one member, and that member's condition. It dials and probes only when
/// `dialOrProbeIfDue` is called, so an idle client sends nothing. Use on one event loop only.
final class Endpoint {
    enum Condition: Equatable {
        /// A dial or a probe will decide soon.
        case unknown
        case ready
        case leaderless
        /// The member is a learner, or its data differs from the majority.
        case refusing
        /// There is no connection, or the member has stopped responding.
        case unreachable
    }

    /// The interval between probes. The result of a probe is no longer used after two intervals.
    private static let probeInterval = TimeAmount.seconds(1)
    /// A member that has not responded to a dial or a probe for this long counts as unreachable.
    private static let silenceLimit = TimeAmount.seconds(1)
    /// If a probe gets no response for this long, its connection is replaced, because TCP may take
    /// minutes to recover.
    private static let probeTimeout = TimeAmount.seconds(5)
    /// How long a member is avoided after a `GRPCStatus.refusal`. That is the only sign of a
    /// learner that all releases of etcd give.
    private static let refusalInterval = TimeAmount.seconds(5)
    private static let redialPauses = TimeAmount.milliseconds(50)...TimeAmount.seconds(1)

    let origin: String
    /// Whether probes are sent. They are of no use while there is no other endpoint to choose.
    var isProbed = false
    /// Called when `condition` or `connection` may have changed, except by the mere passing of
    /// time.
    var onChange: () -> Void = {}
    /// The calls that are running on this endpoint.
    private(set) var calls: [ObjectIdentifier: ClusterCall] = [:]
    /// The number of unary calls and probes that wait for their responses.
    private(set) var load = 0
    /// Why the latest dial has failed, unless one has succeeded since.
    private(set) var dialFailure: (status: GRPCStatus, time: NIODeadline)?

    private let settings: GRPCClientSettings
    private let tls: TLSContext
    private let loop: any EventLoop
    /// More than one only if the server limits the streams of a connection.
    private var connections: [GRPCClientConnection] = []
    private var dialBegan: NIODeadline?
    private var redialPause = Endpoint.redialPauses.lowerBound
    private var probe: (connection: GRPCClientConnection, began: NIODeadline)?
    private var lastProbe: (condition: Condition, time: NIODeadline)?
    private var refusal = (reason: "", until: NIODeadline.distantPast)
    private var isClosed = false

    init(_ origin: String, settings: GRPCClientSettings, tls: TLSContext, loop: any EventLoop) {
        self.origin = origin
        self.settings = settings
        self.tls = tls
        self.loop = loop
    }

    /// A connection on which a call can begin at once.
    var connection: GRPCClientConnection? { connections.first(where: \.hasRoom) }

    func condition(at now: NIODeadline) -> Condition {
        if let probe, now - max(probe.began, probe.connection.lastReceived) > Self.silenceLimit {
            return .unreachable
        }
        if connection == nil {
            let isOverdue = dialBegan.map { now - $0 > Self.silenceLimit } ?? false
            return dialFailure != nil || isOverdue ? .unreachable : .unknown
        }
        guard isProbed else { return .ready }
        guard let lastProbe, now - lastProbe.time < Self.probeInterval * 2 else { return .unknown }
        return lastProbe.condition == .ready && now < refusal.until
            ? .refusing : lastProbe.condition
    }

    /// Why calls avoid this endpoint, for error messages.
    func fault(at now: NIODeadline) -> String {
        if let dialFailure { return dialFailure.status.message + missingPortHint(for: origin) }
        switch condition(at: now) {
        case .leaderless: return "\(origin): \(GRPCStatus.noLeader.message)"
        case .refusing: return "\(origin): \(refusal.reason)"
        case .unknown, .ready, .unreachable:
            return "\(origin): \(HostLookup.problem(of: origin) ?? "no response")"
                + missingPortHint(for: origin)
        }
    }

    /// Begins a dial or a probe, if one is due.
    func dialOrProbeIfDue(at now: NIODeadline) {
        guard let connection else {
            let isDue = dialFailure.map { now >= $0.time + redialPause } ?? true
            if isDue, dialBegan == nil { dial(at: now) }
            return
        }
        let isDue = lastProbe.map { now >= $0.time + Self.probeInterval } ?? true
        if isProbed, isDue, probe == nil { sendProbe(over: connection, at: now) }
    }

    // MARK: Calls

    func add(_ call: ClusterCall) {
        calls[ObjectIdentifier(call)] = call
        if call.method.shape == .unary { load += 1 }
    }

    /// Removes a call, and updates the condition of the endpoint from the status that ended it.
    func remove(_ call: ClusterCall, status: GRPCStatus) {
        calls[ObjectIdentifier(call)] = nil
        if call.method.shape == .unary { load -= 1 }
        note(status)
    }

    private func note(_ status: GRPCStatus) {
        if let reason = status.refusal { refusal = (reason, .now() + Self.refusalInterval) }
        if status == .noLeader { lastProbe = (.leaderless, .now()) }
    }

    /// Ends the connections.
    ///
    /// - Parameter awaitsCalls: whether open calls may finish first.
    func close(awaitsCalls: Bool) {
        isClosed = true
        for connection in connections {
            if awaitsCalls { connection.startDraining() } else { connection.close() }
        }
        connections = []
    }

    // MARK: Dials and probes

    private func dial(at now: NIODeadline) {
        dialBegan = now
        let dialled = GRPCClientConnection.dial(origin, settings: settings, tls: tls, on: loop)
        dialled.assumeIsolated().whenComplete { result in
            // The result is handled in a later task, because it may arrive before `dial` returns,
            // or inside a callback of libnghttp2.
            self.loop.assumeIsolated().execute { self.dialEnded(result.map(\.value)) }
        }
    }

    private func dialEnded(_ result: Result<GRPCClientConnection, any Error>) {
        dialBegan = nil
        switch result {
        case .success(let connection):
            if isClosed { return connection.close() }
            connections.removeAll { !$0.isUsable && !$0.hasCalls }
            // The member may have restarted.
            if !connections.contains(where: \.isUsable) { lastProbe = nil }
            connections.append(connection)
            if connection.hasRoom {
                dialFailure = nil
                redialPause = Self.redialPauses.lowerBound
                dialOrProbeIfDue(at: .now())
            } else {
                dialFailed(GRPCStatus(.unavailable, "\(origin): the server accepts no calls"))
                connection.close()
            }
        case .failure(let error):
            dialFailed(GRPCStatus(error))
        }
        onChange()
    }

    private func dialFailed(_ status: GRPCStatus) {
        if dialFailure != nil { redialPause = min(redialPause * 2, Self.redialPauses.upperBound) }
        dialFailure = (status, .now())
    }

    /// Probes the member with gRPC's health check, and with etcd's header that requires a leader.
    /// The health check needs no permission, and unlike PING frames it has no rate limit. Only the
    /// status of the call matters: even a server without the health service proves by its error
    /// that it responds.
    private func sendProbe(over connection: GRPCClientConnection, at now: NIODeadline) {
        probe = (connection, now)
        load += 1
        let receiver = CallEnd { status in self.probeEnded(status, over: connection) }
        let call = connection.begin(
            RemoteMethod.healthCheck.path, metadata: .requiringLeader, timeout: Self.probeTimeout,
            receiver: receiver)
        call.send { _ in }
        call.halfClose()
    }

    private func probeEnded(_ status: GRPCStatus, over connection: GRPCClientConnection) {
        probe = nil
        load -= 1
        let now = NIODeadline.now()
        if status.code == .deadlineExceeded, now - connection.lastReceived > Self.silenceLimit {
            connection.startDraining()
            // The calls are moved even if no other endpoint is ready, because this one may soon
            // have a new connection.
            for call in calls.values where call.connection === connection { call.move() }
        }
        let isLost =
            [.unavailable, .deadlineExceeded].contains(status.code) && status.refusal == nil
        lastProbe = (isLost ? .unreachable : .ready, now)
        note(status)
        loop.assumeIsolated().execute { self.onChange() }
    }
}

/// Receives only the status of a call.
private final class CallEnd: GRPCClientCallDelegate {
    private let body: (GRPCStatus) -> Void

    init(_ body: @escaping (GRPCStatus) -> Void) { self.body = body }

    func received(_ message: Bytes) {}
    func ended(_ status: GRPCStatus) { body(status) }
}

//  Measures the round-trip time and the clock difference to a peer.

import EtcdHTTPClient
import JSON
import Logging
import NIOCore
import Raft
import RuntimeCore

/// Requests `/raft/probing` from one peer at regular intervals. Use on the Raft loop only.
final class PeerProbe {
    static let interval = TimeAmount.milliseconds(Int64(Limits.peerProbeMilliseconds))
    /// The largest clock difference without a warning (etcd's value). Larger differences make the
    /// expiry of keys unreliable.
    private static let driftMaxNanoseconds: UInt64 = 1_000_000_000
    /// The number of failed probes from one warning to the next (etcd: every 30 s).
    private static let probesPerWarning = 8

    private let context: PeerContext
    private let urls: PeerURLs
    private var task: RepeatedTask?
    private var driftingProbes = 0
    private var failedProbes = 0
    /// The moving average of the round-trip time, in nanoseconds. As in etcd, the metric records
    /// this average, so that one slow probe raises no alert.
    private var smoothedRoundTrip: UInt64?

    init(context: PeerContext, urls: PeerURLs) {
        self.context = context
        self.urls = urls
    }

    func start(after delay: TimeAmount = interval) {
        let bound = NIOLoopBound(self, eventLoop: context.loop)
        task = context.loop.scheduleRepeatedTask(initialDelay: delay, delay: Self.interval) { _ in
            bound.value.probe()
        }
    }

    func stop() {
        task?.cancel()
        task = nil
    }

    /// Sends one probe. If that has to open a connection, its time includes the handshakes, so a
    /// second probe measures the round trip.
    private func probe(isSecond: Bool = false) {
        let start = context.clock.monotonic()
        let bound = NIOLoopBound(self, eventLoop: context.loop)
        Self.request(to: urls.current, context).hop(to: context.loop).whenComplete { result in
            guard bound.value.task != nil else { return }
            switch result {
            case .success(let response) where response.status == 200:
                if response.hasDialled, !isSecond { return bound.value.probe(isSecond: true) }
                bound.value.responded(response.body, start)
            case .success(let response): bound.value.failed("status \(response.status)", start)
            case .failure(let error): bound.value.failed("\(error)", start)
            }
        }
    }

    /// Sends the request of a probe. Its connection stays open for other requests of that loop.
    @discardableResult
    static func request(to url: String, _ context: PeerContext)
        -> EventLoopFuture<HTTPClientResponse>
    {
        context.client.execute(
            HTTPClientRequest(origin: url, target: "/raft/probing"), on: context.probeLoop,
            timeout: interval, maximumBody: 4 << 10)
    }

    /// Logs the first failure, then every `probesPerWarning`th.
    private func failed(_ error: String, _ start: Instant) {
        if failedProbes % Self.probesPerWarning == 0 {
            let took = context.clock.monotonic().nanoseconds(since: start)
            context.logger.warning(
                "prober detected unhealthy status",
                metadata: [
                    "round-tripper-name": "ROUND_TRIPPER_RAFT_MESSAGE",
                    "remote-peer-id": "\(context.peer)", "rtt": "\(took / 1_000_000)ms",
                    "error": "\(error)",
                ])
        }
        failedProbes += 1
    }

    private func responded(_ body: ByteBuffer, _ start: Instant) {
        let now = context.clock.now()
        let roundTrip = now.monotonic.nanoseconds(since: start)
        guard let time = Self.time(in: Bytes(Array(body.readableBytesView))) else { return }
        failedProbes = 0
        // The weight is that of TCP (RFC 6298).
        let smoothed = smoothedRoundTrip.map { (7 * $0 + roundTrip) / 8 } ?? roundTrip
        smoothedRoundTrip = smoothed
        context.counters.roundTrips.observe(nanoseconds: smoothed)
        let expected = now.wall.unixNanoseconds - Int64(clamping: roundTrip / 2)
        let drift = time.unixNanoseconds.subtractingReportingOverflow(expected).partialValue
        guard drift.magnitude > Self.driftMaxNanoseconds else {
            driftingProbes = 0
            return
        }
        if driftingProbes % Self.probesPerWarning == 0 {
            context.logger.warning(
                "prober found high clock drift",
                metadata: [
                    "remote-peer-id": "\(context.peer)",
                    "clock-drift-ms": "\(drift.magnitude / 1_000_000)",
                    "rtt-ms": "\(roundTrip / 1_000_000)",
                ])
        }
        driftingProbes += 1
    }

    /// Parses `{"OK":true,"Now":"…"}`.
    static func time(in body: Bytes) -> WallTime? {
        guard let text = try? JSONValue.parse(body)["Now"]?.text else {
            return nil
        }
        return CivilDate(rfc3339: text.utf8)?.wallTime
    }

    /// The response to a probe of another member.
    static func responseBody(at time: WallTime) -> String {
        "{\"OK\":true,\"Now\":\"\(CivilDate(time).text())\"}\n"
    }
}

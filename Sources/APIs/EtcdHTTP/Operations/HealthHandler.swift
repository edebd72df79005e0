//  /health, /livez and /readyz: whether this member can serve requests (Protocol/http-v2.md 8).

import EtcdMembership
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import NIOCore
import Raft
import RuntimeCore

/// A check of /livez and /readyz.
enum HealthCheck: String, CaseIterable, Sendable {
    case dataCorruption = "data_corruption"
    case serializableRead = "serializable_read"
    case linearizableRead = "linearizable_read"
    case nonLearner = "non_learner"
    /// Whether the member can apply writes. etcd does not have this check, so it is listed only if
    /// it fails.
    case applyWrites = "apply_writes"

    static let liveness: [HealthCheck] = [.serializableRead]
    static let readiness: [HealthCheck] = [
        .dataCorruption, .serializableRead, .linearizableRead, .nonLearner, .applyWrites,
    ]
}

struct HealthHandler: Sendable {
    let handler: RequestHandler
    let dispatchers: ReplyDispatchers
    let metrics: HTTPMetrics

    // MARK: /health

    func serveHealth(_ exchange: Exchange) {
        guard exchange.allows(["GET"]) else { return }
        let excluded = exchange.queryValues("exclude")
        for alarm in handler.v3.alarms.list(.none) where !excluded.contains(alarm.alarm.name) {
            respondHealth(exchange, fault: "ALARM \(alarm.alarm.name)")
            return
        }
        // A member whose disk is full rejects writes, which clients know as this alarm.
        if handler.status.isStorageFull, !excluded.contains("NOSPACE") {
            respondHealth(exchange, fault: "ALARM NOSPACE")
            return
        }
        if exchange.queryValues("serializable").first == "true" {
            respondHealth(exchange, fault: localReadFault.map(readFault))
            return
        }
        if !handler.status.isStorageFull, let fault = handler.writeFault {
            respondHealth(exchange, fault: "WRITE ERROR:\(fault)")
            return
        }
        if handler.status.leader == .none {
            respondHealth(exchange, fault: "RAFT NO LEADER")
            return
        }
        passBarrier(exchange) { failure in
            self.respondHealth(exchange, fault: failure.map(self.readFault))
        }
    }

    private func readFault(_ error: ServerError) -> String {
        // Before 3.6, etcd reads a v2 key.
        (handler.settings.serverVersion < .etcd36 ? "QGET ERROR:" : "RANGE ERROR:") + error.text
    }

    private func respondHealth(_ exchange: Exchange, fault: String?) {
        // Before 3.5, etcd reports no reason.
        let reason =
            handler.settings.serverVersion < .etcd35 ? "" : ",\"reason\":\"\(fault ?? "")\""
        guard fault != nil else {
            metrics.healthSuccesses.add()
            exchange.respond(
                status: 200, contentType: ContentType.text,
                body: Array("{\"health\":\"true\"\(reason)}".utf8))
            return
        }
        metrics.healthFailures.add()
        exchange.respondPlain(status: 503, text: "{\"health\":\"false\"\(reason)}")
    }

    // MARK: /livez, /readyz

    /// Runs `checks` and responds with their results.
    ///
    /// - Parameter page: `livez` or `readyz`, for the metrics.
    func serve(_ exchange: Exchange, page: String, checks: [HealthCheck]) {
        guard exchange.allows(["GET"]) else { return }
        let excluded = exchange.queryValues("exclude")
        let wanted = checks.filter { !excluded.contains($0.rawValue) }
        guard wanted.contains(.linearizableRead) else {
            respond(exchange, page: page, wanted, readFailure: nil)
            return
        }
        passBarrier(exchange) { failure in
            self.respond(exchange, page: page, wanted, readFailure: failure)
        }
    }

    private func respond(
        _ exchange: Exchange, page: String, _ checks: [HealthCheck], readFailure: ServerError?
    ) {
        var lines = ""
        var isHealthy = true
        for check in checks {
            let fault = fault(of: check, readFailure: readFailure)
            metrics.record(page: page, check: check, succeeded: fault == nil)
            if let fault {
                isHealthy = false
                lines += "[-]\(check.rawValue) failed: \(fault)\n"
            } else if check != .applyWrites {
                lines += "[+]\(check.rawValue) ok\n"
            }
        }
        if !isHealthy {
            exchange.respondPlain(status: 503, text: lines)
            return
        }
        let isVerbose = !exchange.queryValues("verbose").isEmpty
        exchange.respondPlain(status: 200, text: (isVerbose ? lines : "") + "ok")
    }

    private func fault(of check: HealthCheck, readFailure: ServerError?) -> String? {
        switch check {
        case .dataCorruption: handler.dataFault
        // Succeeds on a corrupted member, so that a supervisor does not kill it while it stops for
        // its repair.
        case .serializableRead: handler.status.corruption == nil ? localReadFault?.text : nil
        case .linearizableRead: readFailure?.text
        case .nonLearner:
            handler.members.isLocalLearner ? "not supported for learner" : nil
        case .applyWrites: handler.writeFault
        }
    }

    /// The error that a local read would get: none, unless the member is stopping.
    private var localReadFault: ServerError? { handler.status.isStopping ? .stopped : nil }

    /// Waits for a ReadIndex round, as a linearizable read does, and then for the apply role to
    /// respond, unless it is idle. Reads may succeed while the apply role hangs, but watches and
    /// the expiry of leases do not. Passes `nil` to `finish` for success.
    private func passBarrier(_ exchange: Exchange, _ finish: @escaping (ServerError?) -> Void) {
        guard handler.status.may(.serveKeys) else { return finish(.dataDiffers) }
        awaitBarrier(exchange, handler.reads.linearizableBarrier) { failure in
            if failure != nil || handler.reads.isApplyIdle { return finish(failure) }
            self.awaitBarrier(exchange, { handler.reads.awaitApplied(0, address: $0) }, finish)
        }
    }

    private func awaitBarrier(
        _ exchange: Exchange, _ start: (ReplyAddress) -> Result<RequestID, ServerError>,
        _ finish: @escaping (ServerError?) -> Void
    ) {
        ReplyWait.forReply(exchange, handler, dispatchers, start: start) { reply in
            switch reply {
            case .barrier: finish(nil)
            case .failed(let error): finish(error)
            default: finish(.unknownMethod)
            }
        }
    }
}

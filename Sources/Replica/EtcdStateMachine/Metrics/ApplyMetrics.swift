//  Durations of applied requests, by operation (Protocol/operations.md 1.1).

import EtcdProto
import EtcdV2Store
package import Logging
package import RuntimeCore

/// The operations that are measured. Those of the v2 API begin with `v2`.
enum AppliedOperation: Int, CaseIterable {
    case range
    case put
    case deleteRange
    case txn
    case compaction
    case leaseGrant
    case leaseRevoke
    case leaseCheckpoint
    case alarm
    case authEnable
    case authDisable
    case authenticate
    case authStatus
    case authUserAdd
    case authUserDelete
    case authUserGet
    case authUserChangePassword
    case authUserGrantRole
    case authUserRevokeRole
    case authUserList
    case authRoleList
    case authRoleAdd
    case authRoleDelete
    case authRoleGet
    case authRoleGrantPermission
    case authRoleRevokePermission
    case downgradeInfoSet
    case v2Put
    case v2Post
    case v2Delete
    case v2QuorumGet
    case v2Sync
    case v2Get
    case v2Other

    /// The name in etcd's metrics.
    var name: String {
        switch self {
        case .range: "Range"
        case .put: "Put"
        case .deleteRange: "DeleteRange"
        case .txn: "Txn"
        case .compaction: "Compaction"
        case .leaseGrant: "LeaseGrant"
        case .leaseRevoke: "LeaseRevoke"
        case .leaseCheckpoint: "LeaseCheckpoint"
        case .alarm: "Alarm"
        case .authEnable: "AuthEnable"
        case .authDisable: "AuthDisable"
        case .authenticate: "Authenticate"
        case .authStatus: "AuthStatus"
        case .authUserAdd: "AuthUserAdd"
        case .authUserDelete: "AuthUserDelete"
        case .authUserGet: "AuthUserGet"
        case .authUserChangePassword: "AuthUserChangePassword"
        case .authUserGrantRole: "AuthUserGrantRole"
        case .authUserRevokeRole: "AuthUserRevokeRole"
        case .authUserList: "AuthUserList"
        case .authRoleList: "AuthRoleList"
        case .authRoleAdd: "AuthRoleAdd"
        case .authRoleDelete: "AuthRoleDelete"
        case .authRoleGet: "AuthRoleGet"
        case .authRoleGrantPermission: "AuthRoleGrantPermission"
        case .authRoleRevokePermission: "AuthRoleRevokePermission"
        case .downgradeInfoSet: "DowngradeInfoSet"
        case .v2Put: "PUT"
        case .v2Post: "POST"
        case .v2Delete: "DELETE"
        case .v2QuorumGet: "QGET"
        case .v2Sync: "SYNC"
        case .v2Get: "GET"
        case .v2Other: "OTHER"
        }
    }

    var version: String { rawValue < AppliedOperation.v2Put.rawValue ? "v3" : "v2" }

    /// Finds the operation of a v3 request; `nil` for requests that etcd's metrics do not include.
    init?(_ kind: InternalRaftRequest.Kind) {
        switch kind {
        case .range: self = .range
        case .put: self = .put
        case .deleteRange: self = .deleteRange
        case .txn: self = .txn
        case .compaction: self = .compaction
        case .leaseGrant: self = .leaseGrant
        case .leaseRevoke: self = .leaseRevoke
        case .leaseCheckpoint: self = .leaseCheckpoint
        case .alarm: self = .alarm
        case .authEnable: self = .authEnable
        case .authDisable: self = .authDisable
        case .authenticate: self = .authenticate
        case .authStatus: self = .authStatus
        case .authUserAdd: self = .authUserAdd
        case .authUserDelete: self = .authUserDelete
        case .authUserGet: self = .authUserGet
        case .authUserChangePassword: self = .authUserChangePassword
        case .authUserGrantRole: self = .authUserGrantRole
        case .authUserRevokeRole: self = .authUserRevokeRole
        case .authUserList: self = .authUserList
        case .authRoleList: self = .authRoleList
        case .authRoleAdd: self = .authRoleAdd
        case .authRoleDelete: self = .authRoleDelete
        case .authRoleGet: self = .authRoleGet
        case .authRoleGrantPermission: self = .authRoleGrantPermission
        case .authRoleRevokePermission: self = .authRoleRevokePermission
        case .downgradeInfoSet: self = .downgradeInfoSet
        default: return nil
        }
    }

    init(_ method: V2Method) {
        self =
            switch method {
            case .put: .v2Put
            case .post: .v2Post
            case .delete: .v2Delete
            case .quorumGet: .v2QuorumGet
            case .expireKeys: .v2Sync
            case .get: .v2Get
            case .other: .v2Other
            }
    }
}

/// Histograms of all operations, separate for successes and failures.
package final class ApplyMetrics: Sendable {
    /// The histogram for failures of operation `n` is at `2 * n`, and that for successes at `2 * n
    /// + 1`.
    private let histograms = (0..<2 * AppliedOperation.allCases.count).map { _ in
        Histogram(first: 0.0001, count: 20)
    }

    /// The number of entries that took so long to apply that a warning was logged.
    package let slow = Counter()

    package init() {}

    func observe(_ operation: AppliedOperation, succeeded: Bool, nanoseconds: UInt64) {
        histograms[2 * operation.rawValue + (succeeded ? 1 : 0)].observe(nanoseconds: nanoseconds)
    }

    package func write(into text: inout MetricsText) {
        var shown: [(String, Histogram)] = []
        for operation in AppliedOperation.allCases {
            for (position, result) in ["false", "true"].enumerated() {
                let histogram = histograms[2 * operation.rawValue + position]
                guard histogram.count > 0 else { continue }
                let labels =
                    "version=\"\(operation.version)\",op=\"\(operation.name)\","
                    + "success=\"\(result)\""
                shown.append((labels, histogram))
            }
        }
        if shown.isEmpty { return }
        text.histogram(
            "etcd_server_apply_duration_seconds",
            "The latency distributions of v2 apply called by backend.", shown)
    }
}

/// Measures how long consecutive entries take to apply. Each entry is timed from the end of the
/// previous one, so the clock is read only once per entry.
package final class ApplyTimer {
    private let metrics: ApplyMetrics
    private let clock: any Clock
    private let slowMilliseconds: UInt64
    private let logger: Logger
    private var last = Instant(nanoseconds: 0)

    package init(metrics: ApplyMetrics, clock: any Clock, slowMilliseconds: UInt64, logger: Logger)
    {
        self.metrics = metrics
        self.clock = clock
        self.slowMilliseconds = slowMilliseconds
        self.logger = logger
    }

    /// Starts the timer. Call it before the first of consecutive entries.
    package func start() { last = clock.monotonic() }

    /// Records the time since the previous entry. Logs a warning if it was long or the request
    /// failed.
    func applied(
        _ operation: AppliedOperation, rejection: ServerError?, request: @autoclosure () -> String
    ) {
        // Like etcd, counts the compaction of a compacted revision as a success.
        let failure = rejection == .compacted ? nil : rejection
        let took = count(operation, succeeded: failure == nil)
        reportIfSlow(took, request(), error: rejection?.text ?? "")
        guard let failure else { return }
        logger.warning(
            "failed to apply request",
            metadata: [
                "took": "\(DurationText.text(nanoseconds: took))", "request": "\(request())",
                "response": "", "error": "\(failure.text)",
            ])
    }

    /// Records the time since the previous entry for a v2 request. Logs a warning if it was long,
    /// but not if the request failed, because errors are common in the v2 API.
    func applied(
        _ operation: AppliedOperation, rejection: V2Error?, request: @autoclosure () -> String
    ) {
        let took = count(operation, succeeded: rejection == nil)
        reportIfSlow(took, request(), error: rejection.map { "\($0)" } ?? "")
    }

    private func count(_ operation: AppliedOperation, succeeded: Bool) -> UInt64 {
        let now = clock.monotonic()
        let took = now.nanoseconds(since: last)
        last = now
        metrics.observe(operation, succeeded: succeeded, nanoseconds: took)
        return took
    }

    private func reportIfSlow(
        _ took: UInt64, _ request: @autoclosure () -> String, error: @autoclosure () -> String
    ) {
        guard took > slowMilliseconds * 1_000_000 else { return }
        metrics.slow.add()
        logger.warning(
            "apply request took too long",
            metadata: [
                "took": "\(took / 1_000_000)ms", "expected-duration": "\(slowMilliseconds)ms",
                "prefix": "", "request": "\(request())", "response": "", "error": "\(error())",
            ])
    }
}

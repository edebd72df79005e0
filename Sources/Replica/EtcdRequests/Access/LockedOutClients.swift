//  The calls that older releases of etcd permit, and that this member has rejected (migration.md,
//  "Before you begin").

package import EtcdAuth
import Logging
package import RuntimeCore

/// Counts and logs the rejected calls of clients that may have worked before a migration, for
/// `diagnose`. Thread-safe.
///
/// Any stranger can cause them. So there is one record for each method and reason, and each is
/// logged at most once a minute.
package final class LockedOutClients: Sendable {
    /// What a client lacks. The raw value is a label of the metrics.
    package enum Reason: String, Sendable {
        case noUser = "no_user"
        case invalidToken = "invalid_token"
        case noPermission = "no_permission"
    }

    private struct Record {
        let method: String
        let reason: Reason
        var count = 0
        /// The host of the last client, and the time; `nil` if it has authenticated again since.
        var last: (host: String, time: WallTime)?
        var nextLog = Instant(nanoseconds: 0)
    }

    /// The path at which root gets the addresses of the clients.
    package static let path: String = "/debug/lockouts"
    private static let logMilliseconds: UInt64 = 60_000

    private let logger: Logger
    private let clock: any Clock
    private let records = Locked<[Record]>([])

    init(logger: Logger, clock: any Clock) {
        self.logger = logger
        self.clock = clock
    }

    /// Returns the reason if an older release of etcd may permit the call that has failed with
    /// `error`; otherwise `nil`.
    ///
    /// - Parameter passesOldestChecks: whether a transaction passes the checks of those releases.
    package static func reason(
        method: String, _ error: AuthError, passesOldestChecks: @autoclosure () -> Bool
    ) -> Reason? {
        // etcd has always rejected an invalid token in a request that enters the Raft log.
        let isLocal = ["LeaseKeepAlive", "LeaseLeases", "LeaseTimeToLive", "MemberList", "Status"]
            .contains(method)
        let isListed = isLocal || ["Alarm", "Compact", "LeaseGrant"].contains(method)
        switch error {
        case .userEmpty:
            return isListed || method == "LeaseRevoke" || method == "Txn" && passesOldestChecks()
                ? .noUser : nil
        case .invalidToken, .revisionOld: return isLocal ? .invalidToken : nil
        case .permissionDenied:
            return isListed || method == "Txn" && passesOldestChecks() ? .noPermission : nil
        default: return nil
        }
    }

    /// Records a rejected call.
    ///
    /// - Parameter host: the client's address, without the port.
    package func note(method: String, _ reason: Reason, from host: String) {
        let now = clock.now()
        let count = records.withLock { records -> Int? in
            let place =
                records.firstIndex { $0.method == method && $0.reason == reason } ?? records.count
            if place == records.count { records.append(Record(method: method, reason: reason)) }
            records[place].count += 1
            records[place].last = (host, now.wall)
            guard now.monotonic >= records[place].nextLog else { return nil }
            records[place].nextLog = now.monotonic.advanced(byMilliseconds: Self.logMilliseconds)
            return records[place].count
        }
        guard let count else { return }
        logger.warning(
            "rejected a call that older releases of etcd permit; see migration.md#before-you-begin",
            metadata: [
                "method": "\(method)", "reason": "\(reason.rawValue)", "remote": "\(host)",
                "count": "\(count)",
            ])
    }

    /// Records a successful authentication. A client that replaces its expired token is not locked
    /// out.
    package func noteAuthentication(from host: String) {
        records.withLock { records in
            for place in records.indices
            where records[place].reason == .invalidToken && records[place].last?.host == host {
                records[place].last = nil
            }
        }
    }

    /// - Parameter withClients: whether to add the address of the last client, which only root may
    ///   see.
    package func write(into text: inout MetricsText, withClients: Bool = false) {
        let all = records.withLock { $0 }.map {
            (labels: "method=\"\($0.method)\",reason=\"\($0.reason.rawValue)\"", record: $0)
        }
        if all.isEmpty { return }
        text.family(
            "etcd_swift_locked_out_calls_total",
            "The rejected calls that older releases of etcd may permit.", type: "counter",
            all.map { ($0, Double($1.count)) })
        text.family(
            "etcd_swift_locked_out_timestamp_seconds",
            "When the last such call was rejected.", type: "gauge",
            all.compactMap { labels, record in
                record.last.map { host, time in
                    // The client of a Unix socket chooses its own address.
                    let client = host.prefix(64).filter { $0.isHexDigit || ".:[]".contains($0) }
                    let shown = client == host && !host.isEmpty ? client : "local"
                    return (
                        withClients ? "\(labels),client=\"\(shown)\"" : labels,
                        Double(time.unixMilliseconds / 1_000)
                    )
                }
            })
    }
}

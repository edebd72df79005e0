//  Sends keep-alives for a lease until the lease is lost.

package import EtcdNet
package import EtcdProto
package import NIOCore

/// The keep-alives of one lease. They are sent only while a task awaits `next`.
package struct LeaseKeepAlives: Sendable {
    /// If a keep-alive has no response after this time, another one is sent without cancelling it.
    private static let resendDelay = TimeAmount.milliseconds(500)

    private let client: Client
    private let id: Int64
    private let keepAlivesPerTTL: Int64
    private var due = NIODeadline.now()
    /// The time before which the cluster does not let the lease expire. The TTL counts from when
    /// the last successful keep-alive was sent. Until the first keep-alive has succeeded, this is
    /// the deadline for that keep-alive.
    package private(set) var validUntil: NIODeadline

    /// - Parameter deadline: the deadline for the first keep-alive.
    package init(
        of id: Int64, client: Client, until deadline: NIODeadline, keepAlivesPerTTL: Int64 = 3
    ) {
        self.client = client
        self.id = id
        self.keepAlivesPerTTL = keepAlivesPerTTL
        validUntil = deadline
    }

    /// Waits until a keep-alive is due, sends it, and returns its response. Returns `nil` if the
    /// lease no longer exists.
    ///
    /// - Parameter margin: how long before `validUntil` to give up.
    /// - Throws: `deadlineExceeded` if the time is over, or the error of a member that rejects the
    ///   client.
    package mutating func next(
        margin: TimeAmount = .zero
    ) async throws(GRPCStatus) -> LeaseKeepAliveResponse? {
        try await due.wait()
        let (sent, response) = try await renew(until: validUntil - margin, pause: Self.resendDelay)
        guard response.ttl > 0 else { return nil }
        note(ttl: response.ttl, sent: sent)
        return response
    }

    /// Records a successful grant or keep-alive.
    ///
    /// - Parameter ttl: in seconds.
    mutating func note(ttl: Int64, sent: NIODeadline) {
        validUntil = sent + Self.duration(ttl)
        due = sent + .nanoseconds(Self.duration(ttl).nanoseconds / keepAlivesPerTTL)
    }

    /// Converts a TTL in seconds to a duration, and caps it. etcd's longest TTL, 9 000 000 000
    /// seconds, would overflow when added to the monotonic clock.
    static func duration(_ ttl: Int64) -> TimeAmount { .seconds(min(max(0, ttl), 1 << 30)) }

    /// Sends keep-alives at growing intervals until one succeeds. It does not wait for earlier
    /// ones, because a member that has just been partitioned holds a request for longer than a
    /// short lease lasts. It does not cancel them either, because a slow member may still respond.
    private func renew(
        until deadline: NIODeadline, pause: TimeAmount
    ) async throws(GRPCStatus) -> (sent: NIODeadline, response: LeaseKeepAliveResponse) {
        let sent = NIODeadline.now()
        guard sent < deadline else { throw .deadlineExceeded }
        return try await firstToFinish { () throws(GRPCStatus) in
            do throws(GRPCStatus) {
                return (sent, try await client.call(LeaseKeepAliveRequest(id: id), until: deadline))
            } catch {
                guard error.isTransient else { throw error }
                try await deadline.wait()
                throw GRPCStatus.deadlineExceeded
            }
        } or: { () throws(GRPCStatus) in
            try await (sent + pause).wait()
            return try await renew(until: deadline, pause: pause + .milliseconds(100))
        }
    }
}

extension GRPCStatus {
    /// Whether the same request may succeed later.
    var isTransient: Bool {
        isLoss && !isRevocation || [.unknown, .deadlineExceeded, .resourceExhausted].contains(code)
    }
}

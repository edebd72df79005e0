//  Renews a lease until it is lost.

package import EtcdNet
package import EtcdProto
package import NIOCore

/// The renewals of one lease. It is renewed only while `next` is being awaited.
package struct LeaseKeepAlives: Sendable {
    /// After a renewal that takes longer, another one is sent beside it.
    private static let resendDelay = TimeAmount.milliseconds(500)

    private let client: Client
    private let id: Int64
    private let keepAlivesPerTTL: Int64
    private var due = NIODeadline.now()
    /// The cluster does not let the lease expire before this time, which counts from when the last
    /// successful renewal was sent. Until the first renewal has succeeded, it is the deadline of
    /// that renewal.
    package private(set) var validUntil: NIODeadline

    /// - Parameter deadline: for the first renewal.
    package init(
        of id: Int64, client: Client, until deadline: NIODeadline, keepAlivesPerTTL: Int64 = 3
    ) {
        self.client = client
        self.id = id
        self.keepAlivesPerTTL = keepAlivesPerTTL
        validUntil = deadline
    }

    /// Waits until a renewal is due, and returns its response; `nil` if the lease no longer exists.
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

    /// Records a successful grant or renewal.
    ///
    /// - Parameter ttl: in seconds.
    mutating func note(ttl: Int64, sent: NIODeadline) {
        validUntil = sent + Self.duration(ttl)
        due = sent + .nanoseconds(Self.duration(ttl).nanoseconds / keepAlivesPerTTL)
    }

    /// etcd's longest time to live, 9 000 000 000 seconds, would overflow when added to the
    /// monotonic clock.
    static func duration(_ ttl: Int64) -> TimeAmount { .seconds(min(max(0, ttl), 1 << 30)) }

    /// Sends requests in growing intervals until one succeeds. A member that has just been cut off
    /// holds a request for longer than a short lease lasts, and a slow one must not lose its
    /// request.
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

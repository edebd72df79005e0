//  A lease that lasts as long as some work, and ends that work if it is lost.

package import EtcdNet
import EtcdProto
package import NIOCore
import RuntimeCore

/// A lease that renews itself. Callable from any thread.
package final class Session: Sendable {
    /// The error when the lease has expired or was revoked, or a key attached to it is gone.
    package static let expired = GRPCStatus(.aborted, "session expired")
    /// The number of keep-alives in each TTL. It is higher than in etcd's client, so that a session
    /// survives a longer outage: the time since the last keep-alive is already used up when an
    /// outage begins.
    private static let keepAlivesPerTTL: Int64 = 6
    /// The timeout for revoking the lease at the end of the session. If revoking fails, the lease
    /// expires by itself.
    private static let revokeTimeout = TimeAmount.seconds(1)

    package let client: Client
    package let lease: Int64
    /// How long before the earliest possible expiry of the lease the work is cancelled, so that the
    /// work has time to end.
    package let margin: TimeAmount
    /// The part of `margin` that the work may use to end gracefully. The rest is a reserve for
    /// delays.
    package let grace: TimeAmount
    /// The time at which the work will be cancelled. A new value follows each successful
    /// keep-alive. Only one task may read this stream.
    package let deadlines: AsyncStream<NIODeadline>
    private let renewed: AsyncStream<NIODeadline>.Continuation
    private let end = Locked(NIODeadline.distantPast)

    private init(client: Client, lease: Int64, ttl: TimeAmount, grace: TimeAmount?) {
        self.client = client
        self.lease = lease
        let reserve = min(TimeAmount.nanoseconds(ttl.nanoseconds / 16), .seconds(1))
        self.grace = grace ?? reserve
        margin = self.grace + reserve
        (deadlines, renewed) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    /// The cluster does not let the lease expire before this time.
    package var validUntil: NIODeadline { end.withLock { $0 } }

    /// Grants a lease, renews it while `work` runs, and revokes it.
    ///
    /// `work` is cancelled if the lease is gone, or if keep-alives fail until only `margin` is left
    /// before the lease can expire. This function then throws an error with the code `aborted`,
    /// after `work` has returned.
    ///
    /// - Parameters:
    ///   - seconds: the time to live; the cluster may grant more.
    ///   - grace: the time that `work` gets to end after it is cancelled, at most half of the TTL.
    ///     With `nil` it is a sixteenth of the TTL, but at most one second.
    package static func run<Value: Sendable>(
        _ client: Client, seconds: Int64, grace: TimeAmount? = nil,
        _ work: @escaping @Sendable (Session) async throws(GRPCStatus) -> Value
    ) async throws(GRPCStatus) -> Value {
        let sent = NIODeadline.now()
        // A lease that is granted twice stays without keys, and expires.
        let grant = try await client.call(
            LeaseGrantRequest(ttl: seconds), until: nil, isIdempotent: true)
        let ttl = LeaseKeepAlives.duration(grant.ttl)
        let session = Session(client: client, lease: grant.id, ttl: ttl, grace: grace)
        let result: Result<Value, GRPCStatus>
        do throws(GRPCStatus) {
            var initial = LeaseKeepAlives(
                of: grant.id, client: client, until: .now() + ttl,
                keepAlivesPerTTL: keepAlivesPerTTL)
            if (.now() - sent).nanoseconds < ttl.nanoseconds / keepAlivesPerTTL {
                initial.note(ttl: grant.ttl, sent: sent)
                session.extend(to: initial.validUntil)
            } else {
                // The grant has waited for a member, so only a keep-alive shows how long the lease
                // lasts.
                initial = try await session.renew(initial)
            }
            let first = initial
            result = .success(
                try await firstToFinish { () throws(GRPCStatus) in
                    try await work(session)
                } or: { () throws(GRPCStatus) in
                    var renewals = first
                    while true { renewals = try await session.renew(renewals) }
                })
        } catch {
            result = .failure(error)
        }
        // In a task of its own, because the calls of a cancelled task fail.
        _ = await Task {
            try await client.call(
                LeaseRevokeRequest(id: grant.id), timeout: revokeTimeout, isIdempotent: true)
        }.result
        return try result.get()
    }

    /// Sends the next keep-alive when it is due, and returns the state after it.
    private func renew(_ previous: LeaseKeepAlives) async throws(GRPCStatus) -> LeaseKeepAlives {
        var renewals = previous
        let response: LeaseKeepAliveResponse?
        do throws(GRPCStatus) {
            response = try await renewals.next(margin: margin)
        } catch {
            if Task.isCancelled { throw .canceled }
            throw GRPCStatus(
                .aborted, "\(Self.expired.message): its lease was not renewed: \(error.message)")
        }
        guard response != nil else {
            end.withLock { $0 = .distantPast }
            throw Self.expired
        }
        extend(to: renewals.validUntil)
        return renewals
    }

    private func extend(to validUntil: NIODeadline) {
        end.withLock { $0 = validUntil }
        renewed.yield(validUntil - margin)
    }
}

//  Forwards the keep-alives of all clients to the leader, over a few connections.

import EtcdHTTPClient
import EtcdProto
import NIOCore

/// Sends keep-alives in batches. A batch grows while it waits for a connection, so a slow leader
/// gets fewer and larger requests. Use on the sender's event loop only.
final class KeepAliveForwarder {
    struct KeepAlive {
        let lease: Int64
        let leader: [String]
        let deadline: NIODeadline
        /// The time limit of an HTTP request; `nil` if it may last until the deadline.
        let patience: TimeAmount?
        let promise: EventLoopPromise<Int64>
    }

    private final class Batch {
        var keepAlives: [KeepAlive] = []
    }

    /// The limits of the running batches of each lane to a leader.
    static let running = 2...8
    private static let waitingMax = 64
    private static let path = "/leases/renewals"
    /// How long keep-alives are sent singly to a leader that does not support batches. Batches are
    /// then tried again, because that member may run another program by then.
    private static let refusalLife = TimeAmount.seconds(60)

    let sender: ServiceSender
    private let limiter: RequestLimiter
    /// The batch of each lane that takes further keep-alives.
    private var collecting: [RequestLimiter.Lane: Batch] = [:]
    /// The last leader that did not support batches, such as one that runs etcd, and until when no
    /// batch is sent to it.
    private var refusal: (leader: [String], until: NIODeadline)?

    init(sender: ServiceSender) {
        self.sender = sender
        limiter = RequestLimiter(
            loop: sender.loop, running: Self.running, waitingMax: Self.waitingMax)
    }

    /// - Parameter isSlow: whether the leader could not finish the keep-alive in an earlier batch.
    func forward(_ keepAlive: KeepAlive, isSlow: Bool = false) {
        if let refusal, refusal.leader == keepAlive.leader, sender.loop.now < refusal.until {
            return sendSingly(keepAlive)
        }
        let lane = RequestLimiter.Lane(
            member: keepAlive.leader, path: Self.path,
            pace: isSlow ? .slow : keepAlive.patience == nil ? .unhurried : .prompt)
        if let batch = collecting[lane], batch.keepAlives.count < KeepAliveBatch.countMax {
            return batch.keepAlives.append(keepAlive)
        }
        let batch = Batch()
        batch.keepAlives = [keepAlive]
        collecting[lane] = batch
        // The keep-alives that have reached this event loop already still join the batch.
        sender.loop.assumeIsolated().execute { [self] in
            if limiter.enter(lane, { self.send(self.close(batch, of: lane), in: lane) }) { return }
            for each in close(batch, of: lane) { each.promise.fail(ServiceSender.overload) }
        }
    }

    /// Ends the growth of a batch, and returns its keep-alives.
    private func close(_ batch: Batch, of lane: RequestLimiter.Lane) -> [KeepAlive] {
        if collecting[lane] === batch { collecting[lane] = nil }
        return batch.keepAlives
    }

    private func send(_ keepAlives: [KeepAlive], in lane: RequestLimiter.Lane) {
        let batch = KeepAliveBatch(
            renewals: keepAlives.map { LeaseKeepAliveResponse(id: $0.lease) },
            isPatient: lane.pace == .slow)
        var query = PeerServiceRequest("POST", Self.path, "application/protobuf", body: batch)
        if lane.pace == .prompt { query.patience = keepAlives[0].patience }
        let deadline = keepAlives.reduce(NIODeadline.distantPast) { max($0, $1.deadline) }
        sender.run(query, in: lane, of: limiter, deadline: deadline) { [self] result in
            switch result.map({ try? PeerServiceResponse.lease($0) as KeepAliveBatch }) {
            case .failure(let error): for each in keepAlives { each.promise.fail(error) }
            case .success(let response?)
            where response.renewals.map(\.id) == keepAlives.map(\.lease):
                for (each, outcome) in zip(keepAlives, response.renewals) {
                    finish(each, ttl: outcome.ttl)
                }
            case .success where (try? result.get().status) ?? 0 >= 500:
                // The member is starting, or a proxy cannot reach it.
                let error = PeerServiceError.unreachable("the peer port is unavailable")
                for each in keepAlives { each.promise.fail(error) }
            case .success:
                refusal = (lane.member, sender.loop.now + Self.refusalLife)
                for each in keepAlives { sendSingly(each) }
            }
        }
    }

    private func finish(_ keepAlive: KeepAlive, ttl: Int64) {
        switch ttl {
        case 1...: keepAlive.promise.succeed(ttl)
        case KeepAliveBatch.notFound: keepAlive.promise.fail(PeerServiceError.leaseNotFound)
        case KeepAliveBatch.unfinished where sender.loop.now < keepAlive.deadline:
            forward(keepAlive, isSlow: true)
        case KeepAliveBatch.unfinished: keepAlive.promise.fail(PeerServiceError.notCaughtUp)
        default: keepAlive.promise.fail(PeerServiceError.notPrimary)
        }
    }

    private func sendSingly(_ keepAlive: KeepAlive) {
        var query = PeerServiceRequest(
            "POST", "/leases", "application/protobuf",
            body: LeaseKeepAliveRequest(id: keepAlive.lease))
        query.patience = keepAlive.patience
        sender.send(query, to: keepAlive.leader, deadline: keepAlive.deadline) { result in
            let ttl = Result {
                let message: LeaseKeepAliveResponse = try PeerServiceResponse.lease(result.get())
                guard message.id == keepAlive.lease else {
                    throw PeerServiceError.failed("lease: renew id mismatch")
                }
                return message.ttl
            }
            keepAlive.promise.completeWith(ttl)
        }
    }
}

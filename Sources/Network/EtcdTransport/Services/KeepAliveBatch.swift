//  Many lease keep-alives in one request to the leader (Protocol/peer-and-disk.md 2).

import EtcdProto
import NIOCore
import Protobuf
import RuntimeCore

/// A list of lease IDs with TTLs. It is the body of both the request and its response.
struct KeepAliveBatch: ProtobufMessage {
    static let messageName = "etcdswift.RenewalBatch"
    /// The maximum number of keep-alives in a batch. It keeps the body far below the size limit of
    /// service requests.
    static let countMax = 1_000
    /// How long the leader delays its response for keep-alives that it cannot finish at once.
    static let waitMax = TimeAmount.milliseconds(50)

    // Special values that a response has instead of a TTL.
    static let notFound: Int64 = 0
    static let failed: Int64 = -1
    /// The leader has not finished this keep-alive in time. The sender should retry it in a request
    /// of its own, so that it does not delay other keep-alives.
    static let unfinished: Int64 = -2

    var renewals: [LeaseKeepAliveResponse] = []

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "renewals", &renewals)
    }
}

/// Collects the results of a batch on the leader, from any thread, and responds once.
final class KeepAliveBatchResponse: Sendable {
    private let reply: CrossThreadReply
    /// The response so far, and the number of missing results; `nil` once the response is sent.
    private let state: Locked<(batch: KeepAliveBatch, missing: Int)?>

    init(to request: KeepAliveBatch, _ reply: CrossThreadReply) {
        let renewals = request.renewals.map {
            LeaseKeepAliveResponse(id: $0.id, ttl: KeepAliveBatch.unfinished)
        }
        self.reply = reply
        state = Locked((KeepAliveBatch(renewals: renewals), renewals.count))
    }

    /// Records the result of the keep-alive at index `place`, and responds if it is the last one.
    func set(_ result: Result<Int64, PeerServiceError>, at place: Int) {
        let ttl =
            switch result {
            case .success(let ttl): ttl
            case .failure(.leaseNotFound): KeepAliveBatch.notFound
            case .failure: KeepAliveBatch.failed
            }
        let isComplete = state.withLock { state in
            state?.batch.renewals[place].ttl = ttl
            state?.missing -= 1
            return state?.missing == 0
        }
        if isComplete { send() }
    }

    /// Responds after `delay` with the results so far, unless it has responded by then.
    func send(after delay: TimeAmount, on loop: any EventLoop) {
        if state.withLock({ $0 != nil }) { loop.scheduleTask(in: delay) { self.send() } }
    }

    private func send() {
        guard let batch = state.withLock({ $0.take() })?.batch else { return }
        reply.write { $0.protobuf(batch) }
    }
}

/// The keep-alives that an event loop collects for the next batch, until it has finished reading
/// its sockets. Use on that loop only.
final class PendingKeepAlives {
    typealias KeepAlive = (lease: Int64, promise: EventLoopPromise<Int64>)

    /// How long keep-alives are sent singly to a leader that does not support batches. Batches are
    /// then tried again, because that member may run another program by then.
    static let refusalLife = TimeAmount.seconds(60)

    /// The collected keep-alives, by the URLs of the leader.
    var waiting: [[String]: [KeepAlive]] = [:]
    /// The last leader that did not support batches, such as one that runs etcd, and until when no
    /// batch is sent to it.
    var refusal: (leader: [String], until: NIODeadline)?
}

//  Many lease renewals in one request to the leader (Protocol/peer-and-disk.md 2).

import EtcdProto
import NIOCore
import Protobuf
import RuntimeCore

/// The body of the request and of its response.
struct KeepAliveBatch: ProtobufMessage {
    static let messageName = "etcdswift.RenewalBatch"
    /// Keeps the body far below the limit of service requests.
    static let countMax = 1_000
    /// How long the leader lets the response wait for renewals that it cannot finish at once.
    static let waitMax = TimeAmount.milliseconds(50)

    // What the response has instead of a TTL.
    static let notFound: Int64 = 0
    static let failed: Int64 = -1
    /// The sender should repeat the renewal by itself, so that it delays no others.
    static let unfinished: Int64 = -2

    var renewals: [LeaseKeepAliveResponse] = []

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "renewals", &renewals)
    }
}

/// Collects the results of a batch on the leader, from any thread, and responds once.
final class KeepAliveBatchResponse: Sendable {
    private let reply: CrossThreadReply
    /// `nil` once it is sent.
    private let state: Locked<(batch: KeepAliveBatch, missing: Int)?>

    init(to request: KeepAliveBatch, _ reply: CrossThreadReply) {
        let renewals = request.renewals.map {
            LeaseKeepAliveResponse(id: $0.id, ttl: KeepAliveBatch.unfinished)
        }
        self.reply = reply
        state = Locked((KeepAliveBatch(renewals: renewals), renewals.count))
    }

    /// Responds if this is the last result.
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

/// The renewals that an event loop collects until it has read its sockets. Confined to that loop.
final class PendingKeepAlives {
    typealias KeepAlive = (lease: Int64, promise: EventLoopPromise<Int64>)

    /// After this time a leader that took no batch is asked again, because it may be replaced.
    static let refusalLife = TimeAmount.seconds(60)

    /// By the URLs of the leader.
    var waiting: [[String]: [KeepAlive]] = [:]
    /// The last leader that took no batch, such as one that runs etcd.
    var refusal: (leader: [String], until: NIODeadline)?
}

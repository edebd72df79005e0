//  Many lease keep-alives in one request to the leader (Protocol/peer-and-disk.md 2).

import EtcdHTTPServer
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
    /// The leader has not finished this keep-alive in time. The sender should retry it in a patient
    /// batch, so that it does not delay other keep-alives.
    static let unfinished: Int64 = -2

    var renewals: [LeaseKeepAliveResponse] = []
    /// Whether `waitMax` begins with the first result, instead of with the request.
    var isPatient = false

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "renewals", &renewals)
        visitor.field(2, "patient", &isPatient)
    }
}

/// Collects the results of a batch on the leader, from any thread, and responds once.
final class KeepAliveBatchResponse: Sendable {
    private let reply: CrossThreadReply
    private let loop: any EventLoop
    private let isPatient: Bool
    /// The response so far, and the number of missing results; `nil` once the response is sent.
    private let state: Locked<(batch: KeepAliveBatch, missing: Int)?>

    init(to request: KeepAliveBatch, _ reply: PeerReply) {
        let renewals = request.renewals.map {
            LeaseKeepAliveResponse(id: $0.id, ttl: KeepAliveBatch.unfinished)
        }
        self.reply = reply.crossThread
        loop = reply.responder.eventLoop
        isPatient = request.isPatient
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
        let (isFirst, isLast) = state.withLock { state in
            let isFirst = state?.missing == state?.batch.renewals.count
            state?.batch.renewals[place].ttl = ttl
            state?.missing -= 1
            return (isFirst, state?.missing == 0)
        }
        if isLast { send() } else if isFirst, isPatient { sendSoon() }
    }

    /// Responds after `KeepAliveBatch.waitMax` with the results so far, unless it has by then.
    func sendSoon() {
        guard state.withLock({ $0 != nil }) else { return }
        loop.scheduleTask(in: KeepAliveBatch.waitMax) { self.send() }
    }

    private func send() {
        guard let batch = state.withLock({ $0.take() })?.batch else { return }
        reply.write { $0.protobuf(batch) }
    }
}

//  Many lease renewals in one request to the leader (Protocol/peer-and-disk.md 2).

import EtcdProto
import NIOCore
import Protobuf

/// The body of the request and of its response.
struct RenewalBatch: ProtobufMessage {
    static let messageName = "etcdswift.RenewalBatch"
    /// Keeps the body far below the limit of service requests.
    static let countMax = 1_000

    /// In the response, a TTL of 0 means that the lease does not exist, and a negative one that the
    /// sender should try again.
    var renewals: [LeaseKeepAliveResponse] = []

    mutating func visit<V: FieldVisitor>(_ visitor: inout V) {
        visitor.field(1, "renewals", &renewals)
    }
}

/// The renewals that an event loop collects until it has read its sockets. Confined to that loop.
final class PendingRenewals {
    typealias Renewal = (lease: Int64, promise: EventLoopPromise<Int64>)

    /// After this time a leader that took no batch is asked again, because it may be replaced.
    static let refusalLife = TimeAmount.seconds(60)

    /// By the URLs of the leader.
    var waiting: [[String]: [Renewal]] = [:]
    /// The last leader that took no batch, such as one that runs etcd.
    var refusal: (leader: [String], until: NIODeadline)?
}

//  Responses on the peer port, identical to those of Go's HTTP library and etcd.

import EtcdHTTPServer
import EtcdProto
import NIOCore
import NIOHTTP1

/// Writes the response to one request. Confined to the event loop of its responder.
struct PeerReply {
    let responder: any HTTPResponder
    let identity: PeerIdentity
    /// Additional headers of every response.
    var headers: HTTPHeaders

    init(responder: any HTTPResponder, identity: PeerIdentity, headers: HTTPHeaders = [:]) {
        self.responder = responder
        self.identity = identity
        self.headers = headers
        self.headers.add(name: PeerHeader.clusterID, value: identity.clusterIDText)
    }

    func noContent() { responder.respond(status: 204, headers: headers, body: ByteBuffer()) }

    func json(_ status: Int, _ body: [UInt8]) { send(status, "application/json", body, headers) }

    func plain(_ status: Int, _ text: String) {
        send(status, "text/plain", Array(text.utf8), headers)
    }

    /// Responds with an error text.
    func error(_ status: Int, _ text: String) { error(status, text, headers) }

    /// Responds with 404 and without the cluster ID, which etcd adds only after it has checked path
    /// and method.
    func notFound() { error(404, "404 page not found", [:]) }

    func methodNotAllowed(_ allowed: String?) {
        error(405, "Method Not Allowed", allowed.map { ["Allow": $0] } ?? [:])
    }

    /// Responds with an error text, without the cluster ID.
    func bareError(_ status: Int, _ text: String) { error(status, text, [:]) }

    /// Responds with a body of this content type, without the cluster ID.
    func bare(_ status: Int, _ type: String, _ text: String) {
        bare(status, type, Array(text.utf8))
    }

    func bare(_ status: Int, _ type: String, _ body: [UInt8]) { send(status, type, body, [:]) }

    /// Responds that the type of the message is not allowed on this path.
    func wrongType() { error(400, "wrong raft message type") }

    /// Responds to a posted Raft message, according to whether it was delivered.
    func decision(_ delivery: PeerDelivery) {
        let removed = "{\"message\":\"cannot process message from removed member\"}"
        switch delivery {
        case .complete: noContent()
        case .removedSender: json(403, Array(removed.utf8))
        // etcd responds with 403 here. But a sender that runs etcd would take that for its own
        // removal, and stop.
        case .wrongReceiver: error(412, PeerRejection.receiverMismatch)
        case .snapshotWithoutDatabase: wrongType()
        }
    }

    /// Responds with a protobuf message, without the cluster ID.
    func protobuf(_ message: some ProtobufMessage) {
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        bare(200, "application/protobuf", bytes)
    }

    // MARK: Errors of services

    /// Responds with the error of a lease request.
    ///
    /// - Parameter otherwise: the HTTP status for errors that have no status of their own.
    func leaseError(_ error: PeerServiceError, otherwise: Int) {
        switch error {
        case .leaseNotFound: bareError(404, error.description)
        case .notCaughtUp, .timeout:
            bareError(408, PeerServiceError.notCaughtUp.description)
        default: bareError(otherwise, error.description)
        }
    }

    func promotionError(_ failure: PeerServiceError) {
        switch failure {
        case .memberNotFound: error(404, failure.description)
        case .memberNotLearner, .learnerNotReady: error(412, failure.description)
        case .timeout: error(408, failure.description)
        default: error(500, failure.description)
        }
    }

    /// A handle with which another thread can write this response.
    var crossThread: CrossThreadReply {
        CrossThreadReply(reply: NIOLoopBound(self, eventLoop: responder.eventLoop))
    }

    private func error(_ status: Int, _ text: String, _ extra: HTTPHeaders) {
        var headers = extra
        headers.add(name: "X-Content-Type-Options", value: "nosniff")
        send(status, "text/plain; charset=utf-8", Array("\(text)\n".utf8), headers)
    }

    func send(_ status: Int, _ type: String, _ body: [UInt8], _ extra: HTTPHeaders) {
        var headers = extra
        headers.add(name: "Content-Type", value: type)
        responder.respond(status: status, headers: headers, body: ByteBuffer(bytes: body))
    }
}

/// Writes a response from any thread.
struct CrossThreadReply: Sendable {
    fileprivate let reply: NIOLoopBound<PeerReply>

    func write(_ body: @escaping @Sendable (PeerReply) -> Void) {
        let reply = reply
        reply.eventLoop.execute { body(reply.value) }
    }
}

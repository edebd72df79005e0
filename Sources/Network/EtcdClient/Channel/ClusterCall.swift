//  A call to a cluster: it waits for a token and an endpoint, and is retried when that is safe.

import EtcdHTTPClient
package import EtcdNet
package import EtcdProto
import NIOCore
import NIOHTTP1
package import RuntimeCore

/// One call with all its attempts. It is retried if no member can have executed it, or if its
/// member has failed and its method is idempotent (`isRepeatable`). Any other failure goes to the
/// receiver, so a write whose result is unknown is never retried. Nothing is retried once the
/// receiver has a response.
///
/// The receiver of a unary call gets either one response and then `GRPCStatus.ok`, or only an
/// error. Use on the event loop of its channel only. The channel retains the call until it has
/// ended.
package final class ClusterCall: GRPCClientCallDelegate {
    private static let repetitionsMax = 100
    /// The pause before a retry grows by this step with each retry, up to ten steps.
    private static let pauseStep = TimeAmount.milliseconds(25)
    private static let moved = GRPCStatus(.unavailable, "the member is no longer usable")

    let method: RemoteMethod
    private let options: CallOptions
    private let channel: ClusterChannel
    private var receiver: (any GRPCClientCallDelegate)?
    /// The requests that the next attempt must send. Empty once the call can no longer be retried.
    private var requests: [any ProtobufMessage]
    private var attempt: (endpoint: Endpoint, call: GRPCClientCall)?
    /// The connection of the latest attempt.
    private(set) weak var connection: GRPCClientConnection?
    /// The token of the latest attempt; empty for none.
    private(set) var token = ""
    /// The response of a unary call, until its status has arrived.
    private var response: Bytes?
    private var hasDelivered = false
    private var repetitions = 0
    private var lastFailure: GRPCStatus?
    private var timer: Scheduled<Void>?

    init(
        _ method: RemoteMethod, _ request: any ProtobufMessage, options: CallOptions,
        channel: ClusterChannel, receiver: any GRPCClientCallDelegate
    ) {
        self.method = method
        self.options = options
        self.channel = channel
        self.receiver = receiver
        requests = [request]
        let loop = channel.loop.assumeIsolated()
        let size = request.encodedSize
        let limit = channel.settings.requestBytesMax
        if size > limit {
            let text = "trying to send message larger than max (\(size) vs. \(limit))"
            loop.execute { self.abort(GRPCStatus(.resourceExhausted, text)) }
        } else if channel.isClosed {
            loop.execute { self.abort() }
        } else {
            timer = options.deadline.map { loop.scheduleTask(deadline: $0) { self.timeOut() } }
            prepareAttempt()
        }
    }

    var requiresLeader: Bool { options.requiresLeader }
    var isOver: Bool { receiver == nil }

    // MARK: For the caller

    /// Sends a further request of a duplex call.
    package func send(_ request: any ProtobufMessage) {
        precondition(method.shape == .duplex)
        if isOver { return }
        if !hasDelivered { requests.append(request) }
        attempt?.call.send { request.encode(into: &$0) }
    }

    /// Stops the responses of a stream by flow control, until `resume` is called.
    package func pause() { attempt?.call.pause() }

    /// Lets the server send responses again after `pause`.
    package func resume() { attempt?.call.resume() }

    /// Ends the call; the receiver's `ended` gets `status` before this function returns.
    package func abort(_ status: GRPCStatus = .canceled) {
        guard let receiver else { return }
        self.receiver = nil
        requests = []
        timer?.cancel()
        timer = nil
        attempt?.call.abort()
        receiver.ended(status)
    }

    // MARK: Attempts

    private func prepareAttempt() {
        if isOver { return }
        if channel.isClosed { return abort() }
        if let given = options.token { return place(token: given) }
        channel.login.withToken(over: channel) { result in
            switch result {
            case .success(let token): self.place(token: token)
            case .failure(.deadlineExceeded): self.prepareAttempt()
            case .failure(let status): self.abort(status)
            }
        }
    }

    private func place(token: String) {
        self.token = token
        if !isOver { channel.balancer.place(self) }
    }

    /// Sends the requests to the endpoint that the balancer has chosen.
    func begin(at endpoint: Endpoint, over connection: GRPCClientConnection) {
        var metadata = options.metadata
        if ChannelLogin.sends(token, to: method) { metadata.add(name: "token", value: token) }
        if channel.settings.isProbe { metadata.add(name: "x-etcd-swift-probe", value: "1") }
        // With this field a member without a leader rejects the call, which can then try another
        // endpoint. Otherwise the call would wait there until its deadline.
        if requiresLeader || method.needsLeader && method.shape == .unary && endpoint.isProbed {
            metadata.add(contentsOf: .requiringLeader)
        }
        let call = connection.begin(
            method.path, metadata: metadata, timeout: options.deadline.map { $0 - .now() },
            client: options.client, receiver: self)
        attempt = (endpoint, call)
        self.connection = connection
        endpoint.add(self)
        for request in requests { call.send { request.encode(into: &$0) } }
        if method.shape != .duplex, !method.endsWithResponse { call.halfClose() }
    }

    /// Cancels the attempt on the current endpoint, if the call can be retried or its owner can
    /// resume it elsewhere. Other calls stay, because their responses may still arrive.
    func move() {
        guard method.isRepeatable, method.shape == .duplex || !hasDelivered else { return }
        attempt?.call.abort(Self.moved)
    }

    private func timeOut() {
        if attempt == nil || lastFailure != nil {
            channel.settings.onTimeout?(method, lastFailure ?? channel.balancer.fault)
        }
        abort(.deadlineExceeded)
    }

    // MARK: GRPCClientCallDelegate

    package func received(_ message: Bytes) {
        if method.shape != .unary {
            hasDelivered = true
            requests = []
            receiver?.received(message)
        } else if response == nil {
            response = message
            if method.endsWithResponse { succeed() }
        } else {
            abort(GRPCStatus(.internal, "the server sent more than one response"))
        }
    }

    package func ended(_ status: GRPCStatus) {
        guard let (endpoint, call) = attempt else { return }
        attempt = nil
        endpoint.remove(self, status: status)
        if isOver { return }
        if status.code == .ok { return succeed() }
        response = nil
        if !method.isRepeatable,
            call.hasRejectedResponse
                || status.concernsResponse(toRequestOf: requests.first?.encodedSize ?? 0)
        {
            return abort(status.asLostResponse)
        }
        let hasNewCredentials =
            options.token == nil && channel.login.recovers(from: status.message, token: token)
        guard !hasDelivered, repetitions < Self.repetitionsMax,
            hasNewCredentials || mayRepeat(after: status, mayHaveEffect: call.mayHaveEffect)
        else { return abort(status) }
        let pause = Self.pauseStep * min(repetitions, 10)
        repetitions += 1
        lastFailure = status
        channel.loop.assumeIsolated().scheduleTask(in: pause) { self.prepareAttempt() }
    }

    private func succeed() {
        if method.shape == .unary {
            guard let response else {
                return abort(GRPCStatus(.internal, "the server ended the call without a response"))
            }
            receiver?.received(response)
        }
        abort(.ok)
    }

    private func mayRepeat(after status: GRPCStatus, mayHaveEffect: Bool) -> Bool {
        let balancer = channel.balancer
        // A member returns the next two errors before it executes a call.
        if status.refusal != nil { return balancer.endpointCount > 1 }
        if status == .noLeader {
            if requiresLeader { return balancer.hasAlternative }
            if balancer.endpointCount > 1 { return true }
        }
        guard status.code == .unavailable, !status.isRevocation else { return false }
        if !mayHaveEffect { return true }
        return method.isRepeatable
            && (channel.waitsForMembers || repetitions + 1 < balancer.endpointCount)
    }
}

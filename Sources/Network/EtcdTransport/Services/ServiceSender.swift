//  Sends a service request to the first URL of a member that responds.

import EtcdHTTPClient
import EtcdProto
import NIOCore
import NIOHTTP1

/// A request without its address.
struct PeerServiceRequest: Sendable {
    let method: String
    let target: String
    var headers: HTTPHeaders = [:]
    var body = ByteBuffer()
    var isRepeatable = true
    /// The time limit for each URL; `nil` if each may use its whole share of the timeout.
    var patience: TimeAmount?
    let maximumResponse: Int

    init(_ method: String, _ target: String) {
        self.method = method
        self.target = target
        maximumResponse = 1 << 20
    }

    init(
        _ method: String, _ target: String, _ type: String, body message: some ProtobufMessage,
        maximumResponse: Int = 64 << 10
    ) {
        self.method = method
        self.target = target
        self.maximumResponse = maximumResponse
        headers = ["Content-Type": type]
        var bytes: [UInt8] = []
        message.encode(into: &bytes)
        body = ByteBuffer(bytes: bytes)
    }

    func request(to origin: String) -> HTTPClientRequest {
        HTTPClientRequest(
            method: method, origin: origin, target: target, headers: headers, body: body,
            isRepeatable: isRepeatable)
    }
}

/// Sends service requests within the limits of their lanes. Use on `loop` only.
final class ServiceSender {
    typealias Done = (Result<HTTPClientResponse, PeerServiceError>) -> Void

    /// The limits of the running requests of a lane. A distant leader that runs etcd needs many,
    /// because each keep-alive is a request.
    static let running = 16...192
    /// Beyond this many waiting requests of a lane, further ones would only time out.
    static let waitingMax = 8_192
    static let overload = PeerServiceError.failed("too many requests to one member")

    let loop: any EventLoop
    private let client: HTTPClient
    private let limiter: RequestLimiter

    init(client: HTTPClient, loop: any EventLoop) {
        self.client = client
        self.loop = loop
        limiter = RequestLimiter(loop: loop, running: Self.running, waitingMax: Self.waitingMax)
    }

    /// Sends a request when its turn has come.
    func send(
        _ query: PeerServiceRequest, to urls: [String], deadline: NIODeadline, done: @escaping Done
    ) {
        // The promotions of all member IDs share a lane.
        let lane = RequestLimiter.Lane(
            member: urls, path: query.target.filter { !$0.isNumber },
            pace: query.patience == nil ? .unhurried : .prompt)
        let isTaken = limiter.enter(lane) { [self] in
            run(query, in: lane, of: limiter, deadline: deadline, done: done)
        }
        if !isTaken { done(.failure(Self.overload)) }
    }

    /// Sends a request that `limiter` has admitted, and leaves its lane afterwards.
    func run(
        _ query: PeerServiceRequest, in lane: RequestLimiter.Lane, of limiter: RequestLimiter,
        deadline: NIODeadline, done: @escaping Done
    ) {
        guard NIODeadline.now() < deadline else {
            limiter.leave(lane, .unsent)
            return done(.failure(.timeout))
        }
        attempt(query, at: lane.member[...], deadline: deadline) { result in
            limiter.leave(lane, (try? result.get()) == nil ? .lostConnection : .responded)
            done(result)
        }
    }

    /// Tries the URLs in turn.
    ///
    /// - Parameter failure: the result if no URL is left.
    private func attempt(
        _ query: PeerServiceRequest, at urls: ArraySlice<String>, deadline: NIODeadline,
        after failure: PeerServiceError = .unreachable("no address is known"), done: @escaping Done
    ) {
        let left = deadline - .now()
        guard left > .zero else { return done(.failure(.timeout)) }
        guard let url = urls.first else { return done(.failure(failure)) }
        // An unresponsive address must not use up the time of the others.
        let share = TimeAmount.nanoseconds(left.nanoseconds / Int64(urls.count))
        client.execute(
            query.request(to: url), on: loop, timeout: min(share, query.patience ?? share),
            maximumBody: query.maximumResponse
        ).assumeIsolated().whenComplete { result in
            switch result {
            case .success(let response): done(.success(response))
            case .failure(let error):
                let isTimeout = (error as? HTTPClientError)?.kind == .timeout
                self.attempt(
                    query, at: urls.dropFirst(), deadline: deadline,
                    after: isTimeout ? .timeout : .unreachable("\(error)"), done: done)
            }
        }
    }
}

//  Exchanges the reports of clients over the peer ports (Usage.md). etcd has no such paths.

import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
package import EtcdReplica
package import EtcdRequests
import EtcdStateMachine
package import EtcdTransport
package import EtcdUsage
package import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore

/// Asks other members for their reports, and gives them this member's.
///
/// A peer port may be open to strangers. So before a member reports, it lets the asker confirm the
/// request at the peer URL that the cluster knows for it.
package final class PeerUsage: PeerUsageSource {
    fileprivate static let reportPath = "/members/usage"
    fileprivate static let confirmationPath = "/members/usage/asked"
    fileprivate static let requestBytesMax = 64 << 10
    private static let timeout = TimeAmount.seconds(3)
    /// The timeout for a member to which this one has no Raft connection.
    private static let shortTimeout = TimeAmount.milliseconds(500)

    private let survey: UsageSurvey
    private let handler: RequestHandler
    private let client: HTTPClient
    private let peers: any PeerConnectivity
    private let gate = SurveyGate(places: 2)
    /// The nonces of this member's requests that have no response yet.
    private let pending = Locked<Set<UInt64>>([])

    package init(
        _ survey: UsageSurvey, handler: RequestHandler, queries: ClusterQueries,
        peers: any PeerConnectivity
    ) {
        self.peers = peers
        self.survey = survey
        self.handler = handler
        client = queries.client
    }

    package func usage(of member: Member, _ request: UsageRequest, on loop: any EventLoop)
        -> EventLoopFuture<UsageReport>
    {
        var request = request
        var random = SystemRandomNumberGenerator()
        let nonce = random.next()
        request.asker = handler.members.localID.rawValue
        request.nonce = nonce
        pending.withLock { _ = $0.insert(nonce) }
        return post(request, to: Self.reportPath, of: member, on: loop).flatMap { [self] response in
            pending.withLock { _ = $0.remove(nonce) }
            return inBackground(for: member, on: loop) { Self.report(in: response, of: member) }
        }.recover { _ in Self.silence(of: member, "the asking member is overloaded") }
    }

    private static func report(
        in response: Result<HTTPClientResponse, any Error>, of member: Member
    )
        -> UsageReport
    {
        switch response {
        case .success(let response) where response.status == 200:
            return (try? UsageReport(decoding: Bytes(Array(response.body.readableBytesView))))
                ?? silence(of: member, "its response is no report")
        case .success(let response) where response.status == 404:
            return silence(
                of: member, "it runs etcd or an earlier release, which records no clients")
        case .success(let response):
            let text = String(String(buffer: response.body).prefix(200).prefix { $0 != "\n" })
            return silence(of: member, "it responds with status \(response.status): \(text)")
        case .failure(let error):
            return silence(of: member, "no response at its peer port: \(error)")
        }
    }

    private static func silence(of member: Member, _ reason: String) -> UsageReport {
        var report = UsageReport()
        report.silent = [SilentMember(member.reportName, reason: reason.printable)]
        return report
    }

    private func inBackground<Value: Sendable>(
        for member: Member, on loop: any EventLoop, _ work: @escaping @Sendable () -> Value
    ) -> EventLoopFuture<Value> {
        let result = loop.makePromise(of: Value.self)
        if !handler.reads.longReads.submit(for: member.reportName, { result.succeed(work()) }) {
            result.fail(PeerServiceError.timeout)
        }
        return result.futureResult
    }

    /// Sends a request to all peer URLs of a member, and returns the first response or last error.
    private func post(
        _ request: UsageRequest, to path: String, of member: Member, on loop: any EventLoop
    ) -> EventLoopFuture<Result<HTTPClientResponse, any Error>> {
        var body: [UInt8] = []
        request.encode(into: &body)
        let first = loop.makePromise(of: Result<HTTPClientResponse, any Error>.self)
        let attempts = member.peerURLs.map { url in
            client.execute(
                HTTPClientRequest(
                    method: "POST", origin: url, target: path, body: ByteBuffer(bytes: body),
                    isRepeatable: true
                ), on: loop,
                timeout: peers.activeSince(member.id) == nil ? Self.shortTimeout : Self.timeout,
                maximumBody: min(handler.v3.reader.budget.limit / 4, 256 << 20)
            ).map { first.succeed(.success($0)) }
        }
        EventLoopFuture.whenAllComplete(attempts, on: loop).whenSuccess { results in
            for case .failure(let error) in results { first.succeed(.failure(error)) }
            first.succeed(.failure(PeerServiceError.unreachable("it has no peer URL")))
        }
        return first.futureResult
    }

    fileprivate func isPending(_ request: UsageRequest) -> Bool {
        pending.withLock { $0.contains(request.nonce) }
    }

    /// Returns this member's encoded report, or `nil` if the asker does not confirm its request.
    fileprivate func report(_ request: UsageRequest, on loop: any EventLoop)
        -> EventLoopFuture<[UInt8]?>
    {
        guard let asker = handler.members.member(MemberID(request.asker)) else {
            return loop.makeSucceededFuture(nil)
        }
        var question = UsageRequest()
        question.nonce = request.nonce
        return post(question, to: Self.confirmationPath, of: asker, on: loop).flatMap { [self] in
            guard case .success(let response) = $0, response.status == 204 else {
                return loop.makeSucceededFuture(nil)
            }
            return gate.enter(on: loop).flatMap { [self] ticket in
                guard let ticket else { return loop.makeFailedFuture(PeerServiceError.timeout) }
                return survey.ownReports(request, on: loop).flatMap { [self] reports in
                    inBackground(for: asker, on: loop) { [survey] in
                        var bytes: [UInt8] = []
                        withExtendedLifetime(ticket) { survey.merged(reports).encode(into: &bytes) }
                        return bytes
                    }
                }
            }
        }
    }
}

/// Serves the paths of `PeerUsage`, and passes other requests on.
package struct PeerUsageHandler: HTTPHandler {
    private let usage: PeerUsage
    private let next: any HTTPHandler

    package init(_ usage: PeerUsage, next: any HTTPHandler) {
        self.usage = usage
        self.next = next
    }

    private func serves(_ head: EtcdHTTPServer.HTTPRequestHead) -> Bool {
        head.method == "POST"
            && (head.target == PeerUsage.reportPath || head.target == PeerUsage.confirmationPath)
    }

    package func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        guard serves(head) else { return next.plan(for: head, responder: responder) }
        return .collect(maximum: PeerUsage.requestBytesMax)
    }

    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        guard serves(head) else { return next.handle(head, body: body, responder: responder) }
        func respond(_ status: Int, _ body: some Sequence<UInt8>) {
            responder.respond(status: status, headers: [:], body: ByteBuffer(bytes: body))
        }
        guard let request = try? UsageRequest(decoding: Bytes(Array(body.readableBytesView))) else {
            return respond(400, "error unmarshalling request".utf8)
        }
        guard head.target == PeerUsage.reportPath else {
            return respond(usage.isPending(request) ? 204 : 403, [])
        }
        usage.report(request, on: responder.eventLoop).assumeIsolated().whenComplete { result in
            switch result {
            case .success(let bytes?): respond(200, bytes)
            case .success(nil): respond(403, "the asking member has not confirmed it".utf8)
            case .failure: respond(503, "the member is overloaded or stops".utf8)
            }
        }
    }
}

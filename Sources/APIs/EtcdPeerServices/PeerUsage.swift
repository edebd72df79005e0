//  Exchanges the reports of clients over the peer ports (Usage.md). etcd has no such paths.

import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdMVCC
package import EtcdMembership
package import EtcdProto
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

    private let survey: UsageSurvey
    private let handler: RequestHandler
    private let client: HTTPClient
    /// The nonces of this member's requests that have no response yet.
    private let pending = Locked<Set<UInt64>>([])

    package init(_ survey: UsageSurvey, handler: RequestHandler, queries: ClusterQueries) {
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
        return post(request, to: Self.reportPath, of: member, on: loop).map { response in
            self.pending.withLock { _ = $0.remove(nonce) }
            let urls = member.peerURLs.joined(separator: ",")
            let reason: String
            switch response {
            case .success(let response) where response.status == 200:
                let body = Bytes(Array(response.body.readableBytesView))
                if let report = try? UsageReport(decoding: body) { return report }
                reason = "the response from \(urls) is no report"
            case .success(let response) where response.status == 404:
                reason = "it runs etcd or an earlier release, which records no clients"
            case .success(let response):
                let text = String(String(buffer: response.body).prefix(200).prefix { $0 != "\n" })
                reason = "\(urls) responds with status \(response.status): \(text.printable)"
            case .failure(let error): reason = "no response from \(urls): \(error)"
            }
            var report = UsageReport()
            report.silent = [SilentMember(member.reportName, reason: reason)]
            return report
        }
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
                ), on: loop, timeout: Self.timeout,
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
            return survey.ownReports(request, on: loop).flatMap { [self] reports in
                let encoded = loop.makePromise(of: [UInt8]?.self)
                let isTaken = handler.reads.longReads.submit(for: asker.reportName) { [self] in
                    var bytes: [UInt8] = []
                    survey.merged(reports).encode(into: &bytes)
                    encoded.succeed(bytes)
                }
                if !isTaken { encoded.fail(PeerServiceError.timeout) }
                return encoded.futureResult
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

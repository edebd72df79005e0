//  The HTTP side of `Admission`: how a member asks its peers for their state and responds to them,
//  and what a process serves before it is a running member.

import EtcdAdmission
import EtcdConfig
import EtcdDataDirectory
import EtcdHTTPClient
package import EtcdHTTPServer
import EtcdMembership
package import EtcdNet
import EtcdPeerServices
package import EtcdRequests
package import EtcdTransport
package import NIOCore
import NIOHTTP1
import Raft
import RuntimeCore
import RuntimePosix

/// A handler of the peer port that serves the paths of `Admission`, and passes all other requests
/// to the next handler. etcd does not have these paths, and responds to them with 404.
package struct AdmissionHandler: HTTPHandler {
    static let clusterHeader = "X-Etcd-Cluster-ID"

    private let local: LocalMember
    private let delivery: ExpectedDelivery
    private let next: any HTTPHandler
    private let running: (transport: PeerTransport, handler: RequestHandler)?

    /// - Parameter running: `nil` while no replica exists.
    package init(
        _ driver: AdmissionDriver, next: any HTTPHandler,
        running: (transport: PeerTransport, handler: RequestHandler)? = nil
    ) {
        local = driver.local
        delivery = driver.delivery
        self.next = next
        self.running = running
    }

    package func plan(for head: EtcdHTTPServer.HTTPRequestHead, responder: any HTTPResponder)
        -> HTTPBodyPlan
    {
        if isEarlyRaftMessage(head) {
            responder.respond(503, "not a member yet\n")
            return .ignore
        }
        guard head.method == "POST", head.target == DatabaseDelivery.deliveryPath,
            let token = head.headers.first(name: DatabaseDelivery.tokenHeader),
            delivery.accept(token)
        else { return next.plan(for: head, responder: responder) }
        let files = SnapshotDirectory(
            path: local.settings.directory.snapshots, fileSystem: PosixFileSystem())
        return .stream(DatabaseReceiver(files: files, responder: responder))
    }

    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        func caller(after path: String) -> (id: MemberID, clusterID: UInt64) {
            let cluster = head.headers.first(name: Self.clusterHeader) ?? ""
            let id = UInt64(head.target.dropFirst(path.count), radix: 16) ?? 0
            return (MemberID(id), UInt64(cluster, radix: 16) ?? 0)
        }
        if head.method == "GET", head.target == MemberWait.path {
            WaitHandler(local: local).handle(head, body: body, responder: responder)
        } else if head.method == "GET", head.target == ClusterQueries.ticketPath,
            let ticket = running?.handler.access.joinTicket()
        {
            responder.respond(200, ticket)
        } else if head.method == "GET", head.target.hasPrefix(PeerReport.path) {
            guard local.reportsState else { return responder.respond(503, "starting\n") }
            let (id, clusterID) = caller(after: PeerReport.path)
            var report = local.reporter.report(for: id, of: clusterID)
            for (peer, counters) in running?.transport.traffic ?? [] {
                report.receivedBytes[peer] = Double(counters.receivedBytes.total)
            }
            responder.respond(200, report.text)
        } else if head.method == "POST", head.target.hasPrefix(DatabaseDelivery.requestPath),
            let running, let token = head.headers.first(name: DatabaseDelivery.tokenHeader),
            case (let id, running.handler.members.clusterID) = caller(
                after: DatabaseDelivery.requestPath)
        {
            let member = MemberQueries(handler: running.handler, loop: responder.eventLoop)
            responder.eventLoop.makeFutureWithTask {
                try await running.transport.deliverDatabase(to: id, token: token, from: member)
            }.assumeIsolated().whenComplete { result in
                switch result {
                case .success: responder.respond(200, "")
                case .failure(let error): responder.respond(503, "\(error)")
                }
            }
        } else {
            if let urls = head.headers.first(name: "X-Peerurls") {
                local.contacts.noteCaller(urls.split(separator: ",").map(String.init))
            }
            next.handle(head, body: body, responder: responder)
        }
    }

    /// Whether the request has a Raft message or a snapshot for a replica that may not start yet.
    /// Such a message must not wait in the mailbox. For example, a restored member waits until its
    /// peers are restored, too, and would then act on the heartbeats of their former leader.
    private func isEarlyRaftMessage(_ head: EtcdHTTPServer.HTTPRequestHead) -> Bool {
        running != nil && head.method == "POST" && head.target.hasPrefix("/raft")
            && !local.isAdmitted
    }
}

/// A single-use token that permits one peer to upload its database to this member for a repair.
package final class ExpectedDelivery: Sendable {
    private let token = Locked<String?>(nil)

    func begin() -> String {
        let new = String(UInt64.random(in: .min ... .max), radix: 16)
        token.withLock { $0 = new }
        return new
    }

    func accept(_ given: String) -> Bool { token.withLock { $0 == given && $0.take() != nil } }
    func end() { token.withLock { $0 = nil } }
}

/// Serves the metrics ports before the replica exists. `/livez` succeeds, so that no supervisor
/// kills the waiting process, and all other probes fail with 503.
struct WaitingProbes: HTTPHandler {
    let local: LocalMember

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        switch head.target.prefix(while: { $0 != "?" }) {
        case "/livez": responder.respond(200, "ok\n")
        case "/metrics":
            var text = MetricsText()
            AdmissionMetrics(of: local).write(into: &text)
            responder.respond(200, String(decoding: text.bytes, as: UTF8.self))
        default:
            responder.respond(
                503, local.state == .empty ? "not a member yet\n" : "the member is being repaired\n"
            )
        }
    }
}

/// Responds with the reason why the process serves no clients, or with 404 if it serves them.
struct WaitHandler: HTTPHandler {
    let local: LocalMember

    func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let wait = local.reporter.wait
        responder.respond(wait == nil ? 404 : 200, wait?.text ?? "")
    }
}

/// Serves the local sockets: `MemberWait` for `diagnose`, and `/health` for a `healthcheck` that
/// has no client certificate. Callable from any thread.
package final class LocalSocketHandler: HTTPHandler {
    private let waits: WaitHandler
    private let probes = Locked<(any HTTPHandler)?>(nil)

    init(local: LocalMember) { waits = WaitHandler(local: local) }

    /// Passes `/health` to this handler whenever the member serves clients.
    package func serveHealth(with handler: any HTTPHandler) { probes.withLock { $0 = handler } }

    package func handle(
        _ head: EtcdHTTPServer.HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let isProbe =
            head.target.prefix { $0 != "?" } == "/health" && waits.local.reporter.wait == nil
        let handler: any HTTPHandler = probes.withLock { isProbe ? $0 : nil } ?? waits
        handler.handle(head, body: body, responder: responder)
    }
}

extension AdmissionDriver {
    /// Serves the local sockets until the process ends. Any user can take the name of a socket
    /// first. The socket then gets a random suffix, which the tools find in `/proc/net/unix`.
    package func serveLocalSockets(on loops: EventLoops) async {
        let urls = (config.listenClientURLs + config.advertiseClientURLs).filter {
            !$0.scheme.isUnix && $0.port != 0
        }
        var settings = ListenerSettings(maxConnections: 4)
        settings.closesIdleWhenFull = true
        for path in Set(urls.map { MemberWait.socketPath(host: $0.host, port: Int($0.port)) }) {
            let spare = "\(path)-\(String(UInt64.random(in: .min ... .max), radix: 16))"
            guard
                let socket = (try? BoundSocket(.unix(path: path)))
                    ?? (try? BoundSocket(.unix(path: spare)))
            else { continue }
            _ = try? await Listener.open(
                socket, loops: loops, settings: settings,
                handler: localSockets)
        }
    }
}

extension HTTPResponder {
    fileprivate func respond(_ status: Int, _ text: String) {
        respond(
            status: status, headers: ["Content-Type": "text/plain; charset=utf-8"],
            body: ByteBuffer(string: text))
    }
}

extension ClusterQueries {
    /// The timeout of one request. An unreachable peer delays every startup by this time.
    private static let surveyTimeout = TimeAmount.seconds(2)

    /// Requests a `PeerReport` from all URLs of the question concurrently.
    func survey(_ question: Question) async -> Survey {
        let urls = question.urls.sorted()
        var survey = Survey()
        for (url, result) in zip(
            urls, await concurrently(urls) { await report(from: $0, question) })
        {
            switch result {
            case .success(let report): survey.reports.append(report)
            case .failure(let error): survey.failures[url] = error.description
            }
        }
        return survey
    }

    private func report(from url: String, _ question: Question) async
        -> Result<PeerReport, BootstrapError>
    {
        let id = question.member
        let clusterID = question.clusterID
        let timeout = Self.surveyTimeout
        let request = HTTPClientRequest(
            origin: url, target: "\(PeerReport.path)\(id)",
            headers: [AdmissionHandler.clusterHeader: String(clusterID, radix: 16)])
        let response: HTTPClientResponse
        do {
            response = try await client.execute(
                request, on: loop, timeout: timeout, maximumBody: 1 << 20
            ).get()
        } catch {
            return .failure(BootstrapError(description: HostLookup.problem(of: url) ?? "\(error)"))
        }
        if let report = PeerReport(text: String(buffer: response.body), from: url) {
            return .success(report)
        }
        guard response.status == 404 else {
            return .failure(
                BootstrapError(description: "responds with HTTP status \(response.status)"))
        }
        var report = PeerReport(ofEtcd: await members(from: [url], timeout: timeout), at: url)
        if question.identifiesEtcd,
            await isEtcd(at: url, member: id, clusterID: clusterID, timeout: timeout)
        {
            report.member = id
            report.clusterID = clusterID
        }
        return .success(report)
    }
}

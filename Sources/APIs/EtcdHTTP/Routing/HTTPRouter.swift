//  Routes requests of client and metrics listeners to handlers.

import EtcdAuth
package import EtcdHTTPServer
import EtcdMembership
import EtcdProto
package import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
package import EtcdUsage
package import NIOCore
package import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The services that all listeners of a member share.
package struct HTTPServices: Sendable {
    package var handler: RequestHandler
    package var dispatchers: ReplyDispatchers
    package var ownStatistics: any SelfStatisticsSource
    package var leaderStatistics: any LeaderStatisticsSource
    package let metrics: any MetricsSource
    /// Serves `metrics` on all listeners.
    let metricsPage: SharedPage
    package var httpMetrics: HTTPMetrics
    package var processDetails: @Sendable () -> ProcessDetails
    /// Serves gRPC on client listeners.
    package var grpcHandler: (any GRPCServerHandler)?
    /// Serves the v3 API as JSON, below `/v3`.
    package var gateway: (any HTTPHandler)?
    /// Changes the log level; `nil` if it cannot be changed.
    package var logLevel: (any LogLevelControl)?
    /// The rate limits of the v2 API.
    package var limits: RequestLimits?
    /// The settings of the web console; `nil` if the member has none.
    package var console: ConsoleSettings?
    /// Asks the peers whether they wait at startup; `nil` if that endpoint is not served.
    package var peers: (any PeerStatusSource)?
    /// Where the clients of the v2 API are counted; `nil` if they are not.
    package var ledgers: ClientLedgers?

    /// - Parameter background: renders the metrics.
    package init(
        handler: RequestHandler, dispatchers: ReplyDispatchers,
        ownStatistics: any SelfStatisticsSource,
        leaderStatistics: any LeaderStatisticsSource, metrics: any MetricsSource,
        httpMetrics: HTTPMetrics, background: any BackgroundPool,
        grpcHandler: (any GRPCServerHandler)? = nil,
        gateway: (any HTTPHandler)? = nil,
        processDetails: @escaping @Sendable () -> ProcessDetails = ProcessDetails.current
    ) {
        self.handler = handler
        self.dispatchers = dispatchers
        self.ownStatistics = ownStatistics
        self.leaderStatistics = leaderStatistics
        self.metrics = metrics
        metricsPage = SharedPage(on: background) {
            SharedPage.Content(
                headers: ["Content-Type": ContentType.metrics],
                body: ByteBuffer(bytes: metrics.metricsText()))
        }
        self.httpMetrics = httpMetrics
        self.grpcHandler = grpcHandler
        self.gateway = gateway
        self.processDetails = processDetails
    }
}

/// The handler of one kind of listener. Shared by all its connections.
package final class HTTPRouter: HTTPHandler {
    package struct Settings: Sendable {
        /// Host names that plain-text requests may use. Empty or `*` allows all.
        package var hostWhitelist: [String]
        /// Web origins that receive CORS headers; `*` for all.
        package var crossOrigins: [String]
        /// Whether the v2 API is enabled.
        package var servesV2: Bool

        package init(
            hostWhitelist: [String] = ["*"], crossOrigins: [String] = ["*"],
            servesV2: Bool = true
        ) {
            self.hostWhitelist = hostWhitelist
            self.crossOrigins = crossOrigins
            self.servesV2 = servesV2
        }
    }

    package enum Surface: Sendable {
        /// All paths.
        case clients
        /// Metrics and health only, for any client, without host check and CORS.
        case metrics
    }

    /// The longest form that etcd accepts.
    static let formBytesMax = 10 << 20

    let settings: Settings
    let surface: Surface
    private let gate: HostAndCORSCheck
    let keys: V2KeysHandler
    let members: V2MembersHandler
    let auth: V2AuthHandler
    let stats: V2StatsHandler
    let operations: OperationsHandler
    let health: HealthHandler
    let console: ConsoleHandler?
    let waitingPeers: WaitingPeers?
    package let grpcHandler: (any GRPCServerHandler)?
    private let gateway: (any HTTPHandler)?
    let admission: RequestAdmission
    let access: HTTPAccess
    private let handler: RequestHandler

    package init(settings: Settings, surface: Surface, services: HTTPServices) {
        self.settings = settings
        self.surface = surface
        gate = HostAndCORSCheck(hosts: settings.hostWhitelist, origins: settings.crossOrigins)
        // Metrics listeners serve neither gRPC nor the gateway.
        grpcHandler = surface == .clients ? services.grpcHandler : nil
        gateway = surface == .clients ? services.gateway : nil
        let handler = services.handler
        admission = RequestAdmission(
            limits: surface == .clients ? services.limits : nil, handler: handler)
        self.handler = handler
        let responses = V2Responses(clusterID: handler.members.clusterID, status: handler.status)
        let access = HTTPAccess(handler: handler, dispatchers: services.dispatchers)
        self.access = access
        keys = V2KeysHandler(
            handler: handler, dispatchers: services.dispatchers, responses: responses,
            access: access, admission: admission, ledgers: services.ledgers)
        members = V2MembersHandler(
            handler: handler, dispatchers: services.dispatchers, access: access,
            clusterID: responses.clusterID)
        auth = V2AuthHandler(
            handler: handler, dispatchers: services.dispatchers, access: access,
            clusterID: responses.clusterID)
        stats = V2StatsHandler(
            handler: handler, ownStatistics: services.ownStatistics,
            leaderStatistics: services.leaderStatistics)
        operations = OperationsHandler(
            handler: handler, metrics: services.metricsPage,
            processDetails: services.processDetails,
            logLevel: services.logLevel)
        health = HealthHandler(
            handler: handler, dispatchers: services.dispatchers, metrics: services.httpMetrics)
        waitingPeers = services.peers.map { WaitingPeers(peers: $0, handler: handler) }
        console = services.console.map { console in
            ConsoleHandler(
                cluster: ClusterStatus(
                    settings: console, handler: handler, servesV2: settings.servesV2),
                handler: handler, access: access)
        }
    }

    // MARK: HTTPHandler

    /// Returns the gateway and its responder if the request is for the gateway and passes the
    /// checks.
    private func gateway(for head: HTTPRequestHead, _ responder: any HTTPResponder)
        -> (handler: any HTTPHandler, responder: any HTTPResponder)?
    {
        guard head.target.hasPrefix("/v3"), let gateway, head.method != "OPTIONS",
            !hasIgnoredCommonName(head), case .serve(let fields) = gate.check(head)
        else { return nil }
        return (
            gateway, fields.isEmpty ? responder : ResponseInterceptor(responder, adding: fields)
        )
    }

    /// Returns whether a gateway request must be rejected, because its client seems to rely on the
    /// common name of its certificate. gRPC uses that name as the user, but the gateway ignores it.
    /// Such a client gets etcd's error. Unlike in etcd, a client that authenticates by password or
    /// token is not rejected.
    private func hasIgnoredCommonName(_ head: HTTPRequestHead) -> Bool {
        gateway != nil && head.connection.commonName?.isEmpty == false
            && (head.target.hasPrefix("/v3/") || head.target.hasPrefix("/v3beta/"))
            && !usesLogin(head) && handler.v3.auth.isEnabled
    }

    /// Returns whether the request is an Authenticate request, comes from the console, or has a
    /// field in which the gateway looks for a token. This grants nothing: the gateway checks the
    /// password or the token.
    private func usesLogin(_ head: HTTPRequestHead) -> Bool {
        let fields =
            head.requestsWebSocket
            ? ["sec-websocket-protocol", "cookie"]
            : [
                "authorization", "grpc-metadata-authorization", "grpc-metadata-token",
                CORSPolicy.consoleField,
            ]
        return fields.contains(where: head.headers.contains(name:))
            || head.target.prefix { $0 != "?" }.hasSuffix("/auth/authenticate")
    }

    private static let uselessNameText =
        "CommonName of client sending a request against gateway will be ignored and not used as "
        + "expected"

    package func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        if let (gateway, responder) = gateway(for: head, responder) {
            return gateway.plan(for: head, responder: responder)
        }
        if isShortKeyWrite(head) { return .collect(maximum: HTTPRouter.formBytesMax) }
        if head.method == "PUT" || head.method == "POST",
            let exchange = exchangeWithBody(head, responder)
        {
            if deniesHead(of: exchange) { return plan(forRejecting: exchange) }
            let type = head.headers.first(name: "content-type")
            let isWanted =
                MediaType.formReading(of: type) == .isForm
                || MediaType.essence(of: type ?? "") == ContentType.json
                // These paths accept any content type.
                || head.target.hasPrefix("/v2/auth/") || head.target == "/config/local/log"
            let length = head.headers.first(name: "content-length").flatMap { Int($0) }
            if isWanted, length ?? .max > HTTPRouter.formBytesMax, head.target.hasPrefix("/v2/keys")
            {
                return .stream(
                    LongForm(head, readsAfter: responder.eventLoop.makeSucceededVoidFuture()) {
                        self.handle(head, body: $0, responder: responder)
                    })
            }
            if isWanted {
                return .collect(maximum: HTTPRouter.formBytesMax)
            }
        }
        return .ignore
    }

    /// Returns whether a write of a v2 key may be read before any check, so that only `handle`
    /// routes it. Its body costs less than routing it twice, and the client sends it unasked.
    private func isShortKeyWrite(_ head: HTTPRequestHead) -> Bool {
        (head.method == "PUT" || head.method == "POST") && head.target.hasPrefix("/v2/keys/")
            && !handler.access.v3ProtectsV2
            && head.headers.first(name: "content-length").flatMap { Int($0) } ?? .max
                <= MemoryBudget.smallBytes
            && !head.headers.contains(name: "expect")
    }

    /// Returns the request as an `Exchange` if it will reach a handler that reads a body, as those
    /// of the v2 API do. Otherwise returns `nil`.
    private func exchangeWithBody(_ head: HTTPRequestHead, _ responder: any HTTPResponder)
        -> Exchange?
    {
        guard surface == .clients, settings.servesV2, case .serve(let fields) = gate.check(head),
            case .clean(let path, let query) = RequestPath.resolve(head.target),
            HTTPRouter.pathsWithBody.contains(where: { path.prefix($0.count) == $0 })
        else { return nil }
        return Exchange(
            head: head, path: path, query: query,
            client: ClientResponder(responder: responder, fields: fields))
    }

    /// Returns whether v3 authentication rejects a write, whatever its body and its password are.
    private func deniesHead(of exchange: Exchange) -> Bool {
        guard handler.access.v3ProtectsV2 else { return false }
        let head = exchange.head
        guard exchange.path.prefix(Self.keysPath.count) == Self.keysPath else {
            return access.deniesHead(head, .v2Administrator)
        }
        let key = exchange.path.dropFirst(Self.keysPath.count)
        let path = V2KeysRequest.storePath(of: key)
        // The body tells whether the path is that of a file or of a directory.
        return [V2Method.put, .post].allSatisfy {
            access.deniesHead(head, .v2Keys(V2Request(method: $0, path: path), key: key))
        }
    }

    /// Returns the plan for a request whose head shows that it is not permitted. The permission may
    /// have been granted by an entry that this member has not applied yet. So the body waits for a
    /// ReadIndex barrier, and is read only if the request is permitted then.
    ///
    /// The rejection is not left to `handle`: if authentication were disabled in between, `handle`
    /// would execute the request with an empty body.
    private func plan(forRejecting exchange: Exchange) -> HTTPBodyPlan {
        if access.deniesWithoutLeader(exchange, .v2Administrator) {
            reject(exchange)
            return .ignore
        }
        let decided = exchange.eventLoop.makePromise(of: Void.self)
        let form = LongForm(exchange.head, readsAfter: decided.futureResult) {
            self.handle(exchange.head, body: $0, responder: exchange.client.responder)
        }
        access.catchUp(exchange) { _ in
            if !form.isPassedOn, self.deniesHead(of: exchange) {
                form.discard()
                self.reject(exchange)
            }
            decided.succeed()
        }
        return exchange.client.responder.isOpen ? .stream(form) : .ignore
    }

    private func reject(_ exchange: Exchange) {
        guard admission.admits(exchange) else { return }
        if exchange.path.prefix(HTTPRouter.keysPath.count) == HTTPRouter.keysPath {
            keys.rejectCredentials(exchange)
        } else {
            access.reject(exchange)
        }
    }

    private static let pathsWithBody: [Bytes] = [
        Bytes("/v2/keys"), Bytes("/v2/members"), Bytes("/v2/auth/"), Bytes("/config/local/log"),
    ]

    package func handle(
        _ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        if let (gateway, responder) = gateway(for: head, responder) {
            return gateway.handle(head, body: body, responder: responder)
        }
        if surface == .clients, hasIgnoredCommonName(head) {
            return Exchange(
                head: head, path: .empty, query: .empty,
                client: ClientResponder(responder: responder, fields: [])
            ).respondPlain(status: 400, text: HTTPRouter.uselessNameText)
        }
        switch surface {
        case .metrics: route(head, ClientResponder(responder: responder, fields: []), body)
        case .clients:
            switch gate.check(head) {
            case .serve(let fields):
                if head.method == "OPTIONS" {
                    responder.respond(
                        status: 200, headers: HTTPHeaders(fields), body: ByteBuffer())
                } else {
                    route(head, ClientResponder(responder: responder, fields: fields), body)
                }
            case .misdirected(let host):
                let exchange = Exchange(
                    head: head, path: .empty, query: .empty,
                    client: ClientResponder(responder: responder, fields: []))
                exchange.respondPlain(
                    status: 421, text: HostAndCORSCheck.misdirectedText(host: host))
            }
        }
    }
}

/// Collects a body whose length is unknown or too large, or that must wait for a permission check.
/// Passes the body on when it is complete, or as soon as it exceeds the size limit.
private final class LongForm: HTTPBodySink {
    /// Reading pauses after the first chunk until this future completes.
    private let readsAfter: EventLoopFuture<Void>
    private var body = ByteBuffer()
    /// Receives the body; `nil` once it has been called or the body was discarded.
    private var handle: ((ByteBuffer) -> Void)?
    private(set) var isPassedOn = false
    /// The size of the head, which `handle` retains.
    private let headBytes: Int

    init(
        _ head: HTTPRequestHead, readsAfter: EventLoopFuture<Void>,
        _ handle: @escaping (ByteBuffer) -> Void
    ) {
        headBytes = head.byteCount
        self.readsAfter = readsAfter
        self.handle = handle
    }

    func receive(_ chunk: ByteBuffer) -> EventLoopFuture<Void> {
        if handle != nil { body.writeImmutableBuffer(chunk) }
        if body.readableBytes > HTTPRouter.formBytesMax { complete() }
        return readsAfter
    }

    func complete() {
        let handle = handle
        let body = body
        discard()
        isPassedOn = true
        handle?(body)
    }

    func fail(_ error: any Error) { discard() }

    func discard() {
        handle = nil
        body = ByteBuffer()
    }

    var heldBytes: Int { handle == nil ? 0 : headBytes + body.readableBytes }
}

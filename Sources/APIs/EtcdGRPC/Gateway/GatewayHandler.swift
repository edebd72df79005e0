//  The JSON gateway: the v3 API for HTTP clients without gRPC.

package import EtcdHTTPServer
import EtcdNet
package import EtcdRequestDispatch
import JSON
package import NIOCore
import RuntimeCore

/// Serves the v3 API under the equivalent prefixes `/v3/`, `/v3beta/` and `/v3alpha/`. Shared by
/// all event loops.
package final class GatewayHandler: HTTPHandler {
    private static let prefixes = ["/v3/", "/v3beta/", "/v3alpha/"]
    /// How many times larger than the protobuf limit a JSON body may be. JSON is longer because of
    /// base64, escapes and field names.
    private static let jsonFactor = 4
    /// A request is held as text and in parsed form, and the text twice while it arrives.
    private static let bodyCopies = 3

    /// The methods by their path without the prefix, such as `kv/put`.
    private let endpoints: [String: RegisteredMethod]
    private let dispatchers: ReplyDispatchers
    private let bodyBytesMax: Int
    private let callLimit: GatewayCallLimit
    private let responses: GatewayResponse
    private let accounts: CallAccounts?

    package init(
        table: MethodRegistry, dispatchers: ReplyDispatchers, maxRequestBytes: Int,
        maxCalls: UInt32 = .max
    ) {
        callLimit = GatewayCallLimit(maximum: Int(maxCalls))
        responses = GatewayResponse(of: table.serverVersion)
        var endpoints: [String: RegisteredMethod] = [:]
        for (path, endpoint) in table.gatewayPaths {
            endpoints[GatewayHandler.name(path) ?? path] = endpoint
        }
        self.endpoints = endpoints
        accounts = table.accounts
        self.dispatchers = dispatchers
        let message = GRPCServer.Settings(maxRequestBytes: maxRequestBytes).messageBytesMax
        bodyBytesMax = GatewayHandler.jsonFactor * message
    }

    /// Whether the gateway handles `path`, even if its response is a 404. The path must be decoded
    /// and clean.
    package func serves(path: String) -> Bool {
        path.hasPrefix("/v3") && (GatewayHandler.name(path) != nil || isBarePrefix(path))
    }

    /// Returns whether `path` is `/v3`, which is redirected to `/v3/` as in Go's `ServeMux`.
    private func isBarePrefix(_ path: String) -> Bool { path == "/v3" }

    /// The path after the prefix; `nil` without one.
    private static func name(_ path: String) -> String? {
        for prefix in prefixes where path.hasPrefix(prefix) {
            return String(path.dropFirst(prefix.count))
        }
        return nil
    }

    // MARK: HTTPHandler

    package func plan(for head: HTTPRequestHead, responder: any HTTPResponder) -> HTTPBodyPlan {
        if head.requestsWebSocket {
            return webSocketPlan(for: head, audit: (responder as? any AuditedResponder)?.audit)
        }
        // `handle` rejects these without their body.
        guard head.method == "POST", let endpoint = endpoint(of: path(head)) else {
            return .ignore
        }
        guard GatewayOverride(head) == nil, endpoint.method.kind == .bidirectional else {
            return .collect(maximum: bodyBytesMax(for: head))
        }
        guard let metadata = try? CallMetadata(gateway: head) else { return .ignore }
        return .stream(requests(of: endpoint, metadata, responder))
    }

    /// Returns the size of the largest request that the settings allow, and that fits into memory.
    private func bodyBytesMax(for head: HTTPRequestHead) -> Int {
        min(bodyBytesMax, head.connection.memory.budget.requestBytesMax(copies: Self.bodyCopies))
    }

    /// Starts a call before its requests have arrived. Over a WebSocket, even a method with a
    /// single request is started in this way.
    private func requests(
        of endpoint: RegisteredMethod, _ metadata: CallMetadata, _ responder: any HTTPResponder
    ) -> GatewayRequests {
        let kind = endpoint.method.kind
        let call = GatewayCallTransport(
            responder: responder, isStreaming: kind != .unary, responses: responses,
            metadata: metadata, background: endpoint.interceptor.background, accounts: accounts)
        let requests = GatewayRequests(
            call: call, eventLoop: responder.eventLoop, messageBytesMax: bodyBytesMax)
        call.requests = requests
        let dispatcher = dispatchers.dispatcher(of: responder.eventLoop)
        if metadata.timeoutMilliseconds == 0 {
            call.reachesService = false
            call.fail(.deadlineExceeded)
            return requests
        }
        callLimit.admit(call, on: responder.eventLoop) {
            if kind != .bidirectional {
                requests.start(
                    GatewaySingleRequest(
                        call: call, endpoint: endpoint, metadata: metadata, dispatcher: dispatcher))
            } else if let requestStream = endpoint.open(
                on: call, metadata: metadata, dispatcher: dispatcher),
                call.isOpen
            {
                requests.start(requestStream)
            }
        }
        return requests
    }

    // MARK: WebSocket

    /// Returns whether `path` accepts a WebSocket handshake. All clean paths below the gateway's
    /// prefixes do, even unknown ones.
    private func takesHandshakes(_ path: String) -> Bool {
        GatewayHandler.name(path) != nil && redirectTarget(path) == nil
    }

    private func webSocketPlan(for head: HTTPRequestHead, audit: PendingRecord?) -> HTTPBodyPlan {
        let path = path(head)
        guard takesHandshakes(path), WebSocketHandshake.rejection(of: head) == nil else {
            return .ignore
        }
        return .webSocket(
            WebSocketPlan(
                subprotocol: GatewayHandshake.subprotocol(head.headers),
                messageBytesMax: bodyBytesMax(for: head)
            ) { self.serve(path: path, of: head, on: GatewaySocket($0, audit: audit)) })
    }

    private func serve(path: String, of head: HTTPRequestHead, on socket: GatewaySocket)
        -> GatewaySocket
    {
        guard let endpoint = endpoint(of: path) else {
            responses.notFound(socket, isBelowPrefix: true)
            return socket
        }
        let inner = GatewayHandshake.innerRequest(of: head)
        do throws(GRPCStatus) {
            socket.requests = requests(of: endpoint, try CallMetadata(gateway: inner), socket)
        } catch {
            responses.fail(error, socket)
        }
        return socket
    }

    // MARK: whole requests

    package func handle(
        _ head: HTTPRequestHead, body: ByteBuffer, responder: any HTTPResponder
    ) {
        let path = path(head)
        if head.requestsWebSocket, takesHandshakes(path) {
            return GatewayResponse.rejectedHandshake(
                WebSocketHandshake.rejection(of: head) ?? 400, responder)
        }
        guard let endpoint = endpoint(of: path) else {
            if let target = redirectTarget(path) {
                let query = RequestTarget(head.target).rawQuery.map { "?" + $0 } ?? ""
                return GatewayResponse.redirect(head, to: target + query, responder)
            }
            return responses.notFound(responder, isBelowPrefix: GatewayHandler.name(path) != nil)
        }
        guard head.method == "POST" else { return responses.methodNotAllowed(responder) }
        var body = body
        if let override = GatewayOverride(head) {
            if let problem = override.formError(
                of: body, isFirstGeneration: responses.isFirstGeneration)
            {
                return responses.malformedForm(problem, responder)
            }
            guard override.method == "POST" else {
                return responses.methodNotAllowed(responder)
            }
            // The form has consumed the body, so the call gets an empty one.
            body = ByteBuffer()
        }
        do throws(GRPCStatus) {
            let metadata = try CallMetadata(gateway: head)
            let request = try request(body)
            if metadata.timeoutMilliseconds == 0 { throw .deadlineExceeded }
            let call = GatewayCallTransport(
                responder: responder, isStreaming: endpoint.method.kind != .unary,
                responses: responses, metadata: metadata,
                background: endpoint.interceptor.background, accounts: accounts)
            let dispatcher = dispatchers.dispatcher(of: responder.eventLoop)
            callLimit.admit(call, on: responder.eventLoop) {
                endpoint.serve(.json(request), on: call, metadata: metadata, dispatcher: dispatcher)
            }
        } catch {
            responses.fail(error, responder)
        }
    }

    private func request(_ body: ByteBuffer) throws(GRPCStatus) -> GatewayJSON {
        do throws(JSONError) {
            return try GatewayJSON(
                Bytes(Array(body.readableBytesView)), isFirstGeneration: responses.isFirstGeneration
            )
        } catch {
            throw GRPCStatus(.invalidArgument, error.description)
        }
    }

    private func path(_ head: HTTPRequestHead) -> String {
        let target = RequestTarget(head.target)
        return (try? target.decodedPath())?.text ?? String(target.rawPath)
    }

    /// The path to redirect to: the cleaned path, or the prefix with a slash. `nil` for no
    /// redirect.
    private func redirectTarget(_ path: String) -> String? {
        let bytes = Bytes(path)
        let cleaned = PathCleaning.cleaned(bytes)
        if cleaned != bytes { return PercentCoding.encode(path: cleaned) }
        return isBarePrefix(path) ? path + "/" : nil
    }

    private func endpoint(of path: String) -> RegisteredMethod? {
        GatewayHandler.name(path).flatMap { endpoints[$0] }
    }
}

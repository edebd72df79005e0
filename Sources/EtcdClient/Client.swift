//  A client of etcd's v3 API for all services, with several endpoints.

package import EtcdNet
package import EtcdProto
package import NIOCore
package import NIOHTTP1

/// Holds one connection, to the first endpoint that can be reached, and changes to the next one
/// when it fails. Errors are `GRPCStatus`, with the server's text if the server sent them.
package actor Client {
    private typealias Line = EndpointConnection.Line

    private let settings: ClientSettings
    /// The event loop of its connection.
    package nonisolated let loop: any EventLoop
    private let endpoints: NIOLoopBoundBox<EndpointConnection>
    /// `nil` before the login; empty if authentication is disabled on the server.
    private var token: String?

    /// Reads the TLS files. Connects with the first call.
    package init(_ settings: ClientSettings, loop: any EventLoop) throws(TLSError) {
        self.init(settings, tls: try settings.makeTLS(), loop: loop)
    }

    /// - Parameter tls: created from `settings`, and shared with other connections.
    package init(_ settings: ClientSettings, tls: TLSContext, loop: any EventLoop) {
        self.settings = settings
        self.loop = loop
        token = settings.token.isEmpty ? nil : settings.token
        endpoints = .makeBoxSendingValue(
            EndpointConnection(settings, tls: tls, loop: loop), eventLoop: loop)
    }

    // MARK: Calls

    /// Sends one request and returns its response.
    ///
    /// - Parameters:
    ///   - path: such as `/etcdserverpb.KV/Range`.
    ///   - metadata: further fields of the request.
    ///   - timeout: for the call; connecting has a timeout of its own.
    ///   - isRepeatable: whether the call may be repeated on the next endpoint if one becomes
    ///     unavailable.
    package func call<Response: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        metadata: HTTPHeaders = [:], timeout: TimeAmount, isRepeatable: Bool = false
    ) async throws(GRPCStatus) -> Response {
        var failures = 0
        var mayLogIn = settings.user != nil
        while true {
            do throws(GRPCStatus) {
                let stream: ClientStream<Response> = try await open(
                    path, request, metadata: metadata, timeout: timeout)
                return try await Self.only(stream)
            } catch {
                if mayLogIn, Self.wantsLogin(error) {
                    mayLogIn = false
                    token = nil
                } else if isRepeatable, error.code == .unavailable,
                    failures + 1 < settings.endpoints.count
                {
                    failures += 1
                    leave()
                } else {
                    throw error
                }
            }
        }
    }

    /// Sends one request and returns the stream of its responses.
    ///
    /// - Parameters:
    ///   - metadata: further fields of the request.
    ///   - timeout: for the whole call; `nil` for none.
    ///   - keepsOpen: whether further requests can be sent, as watches need it.
    package func open<Response: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        metadata: HTTPHeaders = [:], timeout: TimeAmount? = nil, keepsOpen: Bool = false
    ) async throws(GRPCStatus) -> ClientStream<Response> {
        let line = try await connected()
        if settings.user != nil, token == nil { try await logIn(line) }
        var metadata = metadata
        if let token, !token.isEmpty { metadata.add(name: "token", value: token) }
        return try await begin(
            path, request, on: line, metadata, timeout: timeout, keepsOpen: keepsOpen)
    }

    /// Connects to the first endpoint that can be reached, unless there is a connection, and logs
    /// in.
    package func connect() async throws(GRPCStatus) {
        let line = try await connected()
        if settings.user != nil, token == nil { try await logIn(line) }
    }

    /// Lets the next call log in again, if the settings have a user.
    package func discardToken() { if settings.user != nil { token = nil } }

    /// Closes the connection, which ends its calls.
    package func close() {
        loop.execute { [endpoints] in endpoints.value.close() }
        token = nil
    }

    private func begin<Response: ProtobufMessage>(
        _ path: String, _ request: some ProtobufMessage, on line: Line, _ metadata: HTTPHeaders,
        timeout: TimeAmount?, keepsOpen: Bool = false
    ) async throws(GRPCStatus) -> ClientStream<Response> {
        let loop = loop
        let inbox = try await attempt {
            try await loop.submit {
                let inbox = CallInbox(loop: loop)
                let call = line.value.begin(
                    path, metadata: metadata, timeout: timeout, receiver: inbox)
                inbox.call = call
                call.send { request.encode(into: &$0) }
                if !keepsOpen { call.halfClose() }
                return NIOLoopBound(inbox, eventLoop: loop)
            }.get()
        }
        return ClientStream(loop: loop, inbox: inbox)
    }

    /// Returns the response of a unary call.
    private static func only<Response: ProtobufMessage>(
        _ stream: ClientStream<Response>
    ) async throws(GRPCStatus) -> Response {
        guard let response = try await stream.next() else {
            throw GRPCStatus(.internal, "the server ended the call without a response")
        }
        guard try await stream.next() == nil else {
            throw GRPCStatus(.internal, "the server sent more than one response")
        }
        return response
    }

    // MARK: Connections

    private func connected() async throws(GRPCStatus) -> Line {
        try await attempt { [loop, endpoints] in
            try await loop.flatSubmit { endpoints.value.connect() }.get()
        }
    }

    /// Replaces the endpoints for new connections.
    package nonisolated func use(_ endpoints: [String]) {
        loop.execute { [box = self.endpoints] in box.value.use(endpoints) }
    }

    /// Directs the next call to the next endpoint.
    private func leave() {
        loop.execute { [endpoints] in endpoints.value.leave(endpoints.value.line) }
    }

    // MARK: Login

    private func logIn(_ line: Line) async throws(GRPCStatus) {
        guard let user = settings.user else { return }
        let request = AuthenticateRequest(name: user.name, password: user.password)
        do throws(GRPCStatus) {
            let stream: ClientStream<AuthenticateResponse> = try await begin(
                "/etcdserverpb.Auth/Authenticate", request, on: line, HTTPHeaders(),
                timeout: .seconds(10))
            token = try await Self.only(stream).token
        } catch {
            guard error.message == "etcdserver: authentication is not enabled" else { throw error }
            token = ""
        }
    }

    private static func wantsLogin(_ status: GRPCStatus) -> Bool {
        status.code == .unauthenticated
            || status.message == "etcdserver: revision of auth store is old"
    }

    private func attempt<Value: Sendable>(
        _ body: @Sendable () async throws -> Value
    ) async throws(GRPCStatus) -> Value {
        do {
            return try await body()
        } catch {
            throw error as? GRPCStatus ?? GRPCStatus(.unknown, "\(error)")
        }
    }
}

extension GRPCStatus {
    /// Whether a member has ended a stream because its login or a permission was revoked. The
    /// client must log in again; another member would not help.
    package var isRevocation: Bool {
        code == .unavailable
            && ["etcdserver: invalid auth token", "etcdserver: permission denied"].contains(message)
    }
}

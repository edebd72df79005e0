//  A method of the v3 API. This is where a call gets its types: the request is decoded, the checks
//  follow, and the service receives it with a `ServerCall`.

import EtcdNet
package import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdUsage
import NIOCore
import Protobuf
import RuntimeCore

/// The name of a method and the function that serves its calls.
package struct MethodDescriptor: Sendable {
    package enum Kind: Sendable, Hashable {
        /// One request, one response.
        case unary
        /// One request, any number of responses.
        case serverStreaming
        /// Any number of both, in any order.
        case bidirectional
    }

    /// The function that starts a call of this method.
    enum Entry: Sendable {
        /// For a method with a single request. Throws if the request cannot be decoded or the call
        /// is rejected.
        case single(@Sendable (RequestPayload, IncomingCall) throws(GRPCStatus) -> Void)
        case stream(@Sendable (IncomingCall) throws(GRPCStatus) -> any RequestStream)
    }

    /// The full name of the gRPC service, such as `etcdserverpb.KV`.
    package let service: String
    package let name: String
    /// gRPC's path, such as `/etcdserverpb.KV/Put`.
    let path: String
    package let kind: Kind
    /// Paths of the JSON gateway; empty if the gateway does not serve the method.
    package let gatewayPaths: [String]
    /// Whether learners serve it.
    package var isForLearners = false
    /// Whether it may change data.
    let isWrite: Bool
    /// The duty that it belongs to; `nil` if its responses depend on neither keys nor leases. A
    /// keep-alive has none, because the leader answers it.
    let duty: Duty?
    let entry: Entry

    var isStreaming: Bool { kind != .unary }

    private init(
        _ service: String, _ name: String, _ kind: Kind, _ gatewayPaths: [String?], _ entry: Entry
    ) {
        self.service = service
        self.name = name
        path = "/\(service)/\(name)"
        self.kind = kind
        self.gatewayPaths = gatewayPaths.compactMap(\.self)
        isWrite = !MethodDescriptor.reads.contains(name)
        duty = name == "LeaseKeepAlive" ? nil : MethodDescriptor.duties[service]
        self.entry = entry
    }

    /// Returns a method with one request and one response.
    ///
    /// - Parameter body: calls `respond` or `fail`, now or later on the call's event loop.
    package static func unary<Request: ProtobufMessage, Response: ProtobufMessage>(
        _ service: String, _ name: String, gateway: String?...,
        body: @escaping @Sendable (Request, ServerCall<Response>) -> Void
    ) -> MethodDescriptor {
        single(service, name, .unary, gateway, body)
    }

    /// Returns a method with one request and any number of responses.
    ///
    /// - Parameter body: calls `send` any number of times, then `finish` or `fail`.
    package static func serverStreaming<Request: ProtobufMessage, Response: ProtobufMessage>(
        _ service: String, _ name: String, gateway: String?...,
        body: @escaping @Sendable (Request, ServerCall<Response>) -> Void
    ) -> MethodDescriptor {
        single(service, name, .serverStreaming, gateway, body)
    }

    /// Returns a method with any number of requests and responses.
    ///
    /// - Parameter open: creates the handler of one call's requests. The handler sends responses
    ///   through the call, and ends it with `finish` or `fail`, usually after `requestsEnded`.
    package static func stream<Request: ProtobufMessage, Response: ProtobufMessage>(
        _ service: String, _ name: String, gateway: String?...,
        open: @escaping @Sendable (ServerCall<Response>) -> any RequestStreamHandler<Request>
    ) -> MethodDescriptor {
        MethodDescriptor(
            service, name, .bidirectional, gateway,
            .stream { incoming throws(GRPCStatus) in
                try incoming.admit([])
                try incoming.checkData(for: nil)
                let call: ServerCall<Response> = try incoming.makeCall()
                call.lastsUntilStop()
                return DecodedRequestStream(
                    receiver: open(call), call: call, counters: incoming.counters)
            })
    }

    private static func single<Request: ProtobufMessage, Response: ProtobufMessage>(
        _ service: String, _ name: String, _ kind: Kind, _ gateway: [String?],
        _ body: @escaping @Sendable (Request, ServerCall<Response>) -> Void
    ) -> MethodDescriptor {
        @Sendable func serve(
            _ request: Request, _ call: ServerCall<Response>, _ gate: PermissionGate?,
            _ decision: PermissionGate.Decision?
        ) {
            guard let gate, let decision, decision.needsBarrier else { return body(request, call) }
            gate.confirm(decision, request, call) { body(request, call) }
        }
        return MethodDescriptor(
            service, name, kind, gateway,
            .single { payload, incoming throws(GRPCStatus) in
                let request: Request
                do throws(GRPCStatus) {
                    request = try payload.decoded(errorPrefix: "grpc: error unmarshalling request:")
                } catch {
                    incoming.transport.noteMalformedRequest()
                    throw error
                }
                try incoming.audit?.begin(request)
                let gate = incoming.interceptor.memberStatus.permissionGate
                let decision = gate?.decide(request, incoming.metadata.context)
                try incoming.admit(NamedKeys.all(in: request), isPermitted: decision?.error == nil)
                try incoming.checkData(for: request)
                incoming.counters.messageReceived()
                let call: ServerCall<Response> = try incoming.makeCall()
                call.log(request)
                incoming.trace?.request = request
                if kind == .unary {
                    call.request = (payload, Request.self)
                    call.requestBytes = payload.byteCount
                } else {
                    call.countUsage(requestBytes: payload.byteCount, at: call.start)
                }
                let bytes = Limits.executionCopies * payload.byteCount
                guard bytes > MemoryBudget.smallBytes else {
                    return serve(request, call, gate, decision)
                }
                call.count(decoded: request, from: payload)
                let hasMemory = call.reserve(bytes, .execution) {
                    serve(request, call, gate, gate?.decide(request, call.context))
                }
                if hasMemory { serve(request, call, gate, decision) }
            })
    }
}

extension MethodDescriptor {
    private static let duties: [String: Duty] = [
        "etcdserverpb.KV": .serveKeys, "etcdserverpb.Watch": .serveKeys,
        "etcdserverpb.Lease": .serveLeases, "v3lockpb.Lock": .serveLeases,
        "v3electionpb.Election": .serveLeases,
    ]

    /// The names of the methods that change nothing.
    package static let reads: Set<String> = [
        "AuthStatus", "Check", "Clients", "Hash", "HashKV", "Leader", "LeaseLeases",
        "LeaseTimeToLive", "Leases",
        "MemberList", "Observe", "Range", "RangeStream", "RoleGet", "RoleList", "Snapshot",
        "Status", "Times", "Top", "UserGet", "UserList", "Watch",
    ]
}

/// A call before the types of its messages are known.
struct IncomingCall {
    let transport: any CallTransport
    let metadata: CallMetadata
    let dispatcher: ReplyDispatcher
    let endpoint: RegisteredMethod
    /// The trace of the call; `nil` unless it is traced. The `ServerCall` ends it, or `reject`
    /// does.
    let trace: CallTrace?
    /// The audit records of the call; `nil` without an audit log.
    let audit: PendingAudit?

    var counters: CallCounters { endpoint.counters }
    var interceptor: CallInterceptor { endpoint.interceptor }

    /// The monitor that ends this call when the leader is lost. It is `nil` unless this is a
    /// streaming call whose client requires a leader.
    var leaderLossMonitor: LeaderLossMonitor? {
        metadata.requiresLeader && endpoint.method.isStreaming
            ? endpoint.interceptor.leaderLossMonitor(of: dispatcher) : nil
    }

    func reject(_ status: GRPCStatus) {
        transport.account?.count(Use(bytes: 0), at: .now())
        audit?.note(status)
        trace?.end(status)
        transport.fail(status)
    }
}

/// Decodes requests for a `RequestStreamHandler`.
private final class DecodedRequestStream<Request: ProtobufMessage, Response: ProtobufMessage>:
    RequestStream
{
    private let receiver: any RequestStreamHandler<Request>
    private let call: ServerCall<Response>
    private let counters: CallCounters
    private var messages = 0
    private var hasEnded = false

    init(
        receiver: any RequestStreamHandler<Request>, call: ServerCall<Response>,
        counters: CallCounters
    ) {
        self.receiver = receiver
        self.call = call
        self.counters = counters
        call.onClose = { receiver.closed() }
    }

    func receive(_ payload: RequestPayload) {
        guard call.isOpen, !hasEnded else { return }
        call.audit?.expectRequest()
        do throws(GRPCStatus) {
            let request: Request = try payload.decoded(
                errorPrefix: "grpc: failed to unmarshal the received message:")
            counters.messageReceived()
            messages += 1
            call.log(request)
            call.countUsage(requestBytes: payload.byteCount, at: .now())
            serve(request)
        } catch {
            counters.messageUnreadable()
            guard case .json = payload else { return call.interrupt(error) }
            // As in the gateway of etcd 3.5, an invalid first message fails the call with code
            // Unknown, and a later one ends the requests without an error.
            call.audit?.note(error)
            if messages > 0 { return requestsEnded() }
            call.transport.noteMalformedRequest()
            call.interrupt(GRPCStatus(.unknown, error.message))
        }
    }

    private func serve(_ request: Request) {
        do throws(GRPCStatus) {
            try call.audit?.begin(request)
            receiver.receive(request)
        } catch {
            call.interrupt(error)
        }
    }

    func interrupt(_ status: GRPCStatus) {
        if call.isOpen { call.audit?.expectRequest() }
        call.interrupt(status)
    }

    func requestsEnded() {
        if hasEnded { return }
        hasEnded = true
        if call.isOpen { receiver.requestsEnded() }
    }
}

extension RequestPayload {
    func decoded(as type: any ProtobufMessage.Type) throws(GRPCStatus) -> any ProtobufMessage {
        func open<Message: ProtobufMessage>(_: Message.Type) throws(GRPCStatus) -> Message {
            try decoded(errorPrefix: "")
        }
        return try open(type)
    }

    /// Decodes the message. Errors have the same text as those of the libraries that etcd uses.
    func decoded<Message: ProtobufMessage>(
        errorPrefix prefix: StaticString
    ) throws(GRPCStatus) -> Message {
        switch self {
        case .protobuf(let bytes):
            do throws(ProtobufError) {
                return try Message(decoding: bytes)
            } catch {
                let reason = if case .truncated = error { "unexpected EOF" } else { "\(error)" }
                throw GRPCStatus(.internal, "\(prefix) \(reason)")
            }
        case .json(let json):
            do throws(ProtobufJSONError) {
                return try json.decoded()
            } catch {
                throw GRPCStatus(.invalidArgument, "\(error)")
            }
        }
    }
}

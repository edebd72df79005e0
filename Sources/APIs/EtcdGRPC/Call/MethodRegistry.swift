//  The methods of a member's v3 API, with their counters. Both transports, gRPC and the JSON
//  gateway, start calls here.

import EtcdNet
package import EtcdRequestDispatch
package import RuntimeCore

/// The v3 API of one member, the same for gRPC and the JSON gateway. Shared by all event loops.
package final class MethodRegistry: Sendable {
    package let endpoints: [RegisteredMethod]
    let services: Set<String>
    let traffic = ClientTraffic()
    /// Collects the spans of calls; `nil` unless distributed tracing is enabled.
    let tracer: Tracer?
    let supervision: AuditInterceptor?
    /// `nil` if clients are not counted.
    let accounts: CallAccounts?
    /// The release of etcd that the member emulates.
    let serverVersion: SemanticVersion

    /// - Parameters:
    ///   - measuresDurations: whether the metrics include durations of calls.
    ///   - supervision: audit log and rate limits.
    ///   - slowCalls: the log of slow unary calls.
    ///   - messages: the log of all requests and responses.
    ///   - background: encodes long responses; `nil` to encode them on the event loop.
    ///   - tracer: collects the spans of calls.
    package init(
        _ methods: [MethodDescriptor], memberStatus: any MemberStatusSource,
        dispatchers: ReplyDispatchers,
        measuresDurations: Bool = false, supervision: AuditInterceptor? = nil,
        slowCalls: SlowCallLog? = nil, messages: MessageLog? = nil,
        background: (any BackgroundPool)? = nil, tracer: Tracer? = nil,
        accounts: CallAccounts? = nil
    ) {
        self.accounts = accounts
        self.tracer = tracer
        self.supervision = supervision
        let interceptor = CallInterceptor(
            memberStatus: memberStatus, dispatchers: dispatchers, traffic: traffic,
            supervision: supervision, slowCalls: slowCalls, messages: messages,
            background: background)
        endpoints = methods.map {
            RegisteredMethod(
                $0, interceptor: interceptor, measuresDurations: measuresDurations, tracer: tracer)
        }
        services = Set(methods.map(\.service))
        serverVersion = memberStatus.serverVersion
    }

    /// The methods that the JSON gateway serves, by path.
    package var gatewayPaths: [String: RegisteredMethod] {
        var paths: [String: RegisteredMethod] = [:]
        for endpoint in endpoints {
            for path in endpoint.method.gatewayPaths { paths[path] = endpoint }
        }
        return paths
    }
}

/// A method with its counters and checks.
package final class RegisteredMethod: Sendable {
    package let method: MethodDescriptor
    package let counters: CallCounters
    let interceptor: CallInterceptor
    /// The histograms of request durations; `nil` for methods that etcd does not measure.
    let requests: RequestDurations?
    /// The histograms for read-only transactions; `nil` for other methods than Txn.
    let reads: RequestDurations?
    private let tracer: Tracer?

    init(
        _ method: MethodDescriptor, interceptor: CallInterceptor, measuresDurations: Bool,
        tracer: Tracer?
    ) {
        self.tracer = tracer
        self.method = method
        counters = CallCounters(measuresDurations: measuresDurations)
        self.interceptor = interceptor
        requests = RequestDurations(of: method)
        reads = method.name == "Txn" ? RequestDurations(type: "ReadonlyTxn") : nil
    }

    /// Begins the span of a call; `nil` unless the call is traced.
    func trace(_ metadata: CallMetadata) -> CallTrace? { tracer?.begin(method, metadata) }

    /// Begins the audit of a call; `nil` without an audit log.
    func audit(_ metadata: CallMetadata, on transport: any CallTransport) -> PendingAudit? {
        guard let supervision = interceptor.supervision else { return nil }
        let gateway = transport as? GatewayCallTransport
        gateway?.audit?.discard()
        return supervision.audit(
            method.path, isWrite: method.isWrite, metadata, api: gateway == nil ? .grpc : .gateway)
    }

    /// Serves a call with a single request. Call on the event loop of `dispatcher`.
    package func serve(
        _ payload: RequestPayload, on transport: any CallTransport, metadata: CallMetadata,
        dispatcher: ReplyDispatcher
    ) {
        guard case .single(let body) = method.entry else {
            let requestStream = open(on: transport, metadata: metadata, dispatcher: dispatcher)
            requestStream?.receive(payload)
            requestStream?.requestsEnded()
            return
        }
        let incoming = incoming(transport, metadata, dispatcher)
        do throws(GRPCStatus) { try body(payload, incoming) } catch { incoming.reject(error) }
    }

    /// Starts a call with a stream of requests. Returns `nil` if the call was rejected, or if the
    /// method takes a single request (use `serve`). Call on the event loop of `dispatcher`.
    package func open(
        on transport: any CallTransport, metadata: CallMetadata, dispatcher: ReplyDispatcher
    ) -> (any RequestStream)? {
        guard case .stream(let open) = method.entry else { return nil }
        let incoming = incoming(transport, metadata, dispatcher)
        do throws(GRPCStatus) { return try open(incoming) } catch { incoming.reject(error) }
        return nil
    }

    private func incoming(
        _ transport: any CallTransport, _ metadata: CallMetadata, _ dispatcher: ReplyDispatcher
    ) -> IncomingCall {
        IncomingCall(
            transport: transport, metadata: metadata, dispatcher: dispatcher, endpoint: self,
            trace: trace(metadata), audit: audit(metadata, on: transport))
    }
}

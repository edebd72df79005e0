//  The checks before every call: a learner serves only a few methods, some clients require a
//  leader, and rate limits may apply. Rejected calls never reach their service.

import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
import EtcdRequests
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// The checks before a call, and the leader loss monitor of each event loop.
final class CallInterceptor: Sendable {
    let supervision: AuditInterceptor?
    let slowCalls: SlowCallLog?
    /// Logs all requests and responses; `nil` if they are not logged.
    let messages: MessageLog?
    let memberStatus: any MemberStatusSource
    /// Encodes long responses; `nil` to encode them on the event loop.
    let background: (any BackgroundPool)?
    let traffic: ClientTraffic
    let anonymousStreams = AnonymousStreams()
    private let monitors: [(dispatcher: ReplyDispatcher, box: NIOLoopBoundBox<LeaderLossMonitor>)]

    init(
        memberStatus: any MemberStatusSource, dispatchers: ReplyDispatchers, traffic: ClientTraffic,
        supervision: AuditInterceptor?, slowCalls: SlowCallLog? = nil,
        messages: MessageLog? = nil, background: (any BackgroundPool)? = nil
    ) {
        self.messages = messages
        self.background = background
        self.supervision = supervision
        self.slowCalls = slowCalls
        self.memberStatus = memberStatus
        self.traffic = traffic
        monitors = dispatchers.all.map { dispatcher in
            (
                dispatcher,
                .makeBoxSendingValue(
                    LeaderLossMonitor(memberStatus: memberStatus, dispatcher: dispatcher),
                    eventLoop: dispatcher.eventLoop)
            )
        }
    }

    func check(_ endpoint: RegisteredMethod, _ metadata: CallMetadata) throws(GRPCStatus) {
        if !endpoint.method.isForLearners, memberStatus.isLearner {
            throw GRPCStatus(.learnerNotSupported, of: memberStatus.serverVersion)
        }
        if !metadata.hasValidAPIVersion, memberStatus.serverVersion >= .etcd36 {
            throw GRPCStatus(.invalidClientAPIVersion)
        }
        let isStreaming = endpoint.method.isStreaming
        traffic.callStarted(version: metadata.clientAPIVersion, isStreaming: isStreaming)
        // Streams are not rejected here, because clients do not retry them after this error.
        // `LeaderLossMonitor` gives a new stream as much time for an election as an open one.
        if metadata.requiresLeader, !isStreaming, !memberStatus.knowsLeader {
            throw .noLeader
        }
        if metadata.timeoutMilliseconds == 0 { throw .deadlineExceeded }
    }

    func leaderLossMonitor(of dispatcher: ReplyDispatcher) -> LeaderLossMonitor? {
        monitors.first { $0.dispatcher === dispatcher }?.box.value
    }
}

extension IncomingCall {
    static let rateLimited = GRPCStatus(.resourceExhausted, "etcdserver: too many requests")

    /// Creates the `ServerCall`. Throws if it exceeds the limit of `AnonymousStreams`.
    func makeCall<Response>() throws(GRPCStatus) -> ServerCall<Response> {
        guard let rejection = anonymousStreamError else { return ServerCall(self, slot: nil) }
        guard let slot = interceptor.anonymousStreams.admit(metadata.connection) else {
            throw rejection
        }
        let call = ServerCall<Response>(self, slot: slot)
        // The timeout is for bidirectional streams only. Of the other streams, `PermissionGate`
        // admits only health watches, which may stay open, and `Observe`, which fails at its first
        // read.
        if slot.isShared, endpoint.method.kind == .bidirectional {
            slot.timer = call.eventLoop.assumeIsolated().scheduleTask(in: AnonymousStreams.timeout)
            {
                // This member may have applied the client's authentication meanwhile.
                if let rejection = anonymousStreamError { call.interrupt(rejection) }
            }
        }
        return call
    }

    /// The error for a streaming call of a client that is not authenticated; `nil` for other calls.
    private var anonymousStreamError: GRPCStatus? {
        guard endpoint.method.isStreaming, let gate = interceptor.memberStatus.permissionGate,
            let error = gate.handler.access.denial(.user, metadata.context)
        else { return nil }
        guard metadata.token?.isEmpty == false else { return AnonymousStreams.tooMany }
        // Only this error makes a client authenticate again.
        return GRPCStatus(error, of: interceptor.memberStatus.serverVersion)
    }

    /// Throws if the call needs data that this member does not serve. Serializable reads pass,
    /// because `KVRequests` serves those of an administrator. So the health check with which our
    /// client probes its endpoints fails, and the client sends such reads to other members.
    ///
    /// - Parameter request: `nil` for a stream of requests.
    func checkData(for request: @autoclosure () -> (any ProtobufMessage)?) throws(GRPCStatus) {
        let status = interceptor.memberStatus
        // A member that serves leases also serves keys.
        if status.may(.serveLeases) { return }
        let duty: Duty? =
            switch request() {
            case is HealthCheckRequest where metadata.requiresLeader: .serveKeys
            case let range as RangeRequest where range.serializable: nil
            case let txn as TxnRequest
            where RequestChecks.isReadOnly(txn) && RequestChecks.isSerializable(txn): nil
            case let txn as TxnRequest where TxnTraits(txn).hasPutWithLease: .serveLeases
            case let put as PutRequest where put.lease != 0: .serveLeases
            default: endpoint.method.duty
            }
        if let duty, !status.may(duty) { throw GRPCStatus(.dataDiffers) }
    }

    /// Runs all checks before a call with these keys.
    ///
    /// - Parameter isPermitted: whether the caller has permission for the keys. If not, the call
    ///   counts only against the caller's own rate limit, so that it cannot use up the limit of a
    ///   prefix.
    func admit(_ keys: @autoclosure () -> [NamedKeys], isPermitted: Bool = true) throws(GRPCStatus)
    {
        try interceptor.check(endpoint, metadata)
        guard let supervision = interceptor.supervision, supervision.limits != nil else { return }
        guard
            supervision.admits(
                supervision.user(metadata), metadata, isPermitted ? keys() : [],
                isLogin: endpoint.method.name == "Authenticate")
        else { throw IncomingCall.rateLimited }
    }
}

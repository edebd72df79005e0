//  The methods of the Lease service that the proxy does not forward unchanged.

import EtcdClient
import EtcdGRPC
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

struct ForwardedLease: Sendable {
    /// The shared keep-alive calls of one event loop, each with the number of client calls that use
    /// it.
    private typealias KeepAlives = [Caller: (shared: SharedKeepAlives, users: Int)]

    private let forwarder: Forwarder
    private let namespace: KeyNamespace
    /// The shared calls of each event loop, in the order of `MemberConnections.clients`.
    private let renewals: [NIOLoopBoundBox<KeepAlives>]

    init(_ forwarder: Forwarder, namespace: KeyNamespace) {
        self.forwarder = forwarder
        self.namespace = namespace
        renewals = forwarder.connections.clients.map {
            .makeBoxSendingValue([:], eventLoop: $0.loop)
        }
    }

    var methods: [MethodDescriptor] {
        [
            .stream(RemoteMethod.keepAlive.service, RemoteMethod.keepAlive.name) { call in
                ForwardedKeepAliveStream(call, service: self)
            },
            .serving(LeaseTimeToLiveRequest.method, body: timeToLive),
        ]
    }

    /// Forwards a request for a lease's TTL. The response lists only the keys in the namespace.
    @Sendable private func timeToLive(
        _ request: LeaseTimeToLiveRequest, _ call: ServerCall<LeaseTimeToLiveResponse>
    ) {
        forwarder.request(request, for: call) { response in
            var response = response
            response.keys = response.keys.compactMap(self.namespace.fromCluster)
            call.respond(response)
        }
    }

    // MARK: Keep-alives

    /// Returns the shared keep-alive call that a client's call must use. `leave` must follow.
    fileprivate func join(_ call: ServerCall<LeaseKeepAliveResponse>) -> SharedKeepAlives {
        let caller = Caller(call.metadata)
        let connections = forwarder.connections
        connections.checkLeader(for: call)
        let box = renewals[connections.index(of: call.eventLoop)]
        let shared =
            box.value[caller]?.shared
            ?? SharedKeepAlives(connections.channel(of: call.eventLoop), options: caller.options)
        box.value[caller, default: (shared, 0)].users += 1
        return shared
    }

    fileprivate func leave(_ call: ServerCall<LeaseKeepAliveResponse>) {
        let caller = Caller(call.metadata)
        let box = renewals[forwarder.connections.index(of: call.eventLoop)]
        guard let entry = box.value[caller] else { return }
        if entry.users > 1 {
            box.value[caller]?.users -= 1
        } else {
            box.value[caller] = nil
            entry.shared.close()
        }
    }
}

/// Renews leases for one client. Confined to the event loop of its call.
private final class ForwardedKeepAliveStream: RequestStreamHandler, KeepAliveWaiter {
    /// The maximum number of requests that wait for a response. Further requests are not read from
    /// the connection.
    private static let waitingMax = 128

    private let call: ServerCall<LeaseKeepAliveResponse>
    private let service: ForwardedLease
    private let renewals: SharedKeepAlives
    private var waiting = 0
    private var hasEnded = false
    private var isClosed = false

    init(_ call: ServerCall<LeaseKeepAliveResponse>, service: ForwardedLease) {
        self.call = call
        self.service = service
        renewals = service.join(call)
        call.onWritable = { self.resumeRequests() }
    }

    // MARK: RequestStreamHandler

    func receive(_ request: LeaseKeepAliveRequest) {
        waiting += 1
        if waiting == ForwardedKeepAliveStream.waitingMax { call.holdRequests() }
        renewals.renew(request.id, for: self)
    }

    func requestsEnded() {
        hasEnded = true
        if waiting == 0 { end { $0.finish() } }
    }

    func closed() {
        if isClosed { return }
        isClosed = true
        renewals.remove(self)
        service.leave(call)
    }

    // MARK: KeepAliveWaiter

    func renewed(_ response: LeaseKeepAliveResponse) {
        waiting -= 1
        call.send(response)
        if !call.isWritable { call.holdRequests() } else { resumeRequests() }
        if hasEnded { requestsEnded() }
    }

    func keepAliveFailed(_ status: GRPCStatus) { end { $0.fail(status) } }

    private func resumeRequests() {
        if waiting < ForwardedKeepAliveStream.waitingMax { call.resumeRequests() }
    }

    private func end(_ body: (ServerCall<LeaseKeepAliveResponse>) -> Void) {
        closed()
        body(call)
    }
}

//  Serves all Health/Watch calls of an event loop from one call to a member.
//
//  These calls need no credentials and never end, and a member limits such calls for each
//  connection. If each were forwarded, one client could use up that limit for all other clients,
//  and for the proxy itself.

import EtcdClient
import EtcdGRPC
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import NIOCore
import RuntimeCore

/// Passes the responses of one Health/Watch call to all watching clients. The call to the member
/// stays open as long as any client is watching. Use on the event loop of `client` only.
final class SharedHealth: GRPCClientCallDelegate {
    private let client: Client
    private var call: ClusterCall?
    private var latest: OpaqueMessage?
    private var watchers: [ObjectIdentifier: ServerCall<OpaqueMessage>] = [:]

    init(_ client: Client) { self.client = client }

    static func method(_ connections: MemberConnections) -> MethodDescriptor {
        let shared: [NIOLoopBoundBox<SharedHealth>] = connections.clients.map {
            .makeBoxSendingValue(SharedHealth($0), eventLoop: $0.loop)
        }
        return .serving(.healthWatch) {
            (request: HealthCheckRequest, call: ServerCall<OpaqueMessage>) in
            call.lastsUntilStop()
            connections.checkLeader(for: call)
            guard request.service.isEmpty else { return call.send(serviceUnknown) }
            shared[connections.index(of: call.eventLoop)].value.add(call)
        }
    }

    /// The response with the status SERVICE_UNKNOWN. Members report health only for the empty
    /// service name.
    private static let serviceUnknown = OpaqueMessage(Bytes([0x08, 3]))

    private func add(_ watcher: ServerCall<OpaqueMessage>) {
        guard watcher.isOpen else { return }
        let id = ObjectIdentifier(watcher)
        watchers[id] = watcher
        watcher.onClose = {
            self.watchers[id] = nil
            if self.watchers.isEmpty { self.call?.abort() }
        }
        if let latest { watcher.send(latest) }
        if call == nil {
            call = client.channel.begin(.healthWatch, OpaqueMessage(), receiver: self)
        }
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) {
        let response = OpaqueMessage(message)
        latest = response
        for watcher in watchers.values { watcher.send(response) }
    }

    func ended(_ status: GRPCStatus) {
        let ended = watchers.values
        call = nil
        latest = nil
        watchers = [:]
        for watcher in ended { watcher.fail(status.code == .ok ? .memberStops : status) }
    }
}

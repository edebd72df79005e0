//  A watch on a member that supplies the watches of many clients.

import EtcdClient
import EtcdNet
import EtcdProto
import NIOCore
import NIOHTTP1
import RuntimeCore

/// Confined to the event loop of its hub. Retained by the connection to the member until its call
/// has ended.
final class SharedWatch: GRPCClientCallDelegate {
    let keys: WatchedKeys
    private let hub: WatchHub
    var subscriptions = WatchSubscriptions()
    /// The revision of the first event that has not been delivered. 0 until the member has created
    /// a watch for the next change.
    private(set) var next: Int64
    /// The member's revision when it created the watch.
    private var createdAt = Int64.max
    private var call: GRPCClientCall?
    private var line: GRPCClientConnection?
    private var isOver = false

    /// Whether the watch has delivered all earlier events, so that others may join it without a
    /// delay.
    var isCurrent: Bool { !isOver && next > createdAt }
    private(set) var awaitsProgress = false

    init(_ first: WatchSubscription, hub: WatchHub) {
        keys = first.keys
        next = first.revision
        self.hub = hub
        subscriptions.insert(first)
        let request = WatchCreateRequest(
            key: keys.key, rangeEnd: keys.end, startRevision: next, progressNotify: true,
            prevKV: true)
        // The member checks the permissions of each client, since each begins with its own watch.
        hub.connection.begin(
            "/etcdserverpb.Watch/Watch",
            metadata: .forMember(token: keys.token, requiresLeader: keys.requiresLeader),
            timeout: nil, receiver: self
        ) { call in
            guard !self.isOver else { return call.abort() }
            self.call = call
            self.line = hub.connection.line
            call.send { WatchRequest(request: .create(request)).encode(into: &$0) }
        }
    }

    func requestProgress() {
        awaitsProgress = true
        call?.send { WatchRequest(request: .progress(WatchProgressRequest())).encode(into: &$0) }
    }

    func end() {
        isOver = true
        call?.abort()
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) {
        if isOver { return }
        do throws(GRPCStatus) {
            receive(try WatchResponse(received: message))
        } catch {
            finish(.failed(error))
        }
    }

    private func receive(_ response: WatchResponse) {
        let header = response.header ?? ResponseHeader()
        if response.canceled { return finish(.canceled(response)) }
        if response.created {
            createdAt = header.revision
            if next == 0 { next = header.revision + 1 }
            subscriptions.deliver(.created(header))
        } else if response.events.isEmpty {
            next = max(next, header.revision + 1)
            let isRequested = response.watchID < 0
            if isRequested { awaitsProgress = false }
            subscriptions.deliver(.progress(header, isRequested: isRequested))
        } else {
            let events = SharedEvents(
                response.events.map(hub.namespace.fromCluster), header: header)
            next = events.next
            hub.noteDelivery(response.events.count, to: subscriptions.count)
            subscriptions.deliver(.events(events))
        }
        hub.join(self)
    }

    func ended(_ status: GRPCStatus) {
        let hasBegun = call != nil
        call = nil
        if isOver { return }
        let lacksLeader = keys.requiresLeader && status.message == GRPCStatus.noLeader.message
        guard status.isLoss, !lacksLeader, !status.isRevocation else {
            return finish(.failed(status))
        }
        if hasBegun { hub.connection.leave(line) }
        isOver = true
        hub.recover(self)
    }

    /// Passes a final delivery to all clients.
    func finish(_ delivery: WatchDelivery) {
        subscriptions.deliver(delivery)
        hub.remove(self)
    }
}

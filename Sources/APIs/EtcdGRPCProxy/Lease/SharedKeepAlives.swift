//  Forwards the lease keep-alives of many clients over one call.

import DequeModule
import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import RuntimeCore

/// A client that waits for the response to a keep-alive.
protocol KeepAliveWaiter: AnyObject {
    func renewed(_ response: LeaseKeepAliveResponse)
    func keepAliveFailed(_ status: GRPCStatus)
}

/// One keep-alive call to a member, for all clients of an event loop that have the same `Caller`.
/// Use on that loop only.
///
/// Requests for the same lease are not merged, because each client counts the TTL from when it has
/// sent its request. Responses have the order of the requests, as on a member.
final class SharedKeepAlives: GRPCClientCallDelegate {
    /// The maximum number of requests that are sent and have no response. Further requests wait in
    /// `unsent`, where they can be dropped when their client disconnects.
    private static let sentMax = 128

    private let channel: ClusterChannel
    private let options: CallOptions
    private var call: ClusterCall?
    private var hasResponded = false
    /// The requests of `call` without a response; `nil` for a client that has disconnected.
    private var sent: Deque<(lease: Int64, waiter: (any KeepAliveWaiter)?)> = []
    private var unsent: Deque<(lease: Int64, waiter: (any KeepAliveWaiter)?)> = []

    init(_ channel: ClusterChannel, options: CallOptions) {
        self.channel = channel
        self.options = options
    }

    func renew(_ lease: Int64, for waiter: any KeepAliveWaiter) {
        unsent.append((lease, waiter))
        send()
    }

    func remove(_ waiter: any KeepAliveWaiter) {
        unsent.removeAll { $0.waiter === waiter }
        for index in sent.indices where sent[index].waiter === waiter { sent[index].waiter = nil }
        // After an outage, the call would still renew these leases.
        guard !sent.isEmpty, sent.allSatisfy({ $0.waiter == nil }) else { return }
        close()
        send()
    }

    /// Ends the call to the member.
    func close() {
        unsent.prepend(contentsOf: sent.filter { $0.waiter != nil })
        sent = []
        hasResponded = false
        let ended = call
        call = nil
        ended?.abort()
    }

    private func send() {
        while sent.count < Self.sentMax, let next = unsent.popFirst() {
            sent.append(next)
            let request = LeaseKeepAliveRequest(id: next.lease)
            if let call {
                call.send(request)
            } else {
                call = channel.begin(.keepAlive, request, options: options, receiver: self)
            }
        }
    }

    // MARK: GRPCClientCallDelegate

    func received(_ message: Bytes) {
        do throws(GRPCStatus) {
            let response = try LeaseKeepAliveResponse(received: message)
            // etcd's proxy does not keep the order of different leases.
            guard let index = sent.firstIndex(where: { $0.lease == response.id }) else { return }
            hasResponded = true
            sent.remove(at: index).waiter?.renewed(response)
            send()
        } catch {
            call?.abort(error)
        }
    }

    func ended(_ status: GRPCStatus) {
        // Without a call, `close` has ended it.
        guard call != nil else { return }
        // An error of a member concerns the oldest request, so only that one fails. After a lost
        // connection all requests are sent again, unless there was no response at all: then the
        // channel has already retried them, and all of them fail.
        let failed = sent.prefix(status.isLoss ? (hasResponded ? 0 : sent.count) : 1)
            .compactMap { $0.waiter }
        close()
        let error = status.code == .ok ? GRPCStatus.memberStops : status
        for waiter in failed { waiter.keepAliveFailed(error) }
        send()
    }
}

//  The Watch service: passes requests to the watch hub, and sends the deliveries in the stream's
//  outbox as fast as the client accepts them. Events arrive already encoded.

import EtcdAuth
import EtcdHTTPServer
import EtcdMVCC
import EtcdNet
import EtcdProto
import EtcdReplica
import EtcdRequestDispatch
package import EtcdRequests
import EtcdStateMachine
import EtcdUsage
import NIOCore
import RuntimeCore

package struct WatchService: Sendable {
    private let handler: RequestHandler

    package init(handler: RequestHandler) { self.handler = handler }

    package var methods: [MethodDescriptor] {
        [
            .stream("etcdserverpb.Watch", "Watch", gateway: "/v3/watch") { call in
                ServerWatchStream(call: call, handler: handler)
            }
        ]
    }
}

/// One Watch call with all its watchers.
private final class ServerWatchStream: RequestStreamHandler, ReplyReceiver, WatchingClient {
    /// The most deliveries that are taken from the outbox at once, and the size after which no
    /// further one is taken. Short events are copied when they leave the outbox.
    private static let batchMax = 64
    private static let batchBytes = 16 << 10

    private let call: ServerCall<WatchResponse>
    private let handler: RequestHandler
    /// The stream's handle at the watch hub; `nil` once the call has ended.
    private var handle: WatchStreamHandle?
    private var token: UInt64?
    private var holdsRequests = false
    private let eventHeader = EncodedHeader()
    private var awaitsBarrier = false
    private var permissions = WatchPermissions()
    /// The watcher that has last received events.
    private var lastNotified: Int64?
    /// The spans of the watchers; `nil` unless the call is traced.
    private var spans: WatchSpans?

    init(call: ServerCall<WatchResponse>, handler: RequestHandler) {
        self.call = call
        self.handler = handler
        let token = call.dispatcher.register(self, timeoutMilliseconds: nil)
        self.token = token
        spans = call.trace.map { WatchSpans($0) }
        switch handler.watches.openStream(
            address: ReplyAddress(port: call.dispatcher, token: token),
            memory: call.metadata.connection.memory)
        {
        case .success(let handle):
            self.handle = handle
            call.onWritable = { self.drain() }
            call.account?.add(self)
        case .failure(let error):
            release()
            call.fail(error)
        }
    }

    // MARK: RequestStreamHandler

    func receive(_ request: WatchRequest) {
        guard handle != nil, let request = request.request else { return }
        guard case .create(let create) = request,
            handler.access.denial(.watch(key: create.key, end: create.rangeEnd), call.context)
                != nil
        else { return serve(request, rejection: nil) }
        // This member may not have applied the client's authentication or a grant yet.
        awaitsBarrier = true
        holdRequests()
        call.catchUp(on: handler, isLocal: true) { [self] in
            awaitsBarrier = false
            serve(
                request,
                rejection: handler.access.denial(
                    .watch(key: create.key, end: create.rangeEnd), call.context))
            resumeRequests()
        }
    }

    private func serve(_ request: WatchRequest.Request, rejection: ServerError?) {
        guard let handle else { return }
        let isTaken =
            switch request {
            case .create(let create): self.create(create, handle, rejection)
            case .cancel(let cancel): handle.cancel(cancel.watchID)
            case .progress: handle.requestProgress()
            }
        guard isTaken else {
            release()
            return call.fail(.tooManyRequests)
        }
        if let rejection { call.audit?.note(GRPCStatus(rejection)) } else { call.audit?.note(.ok) }
        // Back-pressure: a client that does not read its responses cannot send more requests.
        if handle.outbox.isOverfull { holdRequests() }
    }

    /// Does nothing, because a client that sends no more requests may still receive events.
    func requestsEnded() {}

    func closed() { release() }

    // MARK: ReplyReceiver

    func receive(_ reply: Reply, token: UInt64) {
        guard case .watchReady = reply else { return }
        guard call.memory.budget.isOverdrawn else { return drain() }
        // One write may wake up any number of streams. The evicted connections must close first.
        call.eventLoop.assumeIsolated().execute { self.drain() }
    }

    func timedOut(token: UInt64) {}

    // MARK: WatchingClient

    var watchCount: Int { permissions.watched.count }

    var slowWatch: UsedKeys? {
        guard !call.isWritable, let keys = lastNotified.flatMap({ permissions.watched[$0] }) else {
            return nil
        }
        return UsedKeys(keys.range.key, rangeEnd: keys.range.end)
    }

    func forEachWatch(_ body: (UsedKeys) -> Bool) {
        for (key, end) in permissions.watched.values.lazy.map(\.range)
        where !body(UsedKeys(key, rangeEnd: end)) { return }
    }

    // MARK: private steps

    private func drain() {
        while call.isWritable, let handle {
            let batch = handle.outbox.take(max: Self.batchMax, bytes: Self.batchBytes)
            if let error = permissions.revocation(before: batch, handler) {
                return call.interrupt(GRPCStatus(revocation: error))
            }
            send(batch)
            if handle.outbox.takeWantsDrainNotice(), !handle.drained() {
                // Without this notification, stalled watchers would wait indefinitely.
                release()
                return call.fail(.tooManyRequests)
            }
            let bytes = batch.reduce(0) { $0 + $1.byteCount }
            if batch.count < Self.batchMax, bytes < Self.batchBytes { break }
        }
        resumeRequests()
    }

    private func holdRequests() {
        holdsRequests = true
        call.holdRequests()
        handle?.outbox.awaitRoom()
        // The outbox may have been drained since the check.
        resumeRequests()
    }

    private func resumeRequests() {
        guard holdsRequests, !awaitsBarrier, let handle, !handle.outbox.isOverfull else { return }
        holdsRequests = false
        call.resumeRequests()
    }

    private func create(
        _ request: WatchCreateRequest, _ handle: WatchStreamHandle, _ rejection: ServerError?
    ) -> Bool {
        spans?.requested(request)
        let keys = NamedKeys(request.key, rangeEnd: request.rangeEnd)
        permissions.requested(rejection == nil ? keys : nil, handler, call.context)
        guard let rejection else { return handle.create(request) }
        call.logIfDenied(GRPCStatus(rejection))
        return handle.reject(reason: ServerWatchStream.reason(of: rejection))
    }

    /// The cancel reason of a rejected watcher. The stream stays open.
    private static func reason(of error: ServerError) -> String {
        var status = GRPCStatus(error)
        if status.code != .permissionDenied, status.code != .unauthenticated {
            status.code = .invalidArgument
        }
        return status.goText
    }

    private func send(_ batch: [WatchDelivery]) {
        if batch.isEmpty { return }
        let start = NIODeadline.now()
        for delivery in batch {
            spans?.delivered(delivery)
            send(delivery)
        }
        call.countUsage(at: start)
        handler.v3.metrics.watchSends.observe(
            batch, nanoseconds: UInt64(max(0, (NIODeadline.now() - start).nanoseconds)))
    }

    private func send(_ delivery: WatchDelivery) {
        switch delivery {
        case .created(let id, let revision):
            call.send(
                WatchResponse(
                    header: handler.header(revision: revision), watchID: id, created: true))
        case .cancelled(let id, let revision, let compactRevision, let reason, let alsoCreated):
            call.send(
                WatchResponse(
                    header: handler.header(revision: revision), watchID: id, created: alsoCreated,
                    canceled: true, compactRevision: compactRevision, cancelReason: reason))
        case .progress(let id, let revision):
            call.send(
                WatchResponse(header: handler.header(revision: revision), watchID: id))
        case .events(let id, let revision, let mayFragment, let events):
            lastNotified = id
            let fragmentBytes = handler.settings.maxRequestBytes + GRPCServer.Settings.overheadBytes
            eventHeader.set(handler.header(revision: revision))
            call.send(
                events, watchID: id, header: eventHeader,
                fragmentBytes: mayFragment ? fragmentBytes : nil)
        }
    }

    private func release() {
        if let token { call.dispatcher.cancel(token) }
        token = nil
        spans?.end()
        call.account?.remove(self)
        handle?.close()
        handle = nil
        call.onWritable = nil
    }
}

//  A v2 watch: a long poll that ends with its first event, or a stream.

import EtcdHTTPServer
import EtcdProto
import EtcdRequestDispatch
import EtcdStateMachine
import EtcdV2Store
import NIOCore
import RuntimeCore

/// Sends the events of one v2 watch request. Lives until the response ends or the client
/// disconnects.
final class V2WatchWaiter: ReplyReceiver, EndlessResponse {
    private let v2State: V2State
    private let dispatcher: ReplyDispatcher
    private let responder: any HTTPResponder
    private let isStream: Bool
    private var token: UInt64?
    private var watch: V2WatchID?
    /// The unsent events, oldest first. The watch ends when there are more than `backlogMax`:
    /// `Limits.v2StreamBacklogMax`, plus the past events with which the watch began.
    private var backlog: [V2Event] = []
    private var backlogMax = Limits.v2StreamBacklogMax
    /// The rest of the event that is being sent.
    private var parts: V2EventParts?
    private var isEnding = false
    /// Checks the client's permission again before events are sent; `nil` once the watch has ended.
    private var checkAccess: AccessCheck?
    /// Whether the backlog waits for the result of `checkAccess`.
    private var isChecking = false

    /// Reports, now or later on the event loop, whether the client may still read the key.
    typealias AccessCheck = (@escaping (Bool) -> Void) -> Void

    init(
        v2State: V2State, dispatcher: ReplyDispatcher, responder: any HTTPResponder, isStream: Bool,
        checkAccess: @escaping AccessCheck
    ) {
        self.checkAccess = checkAccess
        self.v2State = v2State
        self.dispatcher = dispatcher
        self.responder = responder
        self.isStream = isStream
    }

    /// Registers the watch. Returns the store's index at its start.
    func begin(_ request: V2Request) -> Result<UInt64, V2Error> {
        let token = dispatcher.register(self, timeoutMilliseconds: nil)
        self.token = token
        dispatcher.add(self)
        let outcome = v2State.watch(
            request.path, recursive: request.recursive, stream: isStream, since: request.since,
            address: ReplyAddress(port: dispatcher, token: token))
        switch outcome {
        case .success((let start, let storeIndex)):
            switch start {
            case .fired(let event): backlog = [event]
            case .waiting(let id, let history):
                watch = id
                backlog = history
            }
            return .success(storeIndex)
        case .failure(let error):
            release()
            return .failure(error)
        }
    }

    /// Sends the body, after the head has been sent.
    func started() {
        // If the client disconnected while the head was sent, `onClose` will not be called.
        guard responder.isOpen else { return release() }
        backlogMax = Limits.v2StreamBacklogMax + backlog.count
        responder.onClose = { self.release() }
        responder.onWritable = { self.flush() }
        flush()
    }

    func receive(_ reply: Reply, token: UInt64) {
        switch reply {
        case .v2Watch(let event):
            backlog.append(event)
            flushIfPermitted()
            // Ends the response to a slow client without an error, as in etcd.
            if backlog.count > backlogMax { end() }
        // Clients treat an empty long poll as a malformed response. A broken connection makes them
        // retry.
        default: if isStream { end() } else { memberStops() }
        }
    }

    func timedOut(token: UInt64) {}

    /// Closes the connection without finishing the response, as etcd does.
    func memberStops() {
        if token == nil { return }
        release()
        responder.abort()
    }

    func memberStalls() { memberStops() }

    /// Sends the backlog if the client may still read the key, and otherwise ends the watch. The
    /// client's password or roles may have changed since the watch began. A client whose watch ends
    /// retries its request, and receives the error then.
    private func flushIfPermitted() {
        if isChecking { return }
        isChecking = true
        checkAccess? { [self] isPermitted in
            isChecking = false
            if isPermitted { flush() } else if isStream { end() } else { memberStops() }
        }
    }

    private func flush() {
        while token != nil, responder.isWritable, parts != nil || !(backlog.isEmpty || isChecking) {
            var rest = parts.take() ?? V2Responses.parts(of: backlog.removeFirst())
            let part = rest.next()
            if !rest.isFinished { parts = rest }
            responder.write(ByteBuffer(bytes: part))
            if parts == nil, !isStream || isEnding { end() }
        }
    }

    /// Ends the watch. The response ends, too, but not in the middle of an event.
    private func end() {
        if token == nil { return }
        guard parts == nil else {
            isEnding = true
            backlog.removeAll()
            if let watch = watch.take() { v2State.cancelWatch(watch) }
            return
        }
        release()
        responder.finish()
    }

    /// Cancels the watch, and breaks the reference cycle with the responder.
    private func release() {
        if let watch { v2State.cancelWatch(watch) }
        if let token { dispatcher.cancel(token) }
        dispatcher.remove(self)
        watch = nil
        token = nil
        checkAccess = nil
        parts = nil
        backlog.removeAll()
        responder.onClose = nil
        responder.onWritable = nil
    }
}

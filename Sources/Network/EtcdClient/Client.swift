//  The client of etcd's v3 API for async tasks (Client.md).

package import EtcdNet
package import EtcdProto
package import EtcdTLS
package import NIOCore
import RuntimeCore

/// A client of a cluster. It uses whichever endpoints work, authenticates, and retries the calls
/// that are safe to retry. Errors are `GRPCStatus`, with the server's text if the server sent them.
/// Cancelling a task ends its call. Callable from any thread.
package final class Client: Sendable {
    /// The state that is confined to the event loop.
    private final class Core {
        let channel: ClusterChannel
        /// The watch streams, by `CallOptions.requiresLeader`. There are up to two, because that
        /// option applies to a whole stream.
        private(set) var watchStreams: [Bool: WatchStream] = [:]

        init(_ channel: ClusterChannel) { self.channel = channel }

        func watchStream(requiresLeader: Bool) -> WatchStream {
            let stream =
                watchStreams[requiresLeader]
                ?? WatchStream(channel, options: CallOptions(requiresLeader: requiresLeader))
            watchStreams[requiresLeader] = stream
            return stream
        }
    }

    /// The event loop of its connections.
    package let loop: any EventLoop
    private let core: NIOLoopBoundBox<Core>

    /// Creates a client, and reads its TLS files. It connects when the first call is made.
    package convenience init(_ settings: ClientSettings, loop: any EventLoop) throws(TLSError) {
        self.init(settings, tls: try settings.makeTLS(), loop: loop)
    }

    /// - Parameter tls: created from `settings`; may be shared with other clients.
    package init(_ settings: ClientSettings, tls: TLSContext, loop: any EventLoop) {
        self.loop = loop
        core = .makeBoxSendingValue(
            Core(ClusterChannel(settings, tls: tls, loop: loop)), eventLoop: loop)
    }

    /// The underlying channel, whose interface uses callbacks. Use on `loop` only.
    package var channel: ClusterChannel { core.value.channel }

    // MARK: Calls

    /// Sends a request and returns its response.
    ///
    /// - Parameters:
    ///   - deadline: for the whole call, including all waiting and retries; `nil` for none.
    ///   - isIdempotent: whether the caller knows that this write does no harm if it is executed
    ///     twice, or late. It is then retried like a read.
    @discardableResult
    package func call<Request: ClientRequest>(
        _ request: Request, until deadline: NIODeadline?, isIdempotent: Bool = false
    ) async throws(GRPCStatus) -> Request.Response {
        var method = request.method
        if isIdempotent { method.isRepeatable = true }
        return try await call(method, request, options: CallOptions(deadline: deadline))
    }

    /// Like `call(_:until:isIdempotent:)`, with a timeout instead of a deadline.
    @discardableResult
    package func call<Request: ClientRequest>(
        _ request: Request, timeout: TimeAmount, isIdempotent: Bool = false
    ) async throws(GRPCStatus) -> Request.Response {
        try await call(request, until: .now() + timeout, isIdempotent: isIdempotent)
    }

    /// Calls any unary method.
    package func call<Response: ProtobufMessage>(
        _ method: RemoteMethod, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        options: CallOptions
    ) async throws(GRPCStatus) -> Response {
        precondition(method.shape == .unary)
        let response = try await result { channel, receiver in
            receiver.call = channel.begin(method, request, options: options, receiver: receiver)
        }
        return try Response(received: response)
    }

    /// Runs `start` on the event loop, and returns what its receiver gets. It is not generic,
    /// because the runtime would set up several types for each kind of response, which takes a
    /// short command longer than its calls.
    private func result(
        of start: @escaping @Sendable (ClusterChannel, UnaryReceiver) -> Void
    ) async throws(GRPCStatus) -> Bytes {
        if Task.isCancelled { throw .canceled }
        let promise = loop.makePromise(of: Bytes.self)
        let box = NIOLoopBoundBox.makeBoxSendingValue(UnaryReceiver(promise), eventLoop: loop)
        loop.execute { [core] in start(core.value.channel, box.value) }
        do {
            return try await withTaskCancellationHandler {
                try await promise.futureResult.get()
            } onCancel: {
                loop.execute { box.value.cancel() }
            }
        } catch {
            throw GRPCStatus(error)
        }
    }

    /// Calls any method, and returns its responses.
    package func open<Response: ProtobufMessage>(
        _ method: RemoteMethod, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        options: CallOptions = CallOptions()
    ) -> ClientStream<Response> {
        ClientStream(loop: loop) { [loop, core] in
            let inbox = CallInbox<Response>(loop: loop)
            inbox.call = core.value.channel.begin(
                method, request, options: options, receiver: inbox)
            return inbox
        }
    }

    /// Returns the parts of a member's database.
    package func snapshot(until deadline: NIODeadline?) -> ClientStream<SnapshotResponse> {
        open(SnapshotRequest.method, SnapshotRequest(), options: CallOptions(deadline: deadline))
    }

    /// Returns the keys of a range in parts. Members before 3.7 do not have this method.
    package func rangeStream(
        _ request: RangeRequest, until deadline: NIODeadline?
    ) -> ClientStream<RangeStreamResponse> {
        open(request.streamingMethod, request, options: CallOptions(deadline: deadline))
    }

    // MARK: Watches

    /// Starts a watch, which continues after failures without missing or duplicate events. All
    /// watches share a gRPC call. `WatchReceiver` describes the responses.
    ///
    /// - Parameter requiresLeader: whether the watch fails when no endpoint has a leader, instead
    ///   of just delivering no events.
    package func watch(
        _ request: WatchCreateRequest, requiresLeader: Bool = false
    ) -> ClientStream<WatchResponse> {
        ClientStream(loop: loop) { [loop, core] in
            WatchInbox(
                request, on: core.value.watchStream(requiresLeader: requiresLeader), loop: loop)
        }
    }

    /// Requests a progress notification for all watches.
    package func requestProgress() {
        loop.execute { [core] in
            for stream in core.value.watchStreams.values { stream.requestProgress() }
        }
    }

    // MARK: Connections

    /// Authenticates now instead of before the first call, if the settings have a user.
    package func logIn(until deadline: NIODeadline) async throws(GRPCStatus) {
        _ = try await result { [loop] channel, receiver in
            let timer = loop.assumeIsolated().scheduleTask(deadline: deadline) {
                channel.settings.onTimeout?(AuthenticateRequest.method, channel.balancer.fault)
                receiver.ended(.deadlineExceeded)
            }
            channel.login.withToken(over: channel) { result in
                timer.cancel()
                switch result {
                case .success: receiver.received(.empty)
                case .failure(let status): receiver.ended(status)
                }
            }
        }
    }

    /// Replaces the endpoints, which must not be empty.
    package func use(_ endpoints: [String]) {
        loop.execute { [core] in core.value.channel.use(endpoints) }
    }

    /// Closes the connections. Open and further calls fail with `GRPCStatus.canceled`.
    package func close() {
        loop.execute { [core] in core.value.channel.close() }
    }
}

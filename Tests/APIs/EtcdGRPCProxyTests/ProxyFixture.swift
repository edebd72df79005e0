//  A proxy in front of a scripted member, both on loopback.

import EtcdClient
import EtcdGRPCProxy
import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import EtcdTLS
import HTTPTestSupport
import NIOCore
import RuntimeCore
import TestSupport

let watchPath = RemoteMethod.watch.path
let rangePath = RangeRequest.method.path
let putPath = PutRequest.method.path
let keepAlivePath = RemoteMethod.keepAlive.path

struct ProxyFixture {
    let member: CallServer
    /// Connected to the proxy.
    let client: Client
    private let proxy: GRPCProxy
    private let listener: Listener

    /// Stops proxy and member after `body`, when its streams have been released.
    static func run(
        _ scripts: [String: CallScript], change: (inout GRPCProxy.Settings) -> Void = { _ in },
        body: (ProxyFixture) async throws -> Void
    ) async throws {
        let fixture = try await ProxyFixture(scripts, change: change)
        let result: Result<Void, any Error>
        do {
            result = .success(try await body(fixture))
        } catch {
            result = .failure(error)
        }
        try await fixture.stop()
        try result.get()
    }

    private init(
        _ scripts: [String: CallScript], change: (inout GRPCProxy.Settings) -> Void
    ) async throws {
        member = try await CallServer(scripts)
        let loops = member.loops
        let cluster = ClientSettings(endpoints: [member.endpoint])
        var settings = GRPCProxy.Settings(
            directory: ProxyDirectory.Settings(address: "proxy:1", prefix: "", seconds: 0))
        // Other tests can delay this one for longer than the usual limit.
        settings.cacheAgeMax = .seconds(3_600)
        change(&settings)
        proxy = GRPCProxy(
            settings, cluster: cluster, tls: try cluster.makeTLS(),
            requests: HTTPClient(loops: loops), loops: loops, logger: .silent, statistics: { _ in })
        listener = try await Listener.bind(
            .tcp(host: "127.0.0.1", port: 0), loops: loops, handler: proxy.clientHandler)
        client = try Client(
            ClientSettings(endpoints: ["127.0.0.1:\(listener.port ?? 0)"]), loop: loops.next())
    }

    /// Watches through the proxy, and waits for the creation.
    func watch(
        _ request: WatchCreateRequest, options: CallOptions = CallOptions()
    ) async throws -> ClientStream<WatchResponse> {
        let stream: ClientStream<WatchResponse> = client.open(
            .watch, WatchRequest(request: .create(request)), options: options)
        guard try await stream.next()?.created == true else { throw WatchRejected() }
        return stream
    }

    struct WatchRejected: Error {}

    private func stop() async throws {
        client.close()
        await listener.drain(graceMilliseconds: 0)
        proxy.close()
        try await member.stop()
    }
}

/// The watches on a scripted member, which all receive the same events.
final class ScriptedWatches: Sendable {
    struct Created: Sendable, Equatable {
        let request: WatchCreateRequest
        let token: String?
    }

    private struct State {
        var revision: Int64
        var events: [Event] = []
        var created: [Created] = []
        /// By ID, which is the position in `created`.
        var open: [Int64: NIOLoopBound<ServedCall>] = [:]
        var droppedProgressRequests = 0
    }

    private let state: Locked<State>

    init(revision: Int64) { state = Locked(State(revision: revision)) }

    var created: [Created] { state.withLock { $0.created } }

    /// Lets the member ignore the next requests for progress.
    func dropProgressRequests(_ count: Int) {
        state.withLock { $0.droppedProgressRequests = count }
    }

    /// Waits until the member has `count` watches.
    func wait(forOpen count: Int) async throws {
        try await waitUntil { state.withLock { $0.open.count } == count }
    }

    var script: CallScript {
        { call, message in
            guard let request = try? WatchRequest(decoding: message) else { return }
            self.state.withLock { state in
                let header = ResponseHeader(revision: state.revision)
                switch request.request {
                case .create(let create)?:
                    let id = Int64(state.created.count)
                    state.created.append(Created(request: create, token: call.token))
                    state.open[id] = NIOLoopBound(call, eventLoop: call.stream.eventLoop)
                    call.send(WatchResponse(header: header, watchID: id, created: true))
                    let start = create.startRevision == 0 ? .max : create.startRevision
                    for event in state.events where event.revision >= start {
                        call.send(WatchResponse(header: header, watchID: id, events: [event]))
                    }
                case .cancel(let cancel)?: state.open[cancel.watchID] = nil
                case _ where state.droppedProgressRequests > 0: state.droppedProgressRequests -= 1
                default: call.send(WatchResponse(header: header, watchID: -1))
                }
            }
        }
    }

    /// Changes the revision that the member reports, without an event.
    func set(revision: Int64) { state.withLock { $0.revision = revision } }

    /// Sends an event to all watches.
    func publish(_ event: Event) {
        state.withLock { state in
            state.revision = event.revision
            state.events.append(event)
        }
        send(WatchResponse(header: ResponseHeader(revision: event.revision), events: [event]))
    }

    /// Sends a response to all watches.
    func send(_ response: WatchResponse) {
        for (id, call) in state.withLock({ $0.open }) {
            call.eventLoop.execute {
                var response = response
                response.watchID = id
                call.value.send(response)
            }
        }
    }

    /// Ends all calls with a status.
    func fail(_ status: GRPCStatus) {
        let open = state.withLock { state in
            defer { state.open = [:] }
            return state.open
        }
        for call in open.values {
            call.eventLoop.execute {
                call.value.stream.finish(status: status.code.rawValue, message: status.message)
            }
        }
    }
}

extension Event {
    var revision: Int64 { kv?.modRevision ?? 0 }
}

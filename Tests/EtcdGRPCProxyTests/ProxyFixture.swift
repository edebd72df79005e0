//  A proxy in front of a scripted member, both on loopback.

import EtcdClient
import EtcdGRPCProxy
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import NIOHTTP1
import RuntimeCore
import Synchronization
import TestSupport

let watchPath = "/etcdserverpb.Watch/Watch"
let rangePath = "/etcdserverpb.KV/Range"
let putPath = "/etcdserverpb.KV/Put"
let keepAlivePath = "/etcdserverpb.Lease/LeaseKeepAlive"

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
        _ request: WatchCreateRequest, token: String? = nil
    ) async throws -> ClientStream<WatchResponse> {
        let stream: ClientStream<WatchResponse> = try await client.open(
            watchPath, WatchRequest(request: .create(request)),
            metadata: token.map { ["token": $0] } ?? [:], keepsOpen: true)
        guard try await stream.next()?.created == true else { throw WatchRejected() }
        return stream
    }

    struct WatchRejected: Error {}

    private func stop() async throws {
        await client.close()
        await listener.drain(graceMilliseconds: 0)
        await proxy.close()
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
        var open: [NIOLoopBound<ServedCall>] = []
    }

    private let state: Mutex<State>

    init(revision: Int64) { state = Mutex(State(revision: revision)) }

    var created: [Created] { state.withLock { $0.created } }

    var script: CallScript {
        { call, message in
            guard let request = try? WatchRequest(decoding: message) else { return }
            self.state.withLock { state in
                let header = ResponseHeader(revision: state.revision)
                guard case .create(let create)? = request.request else {
                    return call.send(WatchResponse(header: header, watchID: -1))
                }
                state.created.append(Created(request: create, token: call.token))
                state.open.append(NIOLoopBound(call, eventLoop: call.stream.eventLoop))
                call.send(WatchResponse(header: header, created: true))
                let start = create.startRevision == 0 ? .max : create.startRevision
                for event in state.events where event.revision >= start {
                    call.send(WatchResponse(header: header, events: [event]))
                }
            }
        }
    }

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
        for call in state.withLock({ $0.open }) {
            call.eventLoop.execute { call.value.send(response) }
        }
    }

    /// Ends all calls with a status.
    func fail(_ status: GRPCStatus) {
        let open = state.withLock { state in
            defer { state.open = [] }
            return state.open
        }
        for call in open {
            call.eventLoop.execute {
                call.value.stream.finish(status: status.code.rawValue, message: status.message)
            }
        }
    }
}

extension Event {
    var revision: Int64 { kv?.modRevision ?? 0 }
}

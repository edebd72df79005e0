//  What the tests of the client share: scripted members, and clients of them.

import EtcdHTTPClient
import EtcdHTTPServer
import EtcdNet
import EtcdProto
import HTTPTestSupport
import NIOCore
import RuntimeCore

@testable import EtcdClient

let range = "/etcdserverpb.KV/Range"
let put = "/etcdserverpb.KV/Put"
let snapshot = "/etcdserverpb.Maintenance/Snapshot"
let watch = "/etcdserverpb.Watch/Watch"
let authenticate = "/etcdserverpb.Auth/Authenticate"
let probe = "/grpc.health.v1.Health/Check"
let minute = TimeAmount.seconds(60)

/// Returns a client that fails at once if it cannot connect.
func makeClient(
    _ server: CallServer, others: [String] = []
) throws -> Client {
    let settings = ClientSettings(endpoints: others + [server.endpoint])
    return try Client(settings, loop: clientLoops.next())
}

/// Runs `body` with a waiting client of one member for each set of scripts.
func withCluster(
    _ scripts: [String: CallScript]..., user: ClientSettings.User? = nil, streamsMax: UInt32? = nil,
    body: (Client, [CallServer]) async throws -> Void
) async throws {
    var servers: [CallServer] = []
    for each in scripts { servers.append(try await CallServer(each, streamsMax: streamsMax)) }
    var settings = ClientSettings(endpoints: servers.map(\.endpoint))
    settings.user = user
    settings.outageTimeout = nil
    settings.connection.dialTimeout = minute
    let client = try Client(settings, loop: clientLoops.next())
    var failure: (any Error)?
    do {
        try await body(client, servers)
    } catch {
        failure = error
    }
    client.close()
    for server in servers { try await server.stop() }
    if let failure { throw failure }
}

/// Never shut down, because released streams and timers of closed clients still use it.
let clientLoops = EventLoops(count: 1)

/// Returns the error of `body`; `nil` if it succeeds.
func failure(_ body: () async throws(GRPCStatus) -> Void) async -> GRPCStatus? {
    do throws(GRPCStatus) {
        try await body()
        return nil
    } catch {
        return error
    }
}

/// A value that scripts and their test share.
final class Shared<Value: Sendable>: Sendable {
    private let state: Locked<Value>

    init(_ value: Value) { state = Locked(value) }

    var value: Value {
        get { state.withLock { $0 } }
        set { state.withLock { $0 = newValue } }
    }

    func change<Result: Sendable>(_ body: (inout Value) -> Result) -> Result {
        state.withLock { body(&$0) }
    }
}

extension Shared where Value == Int {
    /// Adds one, and returns the new value.
    func next() -> Int {
        change { value in
            value += 1
            return value
        }
    }
}

extension ServedCall {
    func fail(_ status: GRPCStatus) {
        stream.finish(status: status.code.rawValue, message: status.message)
    }
}

extension CallServer {
    func count(_ path: String) -> Int { log.count { $0 == path } }
}

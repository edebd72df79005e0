//  Calls of the v3 API with the timeouts, repetitions and errors of etcdctl.

import EtcdClient
import EtcdCommandLine
import EtcdNet
import EtcdProto
import NIOCore
import NIOHTTP1
import NIOPosix
import RuntimeCore

struct ClusterClient: Sendable {
    /// Between two attempts to connect.
    private static let reconnectPause = Duration.milliseconds(100)
    /// Between two attempts of a call that a member rejected.
    private static let repeatPause = Duration.milliseconds(25)
    private static let usualRequestBytesMax = 2 << 20

    private let client: Client
    private let requestBytesMax: Int

    /// Reads the TLS files, and logs in if the settings have a user.
    ///
    /// - Parameter requestBytesMax: 0 for the usual limit.
    init(_ settings: ClientSettings, requestBytesMax: Int = 0) async throws(ToolError) {
        self.requestBytesMax = requestBytesMax > 0 ? requestBytesMax : Self.usualRequestBytesMax
        do throws(TLSError) {
            client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        } catch {
            throw ToolError(error.description, exitCode: ToolExit.badArguments)
        }
        guard settings.user != nil else { return }
        do throws(GRPCStatus) {
            try await connect(
                method: "/etcdserverpb.Auth/Authenticate",
                until: .now() + settings.connection.dialTimeout)
        } catch {
            throw ToolError(error.toolText, exitCode: ToolExit.badConnection)
        }
    }

    /// Lets the next call log in again.
    func discardToken() async { await client.discardToken() }

    /// Sends one request and returns its response.
    ///
    /// - Parameters:
    ///   - method: such as `KV/Range`.
    ///   - deadline: `nil` for none.
    ///   - isRepeatable: whether the call has no effect on the cluster.
    func call<Response: ProtobufMessage>(
        _ method: String, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        until deadline: NIODeadline?, isRepeatable: Bool = false
    ) async throws(GRPCStatus) -> Response {
        let path = "/etcdserverpb.\(method)"
        let size = request.encodedSize
        guard size <= requestBytesMax else {
            throw GRPCStatus(
                .resourceExhausted,
                "trying to send message larger than max (\(size) vs. \(requestBytesMax))")
        }
        while true {
            try await connect(method: path, until: deadline)
            do throws(GRPCStatus) {
                let rest = deadline.map { $0 - .now() } ?? .hours(24 * 365)
                return try await client.call(path, request, timeout: rest)
            } catch {
                guard isRepeatable, error.code == .unavailable, !Task.isCancelled else {
                    throw error
                }
                try? await Task.sleep(for: Self.repeatPause)
            }
        }
    }

    /// Opens a stream as soon as there is a connection.
    func open<Response: ProtobufMessage>(
        _ method: String, _ request: some ProtobufMessage, as: Response.Type = Response.self,
        requiresLeader: Bool = false, until deadline: NIODeadline? = nil, keepsOpen: Bool = false
    ) async throws(GRPCStatus) -> ClientStream<Response> {
        let path = "/etcdserverpb.\(method)"
        try await connect(method: path, until: deadline)
        return try await client.open(
            path, request, metadata: requiresLeader ? ["hasleader": "true"] : [:],
            timeout: deadline.map { $0 - .now() }, keepsOpen: keepsOpen)
    }

    func close() async { await client.close() }

    /// Waits for a connection. Logs why there is none when the time is over.
    private func connect(method: String, until deadline: NIODeadline?) async throws(GRPCStatus) {
        while true {
            do throws(GRPCStatus) {
                return try await client.connect()
            } catch {
                guard error.code == .unavailable else { throw error }
                if Task.isCancelled { throw .canceled }
                if let deadline, .now() + .milliseconds(100) >= deadline {
                    ToolOutput.log(
                        "warn", "retrying of unary invoker failed",
                        ["method": method, "error": error.goText])
                    throw .deadlineExceeded
                }
                try? await Task.sleep(for: Self.reconnectPause)
            }
        }
    }
}

extension GRPCStatus {
    /// The text of the Go client: etcd's own errors without their codes.
    var toolText: String {
        message.hasPrefix("etcdserver: ") || self == .deadlineExceeded || self == .canceled
            ? message : goText
    }
}

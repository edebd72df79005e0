//  What a command needs after it has checked its arguments: settings, output and a connection.

import EtcdClient
import EtcdCommandLine
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import NIOCore
import NIOPosix
import RuntimeCore

/// The settings of a command, from its flags and the environment variables.
struct CommandSettings: Sendable {
    let invocation: ToolInvocation
    let output: Output
    let client: ClientSettings
    /// `--command-timeout`, from now on.
    let deadline: NIODeadline

    /// May prompt for a password.
    init(_ invocation: ToolInvocation) async throws(ToolError) {
        var invocation = invocation
        try GlobalFlags.readVariables(into: &invocation)
        self.invocation = invocation
        deadline = .now() + .nanoseconds(invocation.nanoseconds("command-timeout"))
        client = try ClientFlags.settings(
            invocation, endpoints: try await GlobalFlags.endpoints(invocation))
        output = try Output(invocation)
    }

    /// `--command-timeout`, from now on.
    var newDeadline: NIODeadline {
        .now() + .nanoseconds(invocation.nanoseconds("command-timeout"))
    }

    /// Returns a client of these endpoints only, or of all.
    func connect(to endpoints: [String]? = nil) async throws(ToolError) -> Client {
        try await connect(endpoints.map { client.with(endpoints: $0) } ?? client)
    }

    /// Returns a client that waits for its cluster as etcd's does. Reads the TLS files, and logs in
    /// if the settings have a user.
    func connect(_ given: ClientSettings) async throws(ToolError) -> Client {
        var settings = given
        let limit = Int(invocation.signed("max-request-bytes"))
        settings.requestBytesMax = limit > 0 ? limit : 2 << 20
        settings.outageTimeout = nil
        settings.onTimeout = { method, reason in
            ToolOutput.log(
                "warn", "retrying of unary invoker failed",
                ["method": method.path, "error": reason.goText])
        }
        let client: Client
        do throws(TLSError) {
            client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        } catch {
            throw ToolError(error.description, exitCode: ToolExit.badArguments)
        }
        do throws(GRPCStatus) {
            try await client.logIn(
                until: max(newDeadline, .now() + settings.connection.dialTimeout))
        } catch {
            client.close()
            throw ToolError(error.toolText, exitCode: ToolExit.badConnection)
        }
        return client
    }
}

struct CommandContext: Sendable {
    let settings: CommandSettings
    let cluster: Client

    var invocation: ToolInvocation { settings.invocation }
    var output: Output { settings.output }

    init(_ invocation: ToolInvocation) async throws(ToolError) {
        try await self.init(try await CommandSettings(invocation))
    }

    init(_ settings: CommandSettings) async throws(ToolError) {
        self.settings = settings
        cluster = try await settings.connect()
    }

    /// Sends one request within `--command-timeout`.
    ///
    /// - Parameters:
    ///   - isTimed: whether the timeout applies.
    ///   - exitCode: for errors.
    @discardableResult
    func call<Request: ClientRequest>(
        _ request: Request, isTimed: Bool = true, exitCode: Int32 = ToolExit.failure,
        failure prefix: String = ""
    ) async throws(ToolError) -> Request.Response {
        do throws(GRPCStatus) {
            return try await ProgressLine.duringRequest(settings.client.waiting) {
                () async throws(GRPCStatus) in
                try await cluster.call(request, until: isTimed ? settings.deadline : nil)
            }
        } catch {
            let text = error.toolText
            throw ToolError(prefix.isEmpty ? text : "\(prefix) (\(text))", exitCode: exitCode)
        }
    }
}

extension ClientSettings {
    /// What `ProgressLine` shows during a request.
    var waiting: String { "waiting for \(endpoints.joined(separator: ", "))" }
}

extension ToolError {
    /// The arguments are invalid.
    static func arguments(_ message: String) -> ToolError {
        ToolError(message, exitCode: ToolExit.badArguments)
    }

    init(_ status: GRPCStatus) { self.init(status.toolText) }
}

extension GRPCStatus {
    /// The text of the Go client: its own errors and etcd's without their codes.
    var toolText: String {
        message.hasPrefix("etcdserver: ") || code == .aborted
            || [.deadlineExceeded, .canceled].contains(self) ? message : goText
    }
}

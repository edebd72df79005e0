//  What a command needs after it has checked its arguments: settings, output and a connection.

import CommandLineParser
import EtcdClient
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import NIOCore
import NIOPosix
import RuntimeCore

/// The settings of a command, from its flags and the environment variables.
struct CommandSettings: Sendable {
    let invocation: ToolInvocation
    let output: Output
    var client: ClientSettings
    /// The time at which `--command-timeout` expires, counted from the creation of these settings.
    let deadline: NIODeadline

    /// Reads the settings. May prompt for a password.
    init(_ invocation: ToolInvocation) async throws(ToolError) {
        var invocation = invocation
        try GlobalFlags.readVariables(into: &invocation)
        self.invocation = invocation
        deadline = .now() + .nanoseconds(invocation.nanoseconds("command-timeout"))
        client = try ClientFlags.settings(
            invocation, endpoints: try await GlobalFlags.endpoints(invocation))
        output = try Output(invocation)
    }

    /// A new deadline, `--command-timeout` from now.
    var newDeadline: NIODeadline {
        .now() + .nanoseconds(invocation.nanoseconds("command-timeout"))
    }

    /// The size of the largest request that the client sends.
    var requestBytesMax: Int {
        let limit = Int(invocation.signed("max-request-bytes"))
        return limit > 0 ? limit : 2 << 20
    }

    /// Returns a client of the given endpoints, or of all configured endpoints if `endpoints` is
    /// `nil`.
    func connect(to endpoints: [String]? = nil) async throws(ToolError) -> Client {
        try await connect(endpoints.map { client.with(endpoints: $0) } ?? client)
    }

    /// Returns a client that, like etcd's, keeps retrying while the cluster is unavailable. Reads
    /// the TLS files, and authenticates if the settings have a user.
    func connect(_ given: ClientSettings) async throws(ToolError) -> Client {
        var settings = given
        settings.requestBytesMax = requestBytesMax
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
            if error.message.hasPrefix("etcdserver: authentication failed"),
                settings.user?.password.contains(where: \.isWhitespace) == true
            {
                ToolOutput.writeError(PasswordInput.blanksAdvice)
            }
            throw ToolError(error.toolText, exitCode: ToolExit.badConnection)
        }
        return client
    }
}

/// The settings of a v3 command, together with its connection to the cluster.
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

    /// Sends one request, and returns its response.
    ///
    /// - Parameters:
    ///   - isTimed: whether `--command-timeout` applies.
    ///   - exitCode: the exit code if the request fails.
    @discardableResult
    func call<Request: ClientRequest>(
        _ request: Request, isTimed: Bool = true, exitCode: Int32 = ToolExit.failure,
        failure prefix: String = ""
    ) async throws(ToolError) -> Request.Response {
        do throws(GRPCStatus) {
            return try await ProgressLine.duringRequest(settings.client.waiting) {
                () async throws(GRPCStatus) in
                try await cluster.call(request, until: isTimed ? settings.newDeadline : nil)
            }
        } catch {
            let text = error.toolText
            throw ToolError(prefix.isEmpty ? text : "\(prefix) (\(text))", exitCode: exitCode)
        }
    }

    /// Sends a request that etcd does not know. If it reaches etcd, it tries the other endpoints
    /// and members.
    func callOwnMember<Request: ClientRequest>(_ request: Request) async throws(GRPCStatus)
        -> Request.Response
    {
        do throws(GRPCStatus) {
            return try await cluster.call(request, until: settings.newDeadline)
        } catch {
            guard error.code == .unimplemented else { throw error }
            let list = try? await cluster.call(MemberListRequest(), until: settings.newDeadline)
            let urls = (list?.members ?? []).flatMap(\.clientURLs).filter(settings.client.permits)
            let found = await firstResult(at: settings.client.endpoints + urls) {
                member async throws(GRPCStatus) in
                try await member.call(request, until: settings.newDeadline)
            }
            guard let found else { throw error }
            return try found.get()
        }
    }

    /// Asks one endpoint after the other, until one succeeds or denies the permission.
    func firstResult<Value>(
        at endpoints: [String], _ ask: (Client) async throws(GRPCStatus) -> Value
    ) async -> Result<Value, GRPCStatus>? {
        var tried: Set<String> = []
        for url in endpoints where tried.insert(settings.client.origin(url)).inserted {
            guard let member = try? await settings.connect(to: [url]) else { continue }
            defer { member.close() }
            do throws(GRPCStatus) {
                return .success(try await ask(member))
            } catch {
                if error.isDenied { return .failure(error) }
            }
        }
        return nil
    }
}

extension ClientSettings {
    /// What `ProgressLine` shows during a request.
    var waiting: String { "waiting for \(endpoints.joined(separator: ", "))" }
}

extension ToolError {
    /// Returns an error about invalid arguments.
    static func arguments(_ message: String) -> ToolError {
        ToolError(message, exitCode: ToolExit.badArguments)
    }

    init(_ status: GRPCStatus) { self.init(status.toolText) }
}

extension GRPCStatus {
    /// The error as Go's client prints it. Errors from etcd and from the client itself have no gRPC
    /// code in front.
    var toolText: String {
        message.hasPrefix("etcdserver: ") || code == .aborted
            || [.deadlineExceeded, .canceled].contains(self) ? message : goText
    }
}

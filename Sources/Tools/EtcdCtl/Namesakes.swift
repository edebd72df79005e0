//  Tells the operator that a user of the other API has the name of a deleted or changed user.

import CommandLineParser
import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import EtcdToolSupport
import RuntimeCore

extension CommandContext {
    /// Sends a request that changes a user, without a timeout, and asks for the member's notice.
    func callWithNotice<Request: ClientRequest>(
        _ request: Request
    ) async throws(ToolError) -> (Request.Response, UserNotice) {
        var question = UserNotice()
        question.isRequested = true
        let message = OpaqueMessage(Bytes(output.encoded(request) + output.encoded(question)))
        do throws(GRPCStatus) {
            let response = try await ProgressLine.duringRequest(settings.client.waiting) {
                () async throws(GRPCStatus) in
                try await cluster.call(
                    request.method, message, as: OpaqueMessage.self,
                    options: CallOptions(deadline: settings.newDeadline))
            }
            return (
                try Request.Response(received: response.bytes),
                try UserNotice(received: response.bytes)
            )
        } catch {
            throw ToolError(error)
        }
    }
}

/// The messages about such users. They go to standard error, and end with a command.
enum Namesakes {
    /// Reports the v2 user of a notice, if there is one.
    static func reportV2User(
        _ name: String, _ notice: UserNotice, _ settings: CommandSettings
    ) async {
        guard notice.hasV2User else { return }
        var client = settings.client
        var admin = notice.isV2AuthEnabled || notice.isV3AuthEnabled ? "root" : ""
        if !notice.isV2AuthEnabled, notice.isV3AuthEnabled, let own = client.user?.name,
            own != name, PasswordText.split(own).password == nil
        {
            admin = own
        }
        // The endpoints in use are the better choice, unless they belong to a gRPC proxy.
        var anonymous = settings
        anonymous.client.user = nil
        let status = await (try? V2Cluster(v3: anonymous))?
            .choose(by: V2HTTPRequest(path: Bytes("/v2/auth/enable")))?.status
        let servesV2 = status == 200 || status == 401
        if !servesV2, !notice.clientURLs.isEmpty { client.endpoints = notice.clientURLs }
        let flags = [
            ("endpoints", client.endpoints.map(client.origin).joined(separator: ",")),
            ("ca-file", client.tls.trustedCAFile), ("cert-file", client.tls.clientCertificateFile),
            ("key-file", client.tls.clientKeyFile), ("username", admin),
        ]
        let program = settings.invocation.calledAs ?? settings.invocation.program
        let isRequired = notice.isV2AuthEnabled && name == "root"
        let use = notice.isV2AuthEnabled ? "for the v2 API" : "once v2 authentication is enabled"
        let aim = isRequired ? "change that password" : "remove it"
        let place = servesV2 ? "" : " on a member that serves the v2 API"
        let actor = notice.isV2AuthEnabled ? " as the v2 user root" : ""
        let line = command(
            "ETCDCTL_API=2 \(program) --no-sync", flags, isRequired ? "passwd" : "remove", name)
        ToolOutput.writeError(
            "The v2 user \(word(name)) remains, with its own password, which is valid \(use). "
                + "To \(aim)\(place), run\(actor):\n  \(line)")
    }

    /// Reports that a v3 user has the name of a v2 user.
    ///
    /// - Parameters:
    ///   - isAuthEnabled: whether v3 authentication is enabled.
    ///   - isRemoved: whether the v2 user is gone, and has not just got a new password.
    static func reportV3User(
        _ name: String, isAuthEnabled: Bool, isRemoved: Bool, _ invocation: ToolInvocation
    ) async throws(V2CommandError) {
        let settings = V2Settings(invocation)
        let tls = settings.tls
        let endpoints = try await settings.endpoints().sorted().joined(separator: ",")
        let all: [(String, String)] = [
            ("endpoints", endpoints),
            ("cacert", tls.trustedCAFile), ("cert", tls.clientCertificateFile),
            ("key", tls.clientKeyFile), ("user", isAuthEnabled || name == "root" ? "root" : ""),
        ]
        // The v3 commands reject a flag whose variable is set, too.
        let flags = all.filter { settings.environment[ClientFlags.variable($0.0)] == nil }
        let isRequired = !isRemoved || name == "root"
        let program = invocation.calledAs ?? invocation.program
        let aim = isRequired ? "change that password" : "delete it"
        let line = command(
            "ETCDCTL_API=3 \(program)", flags, isRequired ? "passwd" : "delete", name)
        ToolOutput.writeError(
            "The v3 user \(word(name)) remains, with its own password. To \(aim), run:\n  \(line)")
    }

    /// Returns a line with a `user` command. Flags with empty values are left out.
    private static func command(
        _ program: String, _ flags: [(String, String)], _ verb: String, _ name: String
    ) -> String {
        let given = flags.filter { !$0.1.isEmpty }.map { " --\($0.0) \(word($0.1))" }.joined()
        let separator = name.utf8.first == UInt8(ascii: "-") ? "-- " : ""
        return "\(program)\(given) user \(verb) \(separator)\(word(name))\n"
    }

    private static func word(_ text: String) -> String { ExactText.bytes(text).shellText }
}

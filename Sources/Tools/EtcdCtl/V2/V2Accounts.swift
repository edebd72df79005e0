//  Requests to the v2 auth API: users and roles.

import CommandLineParser
import EtcdHTTPClient
import EtcdNet
import JSON
import NIOHTTP1
import RuntimeCore

struct V2Accounts: Sendable {
    private let cluster: V2Cluster
    private let invocation: ToolInvocation

    init(_ invocation: ToolInvocation) async throws(V2CommandError) {
        cluster = try await V2Cluster(invocation)
        self.invocation = invocation
    }

    /// - Parameters:
    ///   - path: after `/v2/auth/`.
    ///   - body: JSON, or empty.
    /// - Returns: the body of the response.
    func send(
        _ method: String, _ path: String, _ body: OutputText = OutputText()
    ) async throws(V2CommandError) -> JSONValue {
        try await response(method, path, body, asksForV3User: false).json ?? .null
    }

    /// Deletes a user or changes its password, and reports a v3 user of the same name.
    func change(
        user name: String, _ method: String, _ body: OutputText = OutputText()
    ) async throws(V2CommandError) {
        let response = try await response(method, "users/\(name)", body, asksForV3User: true)
        guard let state = response.headers.first(name: V2HTTPRequest.v3UserHeader) else { return }
        try await Namesakes.reportV3User(
            name, isAuthEnabled: state == "enabled", isRemoved: method == "DELETE", invocation)
    }

    private func response(
        _ method: String, _ path: String, _ body: OutputText, asksForV3User: Bool
    ) async throws(V2CommandError) -> HTTPClientResponse {
        do throws(V2Failure) {
            let response = try await cluster.send(
                V2HTTPRequest(
                    method: method, path: Bytes("/v2/auth/\(path)"),
                    json: String(decoding: body.bytes, as: UTF8.self), asksForV3User: asksForV3User)
            )
            if [200, 201].contains(response.status) { return response }
            guard let message = response.json?["message"]?.text else {
                throw V2Failure(
                    message: "the response has status \(response.status), and no message")
            }
            throw V2Failure(message: message)
        } catch {
            throw .plain(error.message)
        }
    }
}

//  Requests to the v2 auth API: users and roles.

import CommandLineParser
import EtcdHTTPClient
import EtcdNet
import JSON
import RuntimeCore

struct V2Accounts: Sendable {
    private let cluster: V2Cluster

    init(_ invocation: ToolInvocation) async throws(V2CommandError) {
        cluster = try await V2Cluster(invocation)
    }

    /// - Parameters:
    ///   - path: after `/v2/auth/`.
    ///   - body: JSON, or empty.
    /// - Returns: the body of the response.
    func send(
        _ method: String, _ path: String, _ body: OutputText = OutputText()
    ) async throws(V2CommandError) -> JSONValue {
        do throws(V2Failure) {
            let response = try await cluster.send(
                V2HTTPRequest(
                    method: method, path: Bytes("/v2/auth/\(path)"),
                    json: String(decoding: body.bytes, as: UTF8.self)))
            if [200, 201].contains(response.status) { return response.json ?? .null }
            guard let message = response.json?["message"]?.text else {
                throw V2Failure(message: "unexpected end of JSON input")
            }
            throw V2Failure(message: message)
        } catch {
            throw .plain(error.message)
        }
    }
}

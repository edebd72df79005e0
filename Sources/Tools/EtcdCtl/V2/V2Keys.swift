//  Requests to the v2 keys API.

import CommandLineParser
import EtcdToolSupport
import RuntimeCore

/// A client for the v2 keys API, which takes its arguments and options from a command line.
struct V2Keys: Sendable {
    private let cluster: V2Cluster
    private let invocation: ToolInvocation
    let format: String

    init(_ invocation: ToolInvocation) async throws(V2CommandError) {
        self.invocation = invocation
        cluster = try await V2Cluster(invocation)
        format = invocation.text("output")
    }

    /// Returns the key, which is the first argument.
    func key() throws(V2CommandError) -> Bytes {
        guard let key = invocation.arguments.first else {
            throw .failure("key required", exitCode: V2CommandError.badArguments)
        }
        return ExactText.bytes(key)
    }

    /// Returns the value: the second argument, or standard input if there is none.
    func value() throws(V2CommandError) -> Bytes {
        let arguments = invocation.arguments
        if arguments.count > 1 { return ExactText.bytes(arguments[1]) }
        let value: Bytes
        do throws(ToolError) { value = Bytes(try ToolInput.all()) } catch {
            throw .failure(error.message, exitCode: V2CommandError.badArguments)
        }
        if value.isEmpty {
            throw .failure("value required", exitCode: V2CommandError.badArguments)
        }
        return value
    }

    // MARK: Requests

    func get(_ key: Bytes) async throws(V2CommandError) -> V2Response {
        try await send(
            request(
                "GET", key,
                query: [
                    ("quorum", String(invocation.isOn("quorum"))),
                    ("recursive", String(invocation.isOn("recursive"))),
                    ("sorted", String(invocation.isOn("sort"))),
                ]))
    }

    /// Writes a key or a directory.
    ///
    /// - Parameters:
    ///   - value: `nil` for a directory.
    ///   - mustExist: whether the key must exist or must not exist; `nil` allows both.
    func set(_ key: Bytes, _ value: Bytes?, mustExist: Bool?) async throws(V2CommandError)
        -> V2Response
    {
        var request = request("PUT", key)
        request.form = value.map { [("value", $0)] } ?? []
        if value == nil { request.query.append(("dir", "true")) }
        let previous = invocation.text("swap-with-value")
        if !previous.isEmpty { request.query.append(("prevValue", previous)) }
        let index = invocation.signed("swap-with-index")
        if index != 0 { request.query.append(("prevIndex", String(UInt64(bitPattern: index)))) }
        if let mustExist { request.query.append(("prevExist", String(mustExist))) }
        addTTL(to: &request)
        request.isOneShot = mustExist == false
        return try await send(request)
    }

    /// Creates an in-order key in a directory. The server chooses its name, an increasing number.
    func append(_ value: Bytes, to directory: Bytes) async throws(V2CommandError) -> V2Response {
        var request = request("POST", directory)
        request.form = [("value", value)]
        addTTL(to: &request)
        return try await send(request)
    }

    func delete(_ key: Bytes, isDirectory: Bool) async throws(V2CommandError) -> V2Response {
        var request = request("DELETE", key)
        let previous = invocation.text("with-value")
        if !previous.isEmpty { request.query.append(("prevValue", previous)) }
        let index = invocation.signed("with-index")
        if index != 0 { request.query.append(("prevIndex", String(UInt64(bitPattern: index)))) }
        if isDirectory { request.query.append(("dir", "true")) }
        if invocation.isOn("recursive") { request.query.append(("recursive", "true")) }
        request.isOneShot = true
        return try await send(request)
    }

    /// Waits for the next change of a key.
    ///
    /// - Parameter index: the first store index to report; 0 waits for a change after this request.
    func wait(_ key: Bytes, index: UInt64) async throws(V2CommandError) -> V2Response {
        var request = request(
            "GET", key,
            query: [
                ("wait", "true"), ("waitIndex", String(index)),
                ("recursive", String(invocation.isOn("recursive"))),
            ])
        request.waits = true
        return try await send(request)
    }

    private func addTTL(to request: inout V2HTTPRequest) {
        let ttl = invocation.signed("ttl")
        if ttl > 0 { request.form?.append(("ttl", Bytes(String(ttl)))) }
    }

    private func request(
        _ method: String, _ key: Bytes, query: [(name: String, value: String)] = []
    ) -> V2HTTPRequest {
        V2HTTPRequest(
            method: method, path: Bytes(Array("/v2/keys/".utf8) + key.array), query: query)
    }

    private func send(_ request: V2HTTPRequest) async throws(V2CommandError) -> V2Response {
        do throws(V2Failure) {
            while true {
                if let response = try V2Response(try await cluster.send(request)) {
                    return response
                }
                guard request.waits else {
                    throw V2Failure(message: "client: response body is empty")
                }
            }
        } catch {
            throw error.error()
        }
    }
}

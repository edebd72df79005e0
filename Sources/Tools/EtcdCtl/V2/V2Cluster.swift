//  Requests to the v2 API of a cluster, one endpoint after the other, with the errors of etcd's
//  client library.

import CommandLineParser
import EtcdClient
import EtcdDiscovery
import EtcdHTTPClient
import EtcdNet
import EtcdTLS
import EtcdToolSupport
import Glibc
import JSON
import NIOCore
import NIOHTTP1
import NIOPosix
import Protobuf
import RuntimeCore

/// A request to the v2 API that can be sent to any endpoint.
struct V2HTTPRequest: Sendable {
    /// The header of `isExact`. A member that keeps the bytes repeats it in its response.
    static let exactHeader = "X-Etcd-Swift-Exact"

    /// The header of `asksForV3User`. A member responds with it if a v3 user has the name in the
    /// path. The value then says whether v3 authentication is `enabled` or `disabled`.
    static let v3UserHeader = "X-Etcd-Swift-V3-User"

    /// The header of `asksForHidden`. A member that lists the hidden nodes repeats it.
    static let hiddenHeader = "X-Etcd-Swift-Hidden"

    var method = "GET"
    /// The path, beginning with `/v2`, without percent-encoding.
    var path: Bytes
    var query: [(name: String, value: String)] = []
    var form: [(name: String, value: Bytes)]?
    var json = ""
    /// Whether this is a long poll, whose response arrives with the next event.
    var waits = false
    /// Whether only one endpoint is tried, because a retry could have a different result.
    var isOneShot = false
    /// Whether etcd-swift is asked to keep the bytes of the response that are not UTF-8.
    var isExact = false
    /// Whether etcd-swift is asked about a v3 user with the name of the changed v2 user.
    var asksForV3User = false
    /// Whether etcd-swift is asked to include the hidden nodes in a recursive list.
    var asksForHidden = false
}

/// Why a request failed.
struct V2Failure: Error, Sendable {
    let message: String
    /// The errors of all endpoints; empty if only one was tried.
    var errors: [String] = []
    /// Whether no endpoint could be reached.
    var isConnectionError = false
    /// Whether a member may have executed the request nevertheless.
    var mayHaveEffect = false

    static let deadline = V2Failure(message: "context deadline exceeded")

    /// This failure, as it is reported for a write that `mayHaveEffect`.
    var withUnknownResult: V2Failure {
        V2Failure(
            message: "\(message); the write may have been applied",
            isConnectionError: isConnectionError, mayHaveEffect: true)
    }

    /// Returns this failure in the form that the commands for keys print.
    func error(exitCode: Int32 = V2CommandError.serverError) -> V2CommandError {
        let details = errors.enumerated().map { "error #\($0): \($1)\n" }.joined()
        return V2CommandError(
            text: "Error:  \(message)\n" + (errors.isEmpty ? "" : details + "\n"),
            exitCode: exitCode)
    }
}

/// A client of the v2 API that fails over from one endpoint to the next.
actor V2Cluster {
    private static let redirectsMax = 10
    /// Words in the causes of those server errors that leave the result of a write open.
    private static let openCauses = ["timed out", "no space", "stopped", "cancel"]
    private static let longWait = TimeAmount.hours(24 * 365)

    private(set) var endpoints: [String]
    private var position = 0
    private let requirement: TLSRequirement
    private let user: ClientSettings.User?
    private let client: HTTPClient
    private let loop: any EventLoop
    private let environment: [String: String]
    /// The proxy of each endpoint that has been used.
    private var proxies: [String: HTTPClientProxy?] = [:]
    private let headerTimeout: TimeAmount
    private let totalTimeout: TimeAmount
    private var deadline: NIODeadline
    private let isVerbose: Bool
    /// Whether a server error is reported with its cause. etcd's client calls each a lost leader.
    private var showsCauses = false

    /// Creates a client from the flags and variables. If `syncs` is true and `--no-sync` is not
    /// set, also fetches the endpoints from the member list.
    init(_ invocation: ToolInvocation, syncs: Bool = true) async throws(V2CommandError) {
        let settings = V2Settings(invocation)
        loop = MultiThreadedEventLoopGroup.singleton.next()
        do throws(TLSError) {
            client = HTTPClient(loops: loop, tls: try TLSContext(settings.tls))
        } catch {
            throw .plain(error.description)
        }
        environment = settings.environment
        let given = try await settings.endpoints()
        endpoints = given
        requirement = TLSRequirement(given: given)
        user = try settings.user()
        headerTimeout = .nanoseconds(invocation.nanoseconds("timeout"))
        let timeout = TimeAmount.nanoseconds(invocation.nanoseconds("total-timeout"))
        totalTimeout = timeout
        deadline = .now() + timeout
        isVerbose = invocation.isOn("debug")
        if syncs, !invocation.isOn("no-sync") { try await synchronize() }
        if isVerbose {
            ToolOutput.writeError(
                "Cluster-Endpoints: \(endpoints.joined(separator: ", "))\n")
        }
    }

    /// Creates a client with the endpoints, certificates and user of a v3 command.
    init(v3 settings: CommandSettings) throws(ToolError) {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        var tls = settings.client.tls
        tls.dials = true
        do throws(TLSError) {
            client = HTTPClient(loops: loop, tls: try TLSContext(tls))
        } catch {
            throw ToolError.arguments(error.description)
        }
        let origins = settings.client.endpoints.map { settings.client.origin($0) }
        self.loop = loop
        environment = V2Settings(settings.invocation).environment
        endpoints = origins
        requirement = TLSRequirement(given: origins)
        user = settings.client.user
        headerTimeout = .zero
        totalTimeout = .nanoseconds(settings.invocation.nanoseconds("command-timeout"))
        deadline = settings.newDeadline
        isVerbose = false
        showsCauses = true
    }

    /// Restarts the timeout of the command.
    func renewDeadline(atLeast least: TimeAmount = .zero) {
        deadline = .now() + max(totalTimeout, least)
    }

    /// Replaces the endpoints with those that the members advertise.
    private func synchronize() async throws(V2CommandError) {
        let old = endpoints.joined(separator: ",")
        if isVerbose {
            ToolOutput.writeError("start to sync cluster using endpoints(\(old))\n")
        }
        do throws(V2Failure) {
            let listed = try await V2Member.list(self).flatMap(\.clientURLs)
            if listed.isEmpty {
                throw V2Failure(message: "client: no endpoints available")
            }
            let found = listed.filter(requirement.permits)
            if !found.isEmpty, found.sorted() != endpoints.sorted() {
                endpoints = found.shuffled()
                position = 0
            }
        } catch {
            if error.isConnectionError { throw error.error(exitCode: V2CommandError.badConnection) }
            if error.message == "client: no endpoints available" {
                ToolOutput.writeError(
                    "etcd cluster has no published client endpoints.\n"
                        + "Try '--no-sync' if you want to access non-published client "
                        + "endpoints(\(old)).\n")
                throw error.error()
            }
        }
        if isVerbose {
            ToolOutput.writeError(
                "got endpoints(\(endpoints.joined(separator: ","))) after sync\n")
        }
    }

    // MARK: Requests

    /// Tries the endpoints in turn, and returns the first response that is not a server error.
    ///
    /// After an attempt that may have applied a write, only a success is returned: that attempt may
    /// be the reason why the next one is rejected. A POST is then not repeated at all.
    func send(_ request: V2HTTPRequest) async throws(V2Failure) -> HTTPClientResponse {
        var errors: [String] = []
        var isConnectionError = true
        var unknown: V2Failure?
        for offset in endpoints.indices {
            let place = (position + offset) % endpoints.count
            do throws(V2Failure) {
                let response = try await send(request, to: endpoints[place])
                position = place
                if unknown == nil || response.status < 300 { return response }
                break
            } catch {
                if error.message == V2Failure.deadline.message { throw error }
                if error.mayHaveEffect, request.method != "GET" {
                    unknown = error.withUnknownResult
                }
                errors.append(error.message + missingPortHint(for: endpoints[place]))
                isConnectionError = isConnectionError && error.isConnectionError
                if request.isOneShot || unknown != nil && request.method == "POST" {
                    position = (place + 1) % endpoints.count
                    throw unknown ?? error
                }
            }
        }
        if let unknown { throw unknown }
        let list = errors.enumerated().map { "; error #\($0): \($1)\n" }.joined()
        throw V2Failure(
            message: "client: etcd cluster is unavailable or misconfigured\(list)",
            errors: errors, isConnectionError: isConnectionError)
    }

    /// Continues with the first endpoint that responds to `request` at once, and returns its
    /// response; `nil` if none does. Requests that may take long then do not wait for a frozen
    /// member.
    func choose(by request: V2HTTPRequest) async -> HTTPClientResponse? {
        for place in endpoints.indices {
            deadline = .now() + (place == endpoints.count - 1 ? totalTimeout : .seconds(2))
            guard let response = try? await send(request, to: endpoints[place]) else { continue }
            position = place
            return response
        }
        return nil
    }

    /// Returns what a member's `/health` reports.
    func health(of url: String) async throws(V2Failure) -> JSONValue {
        guard requirement.permits(url) else {
            throw V2Failure(message: TLSRequirement.reason([url]))
        }
        let response: HTTPClientResponse
        do throws(V2Failure) {
            response = try await exchange(
                HTTPClientRequest(origin: url, target: "/health"), of: url, waits: true)
        } catch {
            throw V2Failure(message: "Get \"\(url)/health\": \(error.message)")
        }
        guard let json = response.json else {
            throw V2Failure(message: "the response of \(url)/health is not JSON")
        }
        return json
    }

    private func send(
        _ request: V2HTTPRequest, to endpoint: String
    ) async throws(V2Failure) -> HTTPClientResponse {
        var message = message(request, to: endpoint)
        for _ in 0...Self.redirectsMax {
            let response = try await exchange(message, of: endpoint, waits: request.waits)
            switch response.status {
            case 300..<400:
                guard let location = response.headers.first(name: "Location"),
                    let scheme = location.firstRange(of: "://")
                else { throw V2Failure(message: "location header not set") }
                let path = location[scheme.upperBound...].firstIndex(of: "/") ?? location.endIndex
                let origin = String(location[..<path])
                guard TLSRequirement(given: [message.origin]).permits(origin) else {
                    throw V2Failure(message: "client: redirect: \(TLSRequirement.reason([origin]))")
                }
                message.origin = origin
                message.target = path == location.endIndex ? "/" : String(location[path...])
            case 500, 503:
                let cause = response.json?["cause"]?.text
                let isRejection =
                    response.status == 503
                    || cause.map { text in !Self.openCauses.contains { text.contains($0) } } == true
                if showsCauses, let cause {
                    throw V2Failure(message: "\(endpoint): \(cause)", mayHaveEffect: !isRejection)
                }
                throw V2Failure(
                    message: "client: etcd member \(endpoint) has no leader",
                    mayHaveEffect: !isRejection)
            case 500..<600:
                let reason = HTTPResponseStatus(statusCode: response.status).reasonPhrase
                throw V2Failure(
                    message: "client: etcd member \(endpoint) returns server error [\(reason)]",
                    mayHaveEffect: true)
            default: return response
            }
        }
        throw V2Failure(message: "client: too many redirects")
    }

    private func message(_ request: V2HTTPRequest, to endpoint: String) -> HTTPClientRequest {
        var target = PercentCoding.encode(path: PathCleaning.cleaned(request.path))
        let query = request.query.sorted { $0.name < $1.name }.map {
            "\($0.name)=\(PercentCoding.encode(form: Bytes($0.value)))"
        }
        if !query.isEmpty { target += "?" + query.joined(separator: "&") }
        let form = request.form?.sorted { $0.name < $1.name }.map {
            "\($0.name)=\(PercentCoding.encode(form: $0.value))"
        }.joined(separator: "&")
        var headers = HTTPHeaders()
        if form != nil {
            headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
        } else if !request.json.isEmpty {
            headers.add(name: "Content-Type", value: "application/json")
        }
        if request.isExact { headers.add(name: V2HTTPRequest.exactHeader, value: "1") }
        if request.asksForV3User { headers.add(name: V2HTTPRequest.v3UserHeader, value: "1") }
        if request.asksForHidden { headers.add(name: V2HTTPRequest.hiddenHeader, value: "1") }
        if let user {
            var credentials: [UInt8] = []
            ProtobufJSON.writeBase64(Bytes("\(user.name):\(user.password)"), into: &credentials)
            let text = String(decoding: credentials.dropFirst().dropLast(), as: UTF8.self)
            headers.add(name: "Authorization", value: "Basic \(text)")
        }
        let body = form ?? request.json
        if isVerbose {
            ToolOutput.writeError(
                "cURL Command: curl -X \(request.method) \(endpoint)\(target)"
                    + (body.isEmpty && form == nil ? "" : " -d \"\(body)\"") + "\n")
        }
        var message = HTTPClientRequest(
            method: request.method, origin: endpoint, target: target, headers: headers,
            body: ByteBuffer(string: body), isRepeatable: request.method == "GET")
        message.proxy = proxy(for: endpoint)
        return message
    }

    private func proxy(for endpoint: String) -> HTTPClientProxy? {
        if let known = proxies[endpoint] { return known }
        let proxy = (try? DiscoveryURL(endpoint + "/v2")).flatMap {
            try? HTTPProxyChoice.proxy(for: $0, setting: "", environment: environment)
        }
        proxies[endpoint] = .some(proxy)
        return proxy
    }

    private func exchange(
        _ message: HTTPClientRequest, of endpoint: String, waits: Bool
    ) async throws(V2Failure) -> HTTPClientResponse {
        let rest = waits ? Self.longWait : deadline - .now()
        if rest <= .zero { throw .deadline }
        let isHeaderLimited = !waits && headerTimeout > .zero && headerTimeout < rest
        do {
            let response = client.execute(
                message, on: loop, timeout: isHeaderLimited ? headerTimeout : rest,
                maximumBody: Int.max)
            // The long poll of a watch has no timeout.
            if waits { return try await response.get() }
            return try await ProgressLine.duringRequest("waiting for \(endpoint)") {
                try await response.get()
            }
        } catch let error as HTTPClientError {
            if error.kind == .timeout {
                guard isHeaderLimited else { throw .deadline }
                throw V2Failure(
                    message: "client: endpoint \(endpoint) exceeded header timeout",
                    mayHaveEffect: true)
            }
            // Converts the text to the wording of Go's network errors.
            let text = error.description.replacing("dial ", with: "dial tcp ", maxReplacements: 1)
            let isConnect = error.kind == .connect
            throw V2Failure(
                message: isConnect
                    ? text.replacing(": connection", with: ": connect: connection") : text,
                isConnectionError: isConnect || error.kind == .closed,
                mayHaveEffect: !isConnect && error.kind != .badAddress)
        } catch {
            throw V2Failure(message: "\(error)")
        }
    }
}

extension HTTPClientResponse {
    /// The parsed body; `nil` if it is not JSON.
    var json: JSONValue? { try? JSONValue.parse(Bytes(Array(body.readableBytesView))) }
}

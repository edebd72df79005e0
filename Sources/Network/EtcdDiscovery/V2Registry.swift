//  A discovery token in the v2 key space of an etcd cluster, accessed over HTTP.

package import EtcdHTTPClient
import EtcdNet
import JSON
package import NIOCore
import NIOHTTP1
import RuntimeCore

package struct V2Registry: DiscoveryRegistry {
    /// The timeout of one request, as in etcd's discovery client.
    private static let requestTimeout = TimeAmount.seconds(5)
    /// A watch without events is restarted after this time, because a proxy or firewall on its path
    /// may have dropped the connection.
    private static let waitTimeout = TimeAmount.minutes(5)
    private static let redirectsMax = 10
    private static let bodyMax = 4 << 20

    private let url: DiscoveryURL
    private let proxy: HTTPClientProxy?
    private let client: HTTPClient
    private let loop: any EventLoop

    package init(
        _ url: DiscoveryURL, proxy: HTTPClientProxy?, client: HTTPClient, loop: any EventLoop
    ) {
        self.url = url
        self.proxy = proxy
        self.client = client
        self.loop = loop
    }

    func size() async throws(RegistryFailure) -> String? {
        let reply = try await send("GET", "/_config/size")
        if reply.isMissing { return nil }
        return try reply.node()["value"]?.text ?? ""
    }

    func registrations() async throws(RegistryFailure) -> Registrations {
        let reply = try await send("GET", "")
        if reply.isMissing { throw .permanent(.sizeNotFound) }
        var found: [(created: UInt64, member: RegisteredMember)] = []
        for node in try reply.node()["nodes"]?.elements ?? [] {
            guard let key = node["key"]?.text, let value = node["value"]?.text,
                let id = key.split(separator: "/").last, id != "_config"
            else { continue }
            found.append(
                (
                    node["createdIndex"]?.unsigned ?? 0,
                    RegisteredMember(id: String(id), value: value)
                ))
        }
        found.sort { $0.created < $1.created }
        return Registrations(members: found.map(\.member), position: reply.index)
    }

    func register(_ member: RegisteredMember) async throws(RegistryFailure) -> Bool {
        let value = PercentCoding.encode(form: Bytes(member.value))
        // The HTTP client must not retry this request: the retry would find this member's own
        // registration and report a duplicate.
        let reply = try await send(
            "PUT", "/\(member.id)?prevExist=false", form: "value=\(value)", isRepeatable: false)
        if reply.errorCode == 105 { return false }
        _ = try reply.node()
        return true
    }

    func waitForEvent(after position: UInt64) async throws(RegistryFailure) {
        do throws(RegistryFailure) {
            // After the last position, this wraps to 0, which stands for the present.
            _ = try await send(
                "GET", "?recursive=true&wait=true&waitIndex=\(position &+ 1)",
                timeout: Self.waitTimeout)
        } catch {
            if error == .transient(Self.timedOut) { return }
            throw error
        }
    }

    /// Creates a token, which contains the size of the new cluster.
    func create(size: Int) async throws(RegistryFailure) {
        let reply = try await send("PUT", "/_config/size", form: "value=\(size)")
        _ = try reply.node()
    }

    // MARK: HTTP

    private static let timedOut = "no response in time"

    /// A response of the v2 API.
    private struct Response {
        let json: JSONValue
        let index: UInt64

        var errorCode: UInt64? { json["errorCode"]?.unsigned }
        var isMissing: Bool { errorCode == 100 }

        /// Returns the node, or throws the error that the response has instead.
        func node() throws(RegistryFailure) -> JSONValue {
            if let node = json["node"] { return node }
            guard let code = errorCode else { throw .permanent(.badEndpoint) }
            let message = json["message"]?.text ?? ""
            let text = "\(code): \(message) (\(json["cause"]?.text ?? "")) [\(index)]"
            // 300 to 399: errors of the service itself, such as no leader, which may be temporary.
            throw (300..<400).contains(code)
                ? .transient(text) : .permanent(DiscoveryError(text))
        }
    }

    private func send(
        _ method: String, _ rest: String, form: String? = nil, isRepeatable: Bool? = nil,
        timeout: TimeAmount = V2Registry.requestTimeout
    ) async throws(RegistryFailure) -> Response {
        var headers = HTTPHeaders()
        if let authorization = url.authorization {
            headers.add(name: "Authorization", value: authorization)
        }
        if form != nil {
            headers.add(name: "Content-Type", value: "application/x-www-form-urlencoded")
        }
        var request = HTTPClientRequest(
            method: method, origin: url.origin, target: url.path + rest, headers: headers,
            body: ByteBuffer(string: form ?? ""), isRepeatable: isRepeatable)
        request.proxy = proxy
        for _ in 0...Self.redirectsMax {
            let response = try await exchange(request, timeout)
            guard (300..<400).contains(response.status) else { return try reply(response) }
            guard let location = response.headers.first(name: "Location"),
                let next = V2Registry.redirected(request, to: location)
            else { throw .permanent(.badEndpoint) }
            guard TLSRequirement(given: [request.origin]).permits(next.origin) else {
                throw .permanent(
                    DiscoveryError("discovery: redirect: \(TLSRequirement.reason([next.origin]))"))
            }
            if next.origin != request.origin { request.headers.remove(name: "Authorization") }
            request.origin = next.origin
            request.target = next.target
        }
        throw .permanent(DiscoveryError("discovery: too many redirects"))
    }

    private func exchange(_ request: HTTPClientRequest, _ timeout: TimeAmount)
        async throws(RegistryFailure) -> HTTPClientResponse
    {
        do {
            return try await client.execute(
                request, on: loop, timeout: timeout, maximumBody: Self.bodyMax
            ).get()
        } catch {
            guard let error = error as? HTTPClientError else { throw .transient("\(error)") }
            switch error.kind {
            case .timeout: throw .transient(Self.timedOut)
            case .tooLarge, .malformed: throw .permanent(.badEndpoint)
            case .badAddress: throw .permanent(DiscoveryError(error.description))
            default: throw .transient(error.description)
            }
        }
    }

    private func reply(_ response: HTTPClientResponse) throws(RegistryFailure) -> Response {
        if response.status >= 500 {
            throw .transient("the discovery service returns server error [\(response.status)]")
        }
        if response.status == 401 || response.status == 403 {
            throw .permanent(
                DiscoveryError(
                    "discovery: the service denies access [\(response.status)]; a user and "
                        + "password can be put into the URL, as user:password@ before the host"))
        }
        let index = response.headers.first(name: "X-Etcd-Index").flatMap { UInt64($0) } ?? 0
        let bytes = Bytes(Array(response.body.readableBytesView))
        guard let json = try? JSONValue.parse(bytes), case .object = json else {
            throw .permanent(.badEndpoint)
        }
        return Response(json: json, index: index)
    }

    /// Resolves a `Location` field relative to its request.
    static func redirected(_ request: HTTPClientRequest, to location: String)
        -> (origin: String, target: String)?
    {
        if location.hasPrefix("/"), !location.hasPrefix("//") { return (request.origin, location) }
        guard location.hasPrefix("http://") || location.hasPrefix("https://"),
            let start = location.firstRange(of: "://")?.upperBound
        else { return nil }
        let end = location[start...].firstIndex { "/?#".contains($0) } ?? location.endIndex
        let target = location[end...].prefix { $0 != "#" }
        return (String(location[..<end]), target.hasPrefix("/") ? String(target) : "/" + target)
    }
}

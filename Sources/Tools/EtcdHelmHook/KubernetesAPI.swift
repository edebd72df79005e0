//  The few requests that the hook sends to the API server of Kubernetes.

import EtcdHTTPClient
import EtcdTLS
import JSON
import NIOCore
import NIOHTTP1
import RuntimeCore
import RuntimePosix

/// A client of the Kubernetes API. It works in one namespace, and authenticates as the service
/// account of the hook's pod.
struct KubernetesAPI: Sendable {
    private static let timeout = TimeAmount.seconds(10)
    private static let responseBytesMax = 16 << 20

    private let origin: String
    private let namespace: String
    private let token: String
    private let client: HTTPClient
    private let loop: any EventLoop

    /// - Parameter account: the directory with the files `token` and `ca.crt`.
    init(namespace: String, account: String, loop: any EventLoop) throws {
        let variables = ProcessEnvironment.variables
        guard let host = variables["KUBERNETES_SERVICE_HOST"],
            let port = variables["KUBERNETES_SERVICE_PORT"]
        else { throw Objection(.final, "this command must run in a Kubernetes pod") }
        origin = "https://\(host.contains(":") ? "[\(host)]" : host):\(port)"
        token = String(decoding: try PosixFileSystem().readToEnd("\(account)/token"), as: UTF8.self)
        var options = TLSOptions()
        options.trustedCAFile = "\(account)/ca.crt"
        options.dials = true
        client = HTTPClient(loops: loop, tls: try TLSContext(options))
        self.namespace = namespace
        self.loop = loop
    }

    /// Reads the StatefulSets, pods, volume claims and restore jobs of a Helm release, and returns
    /// them together with `target`, the StatefulSet that Helm is about to apply.
    func change(to target: MemberSet, release: String) async throws(Objection) -> ReleaseChange {
        let members = "app.kubernetes.io/instance=\(release),statefulset.kubernetes.io/pod-name"
        var change = ReleaseChange(target: target)
        change.sets = try await list("apis/apps/v1", "statefulsets")
            .filter { MemberSet.release(of: $0) == release }.map(MemberSet.init)
            .filter { !target.isSibling(of: $0) }
        change.pods = try await list("api/v1", "pods?labelSelector=\(members)").compactMap(Pod.init)
            // In a parent chart, pods with another owner may belong to another cluster of the
            // release.
            .filter { target.subchart == nil || $0.owner == target.name }
        for pod in (0..<max(change.size, target.size)).map(target.pod) {
            if let claim = try await send("api/v1", "persistentvolumeclaims/data-\(pod)") {
                change.claims.append(Claim(claim))
            }
            let job = try await send("apis/batch/v1", "jobs/\(pod)-restore")
            if job?["status"]?["succeeded"]?.unsigned ?? 0 > 0 { change.restored.insert(pod) }
        }
        return change
    }

    /// Creates a TLS secret whose self-signed certificate is also its `ca.crt`. Does nothing if the
    /// secret exists.
    ///
    /// The secret has no labels, because Argo CD would otherwise delete it as a leftover of the
    /// release.
    func createSecret(_ name: String, with pair: SelfSignedCertificate) async throws(Objection) {
        let certificate = JSONValue.quoted(pair.certificate)
        let key = JSONValue.quoted(pair.key)
        _ = try await send(
            "api/v1", "secrets", method: "POST",
            body: """
                {"metadata": {"name": \(JSONValue.quoted(name))}, "type": "kubernetes.io/tls",
                 "stringData": {"tls.crt": \(certificate), "tls.key": \(key),
                                "ca.crt": \(certificate)}}
                """)
    }

    /// Returns the content of the secret with the generated password; `nil` if it does not exist.
    func password(in name: String) async throws(Objection) -> RootPassword? {
        try await send("api/v1", "secrets/\(name)").map {
            $0["data"]?[RootPassword.key]?.text?.isEmpty == false ? .generated : .empty
        }
    }

    /// Creates or replaces the secret with the generated password. Like the secret with the
    /// certificate, it has no labels.
    func store(_ password: RootPassword, in name: String, replacing: Bool) async throws(Objection) {
        let stored = try await send(
            "api/v1", replacing ? "secrets/\(name)" : "secrets", method: replacing ? "PUT" : "POST",
            body: """
                {"metadata": {"name": \(JSONValue.quoted(name))},
                 "stringData": {"\(RootPassword.key)": "\(password.makeText())"}}
                """)
        if stored == nil { throw Objection(.temporary, "the secret \(name) has just changed") }
    }

    func deletePod(_ name: String) async throws(Objection) {
        _ = try await send("api/v1", "pods/\(name)", method: "DELETE")
    }

    private func list(_ group: String, _ query: String) async throws(Objection) -> [JSONValue] {
        guard let items = try await send(group, query)?["items"]?.elements else {
            throw Objection(.temporary, "the API server did not return a list for \(query)")
        }
        return items
    }

    /// Sends one request, and returns the JSON of the response. Returns `nil` if the object does
    /// not exist or, for a POST, if it exists already.
    private func send(
        _ group: String, _ resource: String, method: String = "GET", body: String = ""
    )
        async throws(Objection)
        -> JSONValue?
    {
        let request = HTTPClientRequest(
            method: method, origin: origin,
            target: "/\(group)/namespaces/\(namespace)/\(resource)",
            headers: ["Authorization": "Bearer \(token)", "Content-Type": "application/json"],
            body: ByteBuffer(string: body))
        let (status, content): (Int, JSONValue)
        do {
            let response = try await client.execute(
                request, on: loop, timeout: Self.timeout, maximumBody: Self.responseBytesMax
            ).get()
            status = Int(response.status)
            content = try JSONValue.parse(Bytes(Array(response.body.readableBytesView)))
        } catch {
            throw Objection(
                .temporary, "the request to the API server at \(origin) failed: \(error)")
        }
        if (200..<300).contains(status) { return content }
        if status == (method == "POST" ? 409 : 404) { return nil }
        throw Objection(
            .temporary, "the API server responds: \(content["message"]?.text ?? "\(status)")")
    }
}

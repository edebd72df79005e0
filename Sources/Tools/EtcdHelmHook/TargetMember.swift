//  Checks the settings of the new pods, and uses them to connect to the running members.

import CommandLineParser
import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdNet
import EtcdProto
import EtcdTLS
import NIOCore
import RuntimeCore
import RuntimePosix

/// A stand-in for a member with the settings that Helm is about to apply. It can use their
/// certificates and password, because the hook's pod mounts the same secrets at the same paths, if
/// they exist.
struct TargetMember: Sendable {
    private static let timeout = TimeAmount.seconds(10)
    /// Where the chart mounts secrets.
    private static let secrets = ["auth", "client", "peer"].map { "/etc/etcd-swift/\($0)/" }
    private static let passwordFile = "/etc/etcd-swift/auth/password"

    let target: MemberSet
    let loop: any EventLoop

    private var variables: [String: String] { target.template.variables }

    /// The wildcard DNS name that matches the peer URLs of all pods, for use in a certificate.
    var peerHostPattern: String {
        let url = try? ConfigURL(
            target.template.value("ETCD_INITIAL_ADVERTISE_PEER_URLS", in: "pod"))
        return "*" + (url?.host.dropFirst("pod".count) ?? "")
    }

    /// The names of the environment variables that point to a missing file in one of the chart's
    /// secrets.
    var missingFiles: [String] {
        variables.filter { _, path in
            Self.secrets.contains(where: path.hasPrefix)
                && (try? PosixFileSystem().info(path)) == nil
        }.keys.sorted()
    }

    /// Throws if a member would reject the new settings at startup. Checks nothing if a setting
    /// comes from a configuration file or from `valueFrom`, because the hook cannot read those.
    func checkSettings() throws(Objection) {
        let unknown = target.template.indirectVariables.subtracting([
            "ETCD_NAME", "ETCD_INITIAL_CLUSTER",
        ])
        let isComplete = unknown.allSatisfy { name in
            !name.hasPrefix("ETCD_") && !variables.values.contains { $0.contains("$(\(name))") }
        }
        guard isComplete, variables["ETCD_CONFIG_FILE"] == nil else { return }
        let members = (0..<target.size).map(target.pod).map {
            "\($0)=\(target.template.value("ETCD_INITIAL_ADVERTISE_PEER_URLS", in: $0))"
        }
        var environment = [
            "ETCD_NAME": target.pod(0), "ETCD_INITIAL_CLUSTER": members.joined(separator: ","),
        ]
        for name in variables.keys {
            environment[name] = target.template.value(name, in: target.pod(0))
        }
        var host = ConfigHost()
        host.mayHaveData = true
        let outcome = ConfigLoader.load(
            arguments: [], environment: environment, readFile: { _ in [] }, host: host, for: .check)
        if case .report(let text, let exitCode) = outcome, exitCode != 0 {
            throw Objection(.final, "the members would not start; \(text)")
        }
    }

    /// Throws unless the running member in `pod` and a member with the new settings accept each
    /// other's peer certificates.
    func checkPeer(_ pod: String) async throws(Objection) {
        var options = TLSOptions()
        options.clientCertificateFile = variables["ETCD_PEER_CERT_FILE", default: ""]
        options.clientKeyFile = variables["ETCD_PEER_KEY_FILE", default: ""]
        options.trustedCAFile = variables["ETCD_PEER_TRUSTED_CA_FILE", default: ""]
        options.dials = true
        let url = target.template.value("ETCD_INITIAL_ADVERTISE_PEER_URLS", in: pod)
        do {
            let client = HTTPClient(loops: loop, tls: try TLSContext(options))
            defer { client.shutdown() }
            _ = try await client.execute(
                HTTPClientRequest(origin: url, target: "/version"), on: loop, timeout: Self.timeout,
                maximumBody: 1 << 16
            ).get()
        } catch {
            throw Objection(
                .final,
                "a pod with the new peer certificate could not work with \(pod): \(error). "
                    + "First put both CAs into ca.crt of the old and the new secret")
        }
    }

    /// Throws if the running member in the pod with this number needs another password than the
    /// new settings have. Other failures prove nothing, because the change may also replace the TLS
    /// settings, or its secret may not exist yet.
    func checkPassword(on number: Int) async throws(Objection) {
        guard !target.template.indirectVariables.contains("ETCD_JOIN_USER") else { return }
        do {
            _ = try await send(AuthUserListRequest(), to: target.pod(number))
        } catch {
            guard let reason = (error as? GRPCStatus)?.message,
                reason.contains("authentication failed") || reason.contains("user name is empty")
            else { return }
            throw Objection(
                .final,
                "the cluster has authentication, and the new values lack its password, so no "
                    + "member could join: \(reason). Keep the previous auth values; see "
                    + "kubernetes.md#change-the-password")
        }
    }

    /// Sends a request to the member in the pod with this number, in order to remove members.
    func call<Request: ClientRequest>(_ request: Request, on number: Int) async throws(Objection)
        -> Request.Response
    {
        let pod = target.pod(number)
        do {
            return try await send(request, to: pod)
        } catch {
            let reason = (error as? GRPCStatus)?.message ?? "\(error)"
            throw Objection(
                .temporary,
                "cannot remove members through \(pod): \(reason). Check that the cluster "
                    + "has a quorum, and that this upgrade does not also change auth or tls")
        }
    }

    /// Sends a request with the credentials that members use to join, if there are any.
    private func send<Request: ClientRequest>(_ request: Request, to pod: String) async throws
        -> Request.Response
    {
        var settings = ClientSettings(endpoints: [
            target.template.value("ETCD_ADVERTISE_CLIENT_URLS", in: pod)
        ])
        settings.tls.trustedCAFile = variables["ETCDCTL_CACERT", default: ""]
        settings.tls.clientCertificateFile = variables["ETCDCTL_CERT", default: ""]
        settings.tls.clientKeyFile = variables["ETCDCTL_KEY", default: ""]
        if let (name, file) = joinUser {
            do {
                let password = try PasswordText.read(file: try PosixFileSystem().readToEnd(file))
                settings.user = ClientSettings.User(name: name, password: password)
            } catch {
                throw ValueError("cannot use the password in \(file): \(error)")
            }
        }
        let client = try Client(settings, loop: loop)
        defer { client.close() }
        try await client.logIn(until: .now() + Self.timeout)
        return try await client.call(request, timeout: Self.timeout)
    }

    /// The user with which members join, and the file with its password. For a generated password,
    /// a pod sets these variables only when it starts.
    private var joinUser: (name: String, file: String)? {
        if let name = variables["ETCD_JOIN_USER"], let file = variables["ETCD_JOIN_PASSWORD_FILE"] {
            return (name, file)
        }
        let generated = try? PosixFileSystem().readToEnd(Self.passwordFile)
        return generated?.isEmpty == false ? ("root", Self.passwordFile) : nil
    }
}

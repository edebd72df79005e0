//  The connection settings of etcdctl for the v2 API, from flags and variables.

import CommandLineParser
import EtcdClient
import EtcdDiscovery
import EtcdNet
import EtcdTLS
import EtcdToolSupport
import RuntimePosix

struct V2Settings {
    private let invocation: ToolInvocation
    /// All variables of this process.
    let environment: [String: String]

    init(_ invocation: ToolInvocation) {
        self.invocation = invocation
        environment = ProcessEnvironment.variables
    }

    /// The value of the flag or else of its variable, such as `ETCDCTL_CA_FILE`.
    private func text(_ flag: String) -> String {
        let given = invocation.text(flag)
        return given.isEmpty ? environment[ClientFlags.variable(flag)] ?? "" : given
    }

    private func variable(ofV3 flag: String) -> String {
        environment[ClientFlags.variable(flag)] ?? ""
    }

    /// Whether the identity comes from the variables of the v3 commands, as in a team's file.
    private var usesV3Identity: Bool {
        text("cert-file").isEmpty && text("key-file").isEmpty && !variable(ofV3: "cert").isEmpty
    }

    var tls: TLSOptions {
        var options = TLSOptions()
        options.dials = true
        options.trustedCAFile = text("ca-file").isEmpty ? variable(ofV3: "cacert") : text("ca-file")
        options.clientCertificateFile = usesV3Identity ? variable(ofV3: "cert") : text("cert-file")
        options.clientKeyFile = usesV3Identity ? variable(ofV3: "key") : text("key-file")
        if !acceptsInsecureRecords { options.dialledServerName = text("discovery-srv") }
        return options
    }

    private var acceptsInsecureRecords: Bool {
        invocation.isOn("insecure-discovery")
            || environment["ETCDCTL_INSECURE_DISCOVERY"]?.isEmpty == false
    }

    /// Returns the credentials, or `nil` without a user. May prompt for a password.
    func user() throws(V2CommandError) -> ClientSettings.User? {
        do throws(ToolError) {
            guard usesV3Identity, text("username").isEmpty else {
                return try ClientFlags.user(text("username"))
            }
            return try ClientFlags.user(
                variable(ofV3: "user"), password: variable(ofV3: "password"))
        } catch {
            throw .plain(error.message)
        }
    }

    /// Returns the URLs of the endpoints in random order, which spreads the load.
    func endpoints() async throws(V2CommandError) -> [String] {
        let found = try await discovered()
        let given = ["endpoints", "endpoint", "peers"].lazy.map(text).first { !$0.isEmpty }
        let list = given ?? "http://127.0.0.1:2379,http://127.0.0.1:4001"
        let all = found.isEmpty ? list.split(separator: ",").map { String($0) } : found
        return all.map { $0.contains("://") ? $0 : "http://\($0)" }.shuffled()
    }

    private func discovered() async throws(V2CommandError) -> [String] {
        let domain = text("discovery-srv")
        if domain.isEmpty { return [] }
        let name = environment["ETCDCTL_DISCOVERY_SRV_NAME"] ?? ""
        let found: [String]
        do throws(ToolError) {
            found = try await ClientRecords.endpoints(domain: domain, name: name)
        } catch {
            throw .plain(error.message)
        }
        return acceptsInsecureRecords ? found : ClientRecords.secure(found)
    }
}

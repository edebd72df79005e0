//  The options of `etcd-swift healthcheck`. It also accepts the settings of a member.

import CommandLineParser
import EtcdConfig

/// The members to check, and how to connect to them.
struct HealthcheckQuery: Sendable, Hashable {
    private static let skipFlag = "insecure-skip-tls-verify"

    /// Origins such as `http://127.0.0.1:2379`.
    var endpoints: [String] = []
    /// Whether to check only the member itself, without a read that needs a quorum.
    var isSerializable = false
    var timeoutMilliseconds: UInt64 = 5000
    /// The path of the CAs that verify the members; empty for those of the system.
    var authoritiesFile = ""
    var trustsAnyServer = false
    /// Names for which the member's certificate may be valid instead of the endpoint's host.
    var otherServerNames: [String] = []
    /// The client certificates to try, in this order: the given one, or else those of the member.
    var certificates: [Certificate] = []
    /// A client URL of the local member, whose local socket may be asked if the member accepts none
    /// of its own certificates; `nil` if an endpoint or a certificate was given.
    var localURL: ConfigURL?
    /// The data directory of the local member, whose owner may serve that socket.
    var dataDirectory = ""
    /// The TLS flags that were given, although no endpoint uses TLS.
    var unusedFlags: [String] = []
    /// The values of the given TLS flags by their names.
    private var tlsFlags: [String: String] = [:]

    /// The paths of a certificate and of its private key.
    struct Certificate: Sendable, Hashable {
        let file: String
        let keyFile: String
    }

    enum Outcome: Sendable {
        case query(HealthcheckQuery)
        /// Print to standard output, exit 0.
        case help(String)
        /// Print to standard error, exit with the code.
        case failure(message: String, exitCode: Int32)
    }

    /// Parses the command line. Without `--endpoints`, it loads the member's configuration to find
    /// its address.
    ///
    /// - Parameters:
    ///   - arguments: the arguments after `healthcheck`.
    ///   - readFile: returns the content of the configuration file.
    ///   - installed: returns the settings of this machine's service.
    static func read(
        arguments: [String], environment: [String: String],
        readFile: (String) throws -> [UInt8], installed: () -> ServerConfig? = { nil }
    ) -> Outcome {
        var query = HealthcheckQuery()
        var rest: [String] = []
        do {
            rest = try query.takeOptions(arguments)
        } catch {
            return .failure(message: "healthcheck: \(error)\n", exitCode: 2)
        }
        if let stray = rest.first, !stray.hasPrefix("-") {
            return .failure(
                message: "healthcheck: \"\(stray)\" is not a valid flag\n", exitCode: 2)
        }
        if !query.endpoints.isEmpty {
            if let stray = rest.first, !isHelp(stray) {
                return .failure(
                    message: "healthcheck: \(stray) cannot be combined with --endpoints\n",
                    exitCode: 2)
            }
            if rest.isEmpty { return query.completed(environment, member: nil) }
        }
        if rest.contains(where: isHelp) { return .help(HelpText.of(HealthcheckCommand.entry)) }
        if rest.isEmpty, let config = installed() {
            query.useListener(of: config)
            return query.completed(environment, member: config)
        }
        let outcome = ConfigLoader.load(
            arguments: rest, environment: environment, readFile: readFile,
            host: ConfigHost().forTool)
        switch outcome {
        case .run(let config, _):
            query.useListener(of: config)
            return query.completed(environment, member: config)
        case .failure(let message, let exitCode):
            return .failure(message: message, exitCode: exitCode)
        case .version: return .help(ProgramVersion.text)
        case .help, .report: return .help(HelpText.of(HealthcheckCommand.entry))
        }
    }

    private static func isHelp(_ word: String) -> Bool {
        ["-h", "--help", "-help"].contains(word)
    }

    /// The path and the query of the request.
    var target: String { isSerializable ? "/health?serializable=true" : "/health" }

    /// The check that fails at a learner, which passes `/health`, but rejects reads and writes.
    var learnerTarget: String? { isSerializable ? nil : "/readyz/non_learner" }

    /// Reads the options of this command and returns the others, which are settings of a member.
    private mutating func takeOptions(_ arguments: [String]) throws(ValueError) -> [String] {
        let rest = try HealthcheckCommand.entry.takeFlags(from: arguments) {
            (name, value) throws(ValueError) in try set(name, value)
        }
        for place in endpoints.indices where !endpoints[place].contains("://") {
            endpoints[place] = (asksForTLS ? "https://" : "http://") + endpoints[place]
        }
        return rest
    }

    private mutating func set(_ name: String, _ value: String) throws(ValueError) {
        switch name {
        case "endpoints":
            endpoints = value.split(separator: ",").map(\.trimmingBlanks).filter { !$0.isEmpty }
            if endpoints.isEmpty { throw ValueError("--endpoints contains no URL") }
        case "timeout":
            let nanoseconds: Int64
            do throws(ValueError) {
                nanoseconds = try GoSyntax.duration(value)
            } catch {
                throw ValueError("--timeout must be a duration such as 5s, not: \"\(value)\"")
            }
            guard nanoseconds >= 1_000_000 else {
                throw ValueError("--timeout must be at least 1ms, not \(value)")
            }
            timeoutMilliseconds = UInt64(nanoseconds) / 1_000_000
        case "cacert", "cert", "key": tlsFlags[name] = value.isEmpty ? nil : value
        case "serializable": isSerializable = try GoSyntax.bool(value)
        case Self.skipFlag: tlsFlags[name] = String(try GoSyntax.bool(value))
        default: preconditionFailure("no option --\(name)")
        }
    }

    private var asksForTLS: Bool { tlsFlags.contains { $0 != (Self.skipFlag, "false") } }

    /// Sets the endpoint to a listen URL of the local member. Prefers URLs without TLS unless a TLS
    /// flag is given, and then the URLs that serve only metrics and health.
    private mutating func useListener(of config: ServerConfig) {
        let all =
            config.listenMetricsURLs + config.listenClientHTTPURLs + config.listenClientURLs
        if let chosen = all.first(where: { $0.scheme.isSecure == asksForTLS }) ?? all.first {
            endpoints = [chosen.local]
        }
    }

    /// Returns the query with its TLS options. Each comes from its flag, or else from the variable
    /// of etcdctl, or else from the settings of the local member.
    private func completed(_ environment: [String: String], member: ServerConfig?) -> Outcome {
        func value(_ flag: String) -> String {
            let variable = "ETCDCTL_" + String(flag.uppercased().map { $0 == "-" ? "_" : $0 })
            return tlsFlags[flag] ?? environment[variable] ?? ""
        }
        var query = self
        guard endpoints.contains(where: { $0.lowercased().contains("s://") }) else {
            query.unusedFlags = tlsFlags.keys.sorted().map { "--\($0)" }
            return .query(query)
        }
        let given = Certificate(file: value("cert"), keyFile: value("key"))
        guard given.file.isEmpty == given.keyFile.isEmpty else {
            return .failure(
                message: "healthcheck: a client certificate needs both --cert and --key, or "
                    + "ETCDCTL_CERT and ETCDCTL_KEY\n", exitCode: 2)
        }
        query.authoritiesFile = value("cacert")
        // The member's settings do not name the CA of its own certificate.
        query.trustsAnyServer =
            (try? GoSyntax.bool(value(Self.skipFlag)))
            ?? (member != nil && query.authoritiesFile.isEmpty)
        // The member's certificate need not contain the local address.
        query.otherServerNames = member?.advertiseClientURLs.map(\.host) ?? []
        query.certificates = given.file.isEmpty ? member.map(Self.certificates) ?? [] : [given]
        query.localURL = member?.listenClientURLs.first { given.file.isEmpty && !$0.scheme.isUnix }
        query.dataDirectory = member?.dataDirectory ?? ""
        return .query(query)
    }

    /// Returns the certificates that a member presents to client URLs and to its peers. The client
    /// port accepts the second one, too, if both ports trust the same CA.
    private static func certificates(of config: ServerConfig) -> [Certificate] {
        [config.clientTLS, config.peerTLS].reduce(into: []) { found, tls in
            let own =
                tls.clientCertFile.isEmpty
                ? Certificate(file: tls.certFile, keyFile: tls.keyFile)
                : Certificate(file: tls.clientCertFile, keyFile: tls.clientKeyFile)
            if !own.file.isEmpty, !found.contains(own) { found.append(own) }
        }
    }
}

//  The options of `etcd-swift healthcheck`. It also accepts the settings of a member.

/// The members to check, and how to connect to them.
package struct HealthcheckQuery: Sendable, Hashable {
    /// Origins such as `http://127.0.0.1:2379`.
    package var endpoints: [String] = []
    /// Whether to check only the member itself, without a read that needs a quorum.
    package var isSerializable = false
    package var timeoutMilliseconds: UInt64 = 5000
    // File paths; empty if not set.
    package var authoritiesFile = ""
    package var certificateFile = ""
    package var keyFile = ""
    package var trustsAnyServer = false

    package enum Outcome: Sendable {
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
    package static func read(
        arguments: [String], environment: [String: String],
        readFile: (String) throws -> [UInt8]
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
            if rest.isEmpty { return .query(query) }
        }
        if rest.contains(where: isHelp) {
            return .help(HelpText.of(command: "healthcheck"))
        }
        let outcome = ConfigLoader.load(
            arguments: rest, environment: environment, readFile: readFile,
            // Skips the checks of cluster settings, which apply only to a new member.
            host: ConfigHost(isInitialized: { _, _ in true }))
        switch outcome {
        case .run(let config, _):
            query.useListener(of: config)
            return .query(query)
        case .failure(let message, let exitCode):
            return .failure(message: message, exitCode: exitCode)
        case .help(let text), .version(let text), .print(let text), .check(let text, _):
            return .help(text)
        }
    }

    private static func isHelp(_ word: String) -> Bool {
        ["-h", "--help", "-help"].contains(word)
    }

    /// Reads the options of this command and returns the others, which are settings of a member.
    private mutating func takeOptions(_ arguments: [String]) throws(ValueError) -> [String] {
        let rest = try ProgramCommand.takeFlags(of: "healthcheck", from: arguments) {
            (name, value) throws(ValueError) in try set(name, value)
        }
        for place in endpoints.indices where !endpoints[place].contains("://") {
            let isSecure = !authoritiesFile.isEmpty || !certificateFile.isEmpty || trustsAnyServer
            endpoints[place] = (isSecure ? "https://" : "http://") + endpoints[place]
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
        case "cacert": authoritiesFile = value
        case "cert": certificateFile = value
        case "key": keyFile = value
        case "serializable": isSerializable = try GoSyntax.bool(value)
        case "insecure-skip-tls-verify": trustsAnyServer = try GoSyntax.bool(value)
        default: preconditionFailure("no option --\(name)")
        }
    }

    /// Sets the endpoint to a listen URL of the local member. Prefers URLs without TLS, and among
    /// those the URLs that serve only metrics and health.
    private mutating func useListener(of config: ServerConfig) {
        let all =
            config.listenMetricsURLs + config.listenClientHTTPURLs + config.listenClientURLs
        guard let chosen = all.first(where: { !$0.scheme.isSecure }) ?? all.first else { return }
        endpoints = [HealthcheckQuery.local(chosen)]
        guard chosen.scheme.isSecure else { return }
        let tls = config.clientTLS
        // The server is not verified, because its certificate need not contain the local address.
        trustsAnyServer = true
        if certificateFile.isEmpty {
            certificateFile = tls.clientCertFile.isEmpty ? tls.certFile : tls.clientCertFile
            keyFile = tls.clientKeyFile.isEmpty ? tls.keyFile : tls.clientKeyFile
        }
    }

    private static func local(_ url: ConfigURL) -> String {
        switch url.host {
        case "0.0.0.0" where !url.scheme.isUnix: url.replacing(host: "127.0.0.1")
        case "::" where !url.scheme.isUnix: url.replacing(host: "::1")
        default: url.text
        }
    }
}

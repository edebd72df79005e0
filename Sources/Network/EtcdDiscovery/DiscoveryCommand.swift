//  `discovery new`: creates a discovery token on an existing cluster, as an alternative to a public
//  discovery service.

package import CommandLineParser
import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdTLS
import Glibc
import NIOCore
import NIOPosix
import RuntimeCore

package enum DiscoveryCommand {
    package static let entry = ToolCommand(
        use: "discovery", short: "Prepare the discovery of a new cluster.", subcommands: [new])

    private static let new = ToolCommand(
        use: "new --size N [options]",
        short:
            "Create a discovery token on a running cluster, for the bootstrap of a new "
            + "cluster with N members.",
        example: """
              # Create a token for three members, and print the settings to start them with
              etcd-swift discovery new --size 3 --endpoints http://10.0.1.1:2379
            """,
        flags: [
            .text("size", "Number of members of the new cluster.", placeholder: "N"),
            .text(
                "endpoints",
                "Client URLs of the running cluster; http://127.0.0.1:2379 by default.",
                placeholder: "LIST"),
            .text(
                "protocol",
                "Discovery protocol. v3, the default, creates a token for --discovery-token "
                    + "(etcd 3.6 and later). v2 creates a URL for --discovery (etcd 2.0 to 3.6).",
                placeholder: "v2|v3"
            ),
            .text("token", "Token to use instead of a random one."),
            .text(
                "user", "User for authentication with the running cluster.",
                placeholder: "NAME[:PASSWORD]"),
            .text("password", "Password of --user."),
            .text(
                "cacert", "CA certificates that verify the running cluster.",
                placeholder: "FILE"),
            .text(
                "cert", "Client certificate to present to the running cluster.", placeholder: "FILE"
            ),
            .text("key", "Private key for --cert.", placeholder: "FILE"),
            .boolean("insecure-skip-tls-verify", "Do not verify the cluster's certificate."),
        ])

    static let help = HelpText.of(new, below: "etcd-swift discovery")

    /// The parsed command line.
    struct Options: Sendable, Hashable {
        enum Version: String, Sendable { case v2, v3 }

        var size = 0
        var endpoints = ["http://127.0.0.1:2379"]
        var version = Version.v3
        var token = ""
        var user = ""
        var password = ""
        var trustedCAFile = ""
        var certFile = ""
        var keyFile = ""
        var skipsVerification = false
    }

    /// - Parameter arguments: the arguments after `discovery`.
    /// - Returns: the exit code: 0, 1 for a failure, 2 for an invalid command line.
    package static func run(arguments: [String]) async -> Int32 {
        signal(SIGPIPE, SIG_IGN)
        if arguments.contains(where: { ["-h", "--help", "help"].contains($0) }) {
            write(help, to: STDOUT_FILENO)
            return 0
        }
        let options: Options
        do throws(ValueError) {
            options = try parse(arguments)
        } catch {
            write(
                "etcd-swift discovery: \(error)\nRun 'etcd-swift discovery --help' for usage.\n",
                to: STDERR_FILENO)
            return 2
        }
        do throws(DiscoveryError) {
            write(try await make(options), to: STDOUT_FILENO)
            return 0
        } catch {
            write(Secrets.hidden(in: "etcd-swift discovery new: \(error)\n"), to: STDERR_FILENO)
            return 1
        }
    }

    // MARK: The command line

    static func parse(_ arguments: [String]) throws(ValueError) -> Options {
        guard arguments.first == "new" else {
            let given = arguments.first.map { "unknown command \"\($0)\"" } ?? "no command"
            throw ValueError("\(given); the only command is new")
        }
        var options = Options()
        let words = Array(arguments.dropFirst())
        let others = try new.takeFlags(from: words) {
            (name, value) throws(ValueError) in try set(name, value, in: &options)
        }
        if let other = others.first {
            throw ValueError(
                other.hasPrefix("-")
                    ? "unknown option \(other.prefix { $0 != "=" })"
                    : "unexpected argument \"\(other)\"")
        }
        if options.size == 0 { throw ValueError("--size is required") }
        return options
    }

    private static func set(_ name: String, _ value: String, in options: inout Options)
        throws(ValueError)
    {
        switch name {
        case "size":
            guard let size = Int(value), size > 0 else {
                throw ValueError("--size \"\(value)\": it must be a number above 0")
            }
            options.size = size
        case "endpoints":
            options.endpoints = value.split(separator: ",").map { String($0) }
            if options.endpoints.isEmpty {
                throw ValueError("--endpoints must not be empty")
            }
        case "protocol":
            guard let version = Options.Version(rawValue: value) else {
                throw ValueError("--protocol \"\(value)\": it must be v2 or v3")
            }
            options.version = version
        case "token":
            let isPlain = value.utf8.allSatisfy {
                ($0 >= 0x30 && $0 <= 0x39) || ($0 | 0x20 >= 0x61 && $0 | 0x20 <= 0x7A) || $0 == 0x2D
                    || $0 == 0x5F
            }
            guard isPlain, !value.isEmpty, !value.hasPrefix("_") else {
                throw ValueError(
                    "--token \"\(value)\": it must consist of letters, digits, - and _, "
                        + "and not begin with _")
            }
            options.token = value
        case "user":
            let (name, password) = PasswordText.split(value)
            options.user = name
            if let password { try set("password", password, in: &options) }
        case "password":
            do {
                options.password = try PasswordText.read(value: value)
            } catch {
                throw ValueError("cannot use the password: \(error)")
            }
        case "cacert": options.trustedCAFile = value
        case "cert": options.certFile = value
        case "key": options.keyFile = value
        case "insecure-skip-tls-verify": options.skipsVerification = try GoSyntax.bool(value)
        default: preconditionFailure("no option --\(name)")
        }
    }

    // MARK: The token

    /// Creates the token. Returns instructions for its use.
    static func make(_ given: Options) async throws(DiscoveryError) -> String {
        var options = given
        if options.token.isEmpty { options.token = randomToken() }
        do throws(RegistryFailure) {
            return options.version == .v2
                ? try await makeV2(options) : try await makeV3(options)
        } catch {
            switch error {
            case .transient(let reason): throw DiscoveryError(reason)
            case .permanent(let error): throw error
            }
        }
    }

    private static func randomToken() -> String {
        var source = SystemRandomNumberGenerator()
        return (0..<2).map { _ in String(source.next(), radix: 16, width: 16) }.joined()
    }

    private static func tls(_ options: Options) -> TLSOptions {
        var tls = TLSOptions()
        tls.trustedCAFile = options.trustedCAFile
        tls.clientCertificateFile = options.certFile
        tls.clientKeyFile = options.keyFile
        tls.trustsAnyServer = options.skipsVerification
        tls.dials = true
        return tls
    }

    private static func usesTLS(_ options: Options) -> Bool {
        !(options.trustedCAFile + options.certFile + options.keyFile).isEmpty
    }

    private static func makeV2(_ options: Options) async throws(RegistryFailure) -> String {
        let group = MultiThreadedEventLoopGroup.singleton
        let client: HTTPClient
        do throws(TLSError) {
            client = HTTPClient(loops: group, tls: try TLSContext(tls(options)))
        } catch {
            throw .permanent(DiscoveryError(error.description))
        }
        defer { client.shutdown() }
        var failures: [String] = []
        for endpoint in options.endpoints {
            var origin = endpoint.contains("://") ? endpoint : "http://" + endpoint
            if !endpoint.contains("://"), usesTLS(options) { origin = "https://" + endpoint }
            while origin.hasSuffix("/") { origin.removeLast() }
            let text = "\(origin)/v2/keys/_etcd/registry/\(options.token)"
            let url: DiscoveryURL
            do throws(DiscoveryError) {
                url = try DiscoveryURL(
                    text, user: options.user.isEmpty ? nil : "\(options.user):\(options.password)")
            } catch {
                throw .permanent(error)
            }
            do throws(RegistryFailure) {
                try await V2Registry(url, proxy: nil, client: client, loop: group.next())
                    .create(size: options.size)
            } catch {
                guard case .transient(let reason) = error else { throw error }
                failures.append("\(endpoint): \(reason)")
                continue
            }
            return """
                Created a discovery token for \(options.size) members. Start each member with
                  --discovery \(text)
                and without --initial-cluster.

                """
        }
        throw .transient(failures.joined(separator: "; "))
    }

    private static func makeV3(_ options: Options) async throws(RegistryFailure) -> String {
        var settings = ClientSettings(endpoints: options.endpoints)
        settings.tls = tls(options)
        settings.prefersTLS = usesTLS(options)
        if !options.user.isEmpty {
            settings.user = ClientSettings.User(name: options.user, password: options.password)
        }
        let client: Client
        do throws(TLSError) {
            client = try Client(settings, loop: MultiThreadedEventLoopGroup.singleton.next())
        } catch {
            throw .permanent(DiscoveryError(error.description))
        }
        do throws(RegistryFailure) {
            try await V3Registry(client, token: options.token, requestTimeout: .seconds(5))
                .create(size: options.size)
        } catch {
            client.close()
            throw error
        }
        client.close()
        var lines = """
            Created a discovery token for \(options.size) members. Start each member with
              --discovery-token \(options.token) \
            --discovery-endpoints \(options.endpoints.joined(separator: ","))
            and without --initial-cluster.

            """
        if usesTLS(options) || options.endpoints.contains(where: { $0.hasPrefix("https://") }) {
            lines +=
                "The members also need the TLS files of this command, as --discovery-cacert, "
                + "--discovery-cert and --discovery-key.\n"
        }
        if !options.user.isEmpty {
            lines += "The members also need --discovery-user and --discovery-password.\n"
        }
        return lines
    }

    private static func write(_ text: String, to descriptor: Int32) {
        var bytes = Array(text.utf8)[...]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count <= 0 { return }
            bytes = bytes.dropFirst(count)
        }
    }
}

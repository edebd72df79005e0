//  The connection settings of a tool: the flags and variables of etcdctl.

package import CommandLineParser
package import EtcdClient
import EtcdConfig
import EtcdHTTPClient
import EtcdTLS
import Glibc
import NIOCore

package enum ClientFlags {
    private static let variablePrefix = "ETCDCTL_"
    /// The shortest interval between pings. gRPC's Go library, which etcdctl uses, has the same
    /// minimum.
    private static let shortestKeepAlive = TimeAmount.seconds(10)
    /// The timeout for `--dial-timeout=0`. gRPC's Go library limits one connection attempt to this
    /// time.
    private static let unlimitedDialTimeout = TimeAmount.seconds(20)

    /// The most important of `all`, as the manual page describes them.
    package static let ofEntries: [ToolFlag] = [
        .text(
            "endpoints", "Client URL of the member; 127.0.0.1:2379 by default.", placeholder: "LIST"
        ),
        .text("cacert", "CA certificates that verify the member.", placeholder: "FILE"),
        .text("cert", "Client certificate to present to the member.", placeholder: "FILE"),
        .text("key", "Private key for --cert.", placeholder: "FILE"),
        .boolean("insecure-skip-tls-verify", "Do not verify the member's certificate."),
        .text("user", "User for authentication.", placeholder: "NAME[:PASSWORD]"),
        .text("password", "Password of --user."),
    ]

    package static let all: [ToolFlag] = [
        .list("endpoints", "gRPC endpoints", initial: "127.0.0.1:2379"),
        .duration("dial-timeout", "dial timeout for client connections", initial: "2s"),
        .duration(
            "command-timeout", "timeout for short running command (excluding dial timeout)",
            initial: "5s"),
        .duration("keepalive-time", "keepalive time for client connections", initial: "2s"),
        .duration("keepalive-timeout", "keepalive timeout for client connections", initial: "6s"),
        .signed(
            "max-request-bytes",
            "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB "
                + "(2 * 1024 * 1024).)"),
        .signed(
            "max-recv-bytes",
            "client-side response receive limit in bytes (if 0, it defaults to "
                + "\"math.MaxInt32\")"),
        .boolean(
            "insecure-transport", "disable transport security for client connections",
            initial: true),
        .boolean(
            "insecure-skip-tls-verify",
            "skip server certificate verification (CAUTION: this option should be enabled only "
                + "for testing purposes)"),
        .text("cert", "identify secure client using this TLS certificate file"),
        .text("key", "identify secure client using this TLS key file"),
        .text("cacert", "verify certificates of TLS-enabled secure servers using this CA bundle"),
        .text(
            "auth-jwt-token",
            "JWT token used for authentication (if this option is used, --user and --password "
                + "should not be set)"),
        .text(
            "user",
            "username[:password] for authentication (prompt if password is not supplied)"),
        .text(
            "password",
            "password for authentication (if this option is used, --user option shouldn't "
                + "include password)"),
    ]

    /// Returns the variable of a flag, such as `ETCDCTL_DIAL_TIMEOUT`.
    package static func variable(_ flag: String) -> String {
        variablePrefix + flag.uppercased().map { $0 == "-" ? "_" : $0 }
    }

    /// Sets flags that are not given from their variables. Ignores invalid values, as etcdctl does.
    package static func readVariables(_ flags: [ToolFlag], into invocation: inout ToolInvocation) {
        for flag in flags where !invocation.isGiven(flag.name) {
            guard let value = getenv(variable(flag.name)), value.pointee != 0 else { continue }
            try? invocation.set(flag, String(cString: value))
        }
    }

    /// Returns the client settings that the flags describe. Prompts for a missing password.
    ///
    /// - Parameter endpoints: if not `nil`, used instead of `--endpoints`.
    package static func settings(
        _ invocation: ToolInvocation, endpoints: [String]? = nil
    ) throws(ToolError) -> ClientSettings {
        // Masks credentials in the URLs. They are not used, and the output shows the endpoints.
        let endpoints = (endpoints ?? invocation.list("endpoints"))
            .map { Secrets.hidden(in: $0.trimmingBlanks) }
        if endpoints.allSatisfy(\.isEmpty) {
            throw ToolError(
                "etcdclient: no available endpoints", exitCode: ToolExit.badConnection)
        }
        var settings = ClientSettings(endpoints: endpoints)
        settings.tls = try tls(invocation)
        settings.prefersTLS =
            settings.tls != TLSOptions() || !invocation.isOn("insecure-transport")
        let dialTimeout = TimeAmount.nanoseconds(invocation.nanoseconds("dial-timeout"))
        settings.connection.dialTimeout = dialTimeout > .zero ? dialTimeout : unlimitedDialTimeout
        let keepAlive = invocation.nanoseconds("keepalive-time")
        if keepAlive > 0 {
            settings.connection.keepAlive = max(shortestKeepAlive, .nanoseconds(keepAlive))
            settings.connection.keepAliveTimeout = .nanoseconds(
                invocation.nanoseconds("keepalive-timeout"))
        }
        let limit = invocation.signed("max-recv-bytes")
        if limit > 0 { settings.connection.messageBytesMax = Int(limit) }
        settings.token = invocation.text("auth-jwt-token")
        if settings.token.isEmpty {
            settings.user = try user(
                invocation.text("user"), password: invocation.text("password"))
        }
        return settings
    }

    private static func tls(_ invocation: ToolInvocation) throws(ToolError) -> TLSOptions {
        for flag in ["cert", "key", "cacert"]
        where invocation.isGiven(flag) && invocation.text(flag).isEmpty {
            throw ToolError(
                "empty string is passed to --\(flag) option", exitCode: ToolExit.badArguments)
        }
        let certificate = invocation.text("cert")
        let key = invocation.text("key")
        if certificate.isEmpty != key.isEmpty {
            throw ToolError(
                "KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]",
                exitCode: ToolExit.badArguments)
        }
        var options = TLSOptions()
        options.trustedCAFile = invocation.text("cacert")
        options.clientCertificateFile = certificate
        options.clientKeyFile = key
        options.trustsAnyServer = invocation.isOn("insecure-skip-tls-verify")
        return options
    }

    /// Returns the credentials, or `nil` without a user. May prompt for the password. An empty
    /// password is sent like any other, so that the command does not run under another identity.
    ///
    /// - Parameter given: `NAME`, or `NAME:PASSWORD` if `password` is empty.
    package static func user(
        _ given: String, password: String = ""
    ) throws(ToolError) -> ClientSettings.User? {
        if given.isEmpty { return nil }
        let (name, text) = password.isEmpty ? PasswordText.split(given) : (given, password)
        guard let text else {
            return ClientSettings.User(name: name, password: try PasswordInput.prompt("Password: "))
        }
        return ClientSettings.User(name: name, password: try PasswordInput.given(text))
    }
}

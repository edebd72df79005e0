//  How `diagnose` reaches the member of this machine, if no endpoints are given.

import CommandLineParser
import EtcdAdmissionIO
import EtcdConfig
import EtcdToolSupport

/// The connection flags that follow from the settings of a member.
struct LocalAccess {
    /// By the names of the flags.
    private(set) var flags: [String: String] = [:]

    /// Returns `nil` if the default endpoint of the tools is the best guess.
    init?(_ settings: MemberSettings) {
        let config = settings.config
        let listened = config.listenClientURLs.filter { !$0.scheme.isUnix }
        guard settings["listen-client-urls"] != nil,
            let url = listened.first(where: { !$0.scheme.isSecure }) ?? listened.first
        else { return nil }
        // The member's certificate is valid for the advertised name, but perhaps not for this one.
        let advertised = config.advertiseClientURLs.first { $0.scheme == url.scheme }
        flags["endpoints"] = url.scheme.isSecure ? advertised?.text ?? url.local : url.local
        if !config.joining.user.isEmpty, let password = try? config.joining.readPassword() {
            flags["user"] = "\(config.joining.user):\(password)"
        } else if let password = try? config.rootPassword?.read() {
            flags["user"] = "root:\(password)"
        }
        // The other members may need TLS, even if this one has a local port without it.
        guard listened.contains(where: \.scheme.isSecure) else { return }
        let tls = config.clientTLS
        func path(_ file: String) -> String? {
            file.isEmpty ? nil : settings.service?.resolve(file) ?? file
        }
        if tls.isGenerated { flags["insecure-skip-tls-verify"] = "true" }
        flags["cacert"] = path(tls.trustedCAFile)
        guard tls.clientCertAuth || !tls.trustedCAFile.isEmpty else { return }
        let hasOwn = !tls.clientCertFile.isEmpty
        flags["cert"] = path(hasOwn ? tls.clientCertFile : tls.certFile)
        flags["key"] = path(hasOwn ? tls.clientKeyFile : tls.keyFile)
    }

    /// Sets the flags that the invocation lacks. An identity that it has stays whole.
    func complete(_ invocation: inout ToolInvocation) {
        var flags = flags
        if ["cert", "key"].contains(where: invocation.isGiven) {
            for name in ["cert", "key", "user"] { flags[name] = nil }
        }
        if ["password", "auth-jwt-token"].contains(where: invocation.isGiven) {
            flags["user"] = nil
        }
        for flag in ClientFlags.all where !invocation.isGiven(flag.name) {
            guard let value = flags[flag.name] else { continue }
            try? invocation.set(flag, value)
        }
    }
}

extension ConfigURL {
    /// The URL at which this machine reaches a listener.
    var local: String {
        switch host {
        case "0.0.0.0" where !scheme.isUnix: replacing(host: "127.0.0.1")
        case "::" where !scheme.isUnix: replacing(host: "::1")
        default: text
        }
    }
}

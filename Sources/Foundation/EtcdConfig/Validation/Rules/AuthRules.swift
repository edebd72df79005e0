//  Rules for authentication: `auth-token`, `auth-token-ttl`, `bcrypt-cost` (Protocol/config.md 7).

import CommandLineParser

struct AuthRules {
    private static let methods = [
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "HS256",
        "HS384", "HS512", "EdDSA",
    ]
    private static let costs: ClosedRange<UInt64> = 4...31
    private static let standardCost = 10
    private static let standardTTLSeconds: UInt64 = 300
    /// The maximum TTL of a token, about 300 years. Larger values would overflow.
    private static let ttlSecondsMax: UInt64 = 10_000_000_000

    let settings: Settings
    let findings: ConfigDiagnostics

    /// Reports that nobody could be root if the member enabled authentication. A member with data
    /// starts and enables nothing, because its root may have a password.
    func checkAdministrator(_ config: ServerConfig, host: ConfigHost) {
        guard config.requiresAuth == true, !config.admitsRoot else { return }
        let message =
            "--require-auth needs --client-cert-auth or \(RootPasswordSource.variable), because "
            + "otherwise nobody could act as root"
        guard host.isInitialized(config.dataDirectory, config.walDirectory) else {
            return findings.error("require-auth", message)
        }
        findings.warning("require-auth", "\(message); it has no effect")
    }

    /// Parses `--auth-token`. It rejects the same values as etcd, with etcd's message followed by
    /// the reason.
    func tokens() -> ServerConfig.AuthTokens {
        let text = settings.text("auth-token")
        let parts = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
        let kind = parts.first ?? ""
        var options: [String: String] = [:]
        for part in parts.dropFirst() {
            let pair = part.split(separator: "=", omittingEmptySubsequences: false)
            guard pair.count == 2 else { return reject("\"\(part)\" is not OPTION=VALUE") }
            guard options[String(pair[0])] == nil else {
                return reject("\(pair[0]) is given twice")
            }
            options[String(pair[0])] = String(pair[1])
        }
        switch kind {
        case "": return .none
        case "simple":
            let seconds = settings.unsigned("auth-token-ttl")
            return .simple(
                seconds: seconds == 0
                    ? Self.standardTTLSeconds : min(seconds, Self.ttlSecondsMax))
        case "jwt": return signedTokens(options)
        default: return reject("unknown token type \"\(kind)\"; use simple or jwt")
        }
    }

    private func signedTokens(_ options: [String: String]) -> ServerConfig.AuthTokens {
        let known = ["sign-method", "pub-key", "priv-key", "ttl"]
        let unknown = options.keys.filter { !known.contains($0) }.sorted()
        if !unknown.isEmpty {
            findings.note(
                .warning, "auth-token", "unknown JWT options",
                ["keys": unknown.joined(separator: ",")])
        }
        var ttlSeconds = Int64(Self.standardTTLSeconds)
        if let text = options["ttl"], !text.isEmpty {
            let rule = "ttl \"\(text)\" is not a positive duration such as 5m"
            guard let nanoseconds = try? GoSyntax.duration(text) else { return reject(rule) }
            if nanoseconds > 0 {
                ttlSeconds = nanoseconds / 1_000_000_000
            } else {
                findings.warning("auth-token", "--auth-token: \(rule); using 5m")
            }
        }
        let method = options["sign-method"] ?? ""
        guard Self.methods.contains(method) else {
            let given = method.isEmpty ? "sign-method is missing" : "unknown sign-method \(method)"
            return reject("\(given); use one of \(Self.methods.joined(separator: ", "))")
        }
        let publicKey = options["pub-key"] ?? ""
        let privateKey = options["priv-key"] ?? ""
        if privateKey.isEmpty, publicKey.isEmpty || method.hasPrefix("HS") {
            findings.error("auth-token", "auth: missing key data")
            return .none
        }
        return .signed(
            method: method, publicKeyFile: publicKey, privateKeyFile: privateKey,
            ttlSeconds: ttlSeconds)
    }

    private func reject(_ reason: String) -> ServerConfig.AuthTokens {
        findings.error("auth-token", "auth: invalid auth options (\(reason))")
        return .none
    }

    /// Returns `--bcrypt-cost`. As in etcd, an invalid cost causes a warning, and the default is
    /// used.
    func bcryptCost() -> Int {
        let cost = settings.unsigned("bcrypt-cost")
        if Self.costs.contains(cost) { return Int(cost) }
        findings.note(
            .warning, "bcrypt-cost", "use default bcrypt cost instead of the invalid given cost",
            [
                "min-cost": String(Self.costs.lowerBound),
                "max-cost": String(Self.costs.upperBound),
                "default-cost": String(Self.standardCost), "given-cost": String(cost),
            ])
        return Self.standardCost
    }
}

//  The settings of sections Security and Auth.

extension Setting {
    static let security: [Setting] = [
        client("cert-file", .string, "", "TLS certificate that this member presents to clients."),
        client("key-file", .string, "", "Private key for --cert-file."),
        client(
            "client-cert-file", .string, "",
            "TLS certificate that this member presents when it connects to a client URL."),
        client("client-key-file", .string, "", "Private key for --client-cert-file."),
        client(
            "client-cert-auth", .bool, "false", "Require clients to present a certificate (mTLS)."),
        client("trusted-ca-file", .string, "", "CA certificates that verify client certificates."),
        Setting(
            "ca-file", .string, "", .security,
            "Deprecated name of --trusted-ca-file.",
            yaml: .at("client-transport-security.ca-file")),
        Setting(
            "client-crl-file", .string, "", .security,
            "Certificate revocation list (CRL) for clients, in DER or PEM. Reloaded when it "
                + "changes.",
            yaml: .nowhere),
        client(
            "client-cert-allowed-hostname", .list, "",
            "Accept only client certificates that are valid for one of these host names.",
            key: "allowed-hostname"),
        client(
            "client-cert-allowed-cn", .list, "",
            "Accept only client certificates with one of these common names. Not in etcd.",
            key: "allowed-cn"),
        client(
            "client-skip-client-san-verification", .bool, "false",
            "On metrics URLs, do not check a client's address against its certificate. etcd has no "
                + "such flag.",
            key: "skip-client-san-verification"),
        client(
            "auto-tls", .bool, "false", "Generate a self-signed certificate for the client URLs."),
        Setting(
            "cipher-suites", .list, "", .security,
            "Cipher suites for TLS 1.2 by IANA name, comma separated. If empty, the defaults are "
                + "used."
        ),
        Setting(
            "tls-min-version", .string, "TLS1.2", .security,
            "Minimum TLS version: TLS1.2 or TLS1.3."),
        Setting(
            "tls-max-version", .string, "", .security,
            "Maximum TLS version: TLS1.2 or TLS1.3. If empty, the highest supported version is "
                + "allowed."),
        Setting(
            "self-signed-cert-validity", .uint(bits: 64), "1", .security,
            "Number of years for which generated certificates are valid."),
        Setting(
            "cors", .list, "", .security,
            "Origins of other web pages that may send requests (CORS), comma separated; * allows "
                + "all."),
        Setting(
            "host-whitelist", .list, "", .security,
            "Host names accepted in requests without TLS, comma separated; * allows all. If empty, "
                + "only browsers are restricted, to the member's own names."),
    ]

    static let peerSecurity: [Setting] = [
        peer(
            "peer-cert-file", .string, "",
            "TLS certificate that this member presents on its peer URLs."),
        peer("peer-key-file", .string, "", "Private key for --peer-cert-file."),
        peer(
            "peer-client-cert-file", .string, "",
            "TLS certificate that this member presents when it connects to other members.",
            key: "client-cert-file"),
        peer(
            "peer-client-key-file", .string, "", "Private key for --peer-client-cert-file.",
            key: "client-key-file"),
        peer(
            "peer-client-cert-auth", .bool, "false",
            "Require other members to present a certificate (mTLS).",
            key: "client-cert-auth"),
        peer(
            "peer-trusted-ca-file", .string, "",
            "CA certificates that verify the certificates of other members."),
        Setting(
            "peer-ca-file", .string, "", .security,
            "Deprecated name of --peer-trusted-ca-file.",
            yaml: .at("peer-transport-security.ca-file")),
        Setting(
            "peer-crl-file", .string, "", .security,
            "Certificate revocation list (CRL) for members, in DER or PEM. Reloaded when it "
                + "changes.",
            yaml: .nowhere),
        peer(
            "peer-cert-allowed-cn", .list, "",
            "Accept only peer certificates with one of these common names.", key: "allowed-cn"),
        peer(
            "peer-cert-allowed-hostname", .list, "",
            "Accept only peer certificates that are valid for one of these host names.",
            key: "allowed-hostname"),
        peer(
            "peer-auto-tls", .bool, "false", "Generate a self-signed certificate for the peer URLs."
        ),
        Setting(
            "peer-skip-client-san-verification", .bool, "false", .security,
            "Do not check the address of a connecting member against its certificate.",
            aliases: ["experimental-peer-skip-client-san-verification"],
            yaml: .at("peer-transport-security.skip-client-san-verification")),
    ]

    private static func client(
        _ name: String, _ kind: SettingKind, _ standard: String, _ help: String, key: String? = nil
    ) -> Setting {
        Setting(
            name, kind, standard, .security, help,
            yaml: .at("client-transport-security.\(key ?? name)"))
    }

    private static func peer(
        _ name: String, _ kind: SettingKind, _ standard: String, _ help: String, key: String? = nil
    ) -> Setting {
        Setting(
            name, kind, standard, .security, help,
            yaml: .at("peer-transport-security.\(key ?? String(name.dropFirst(5)))"))
    }

    static let auth: [Setting] = [
        Setting(
            "require-auth", .bool, "false", .auth,
            "Enable authentication before serving clients, and refuse certificates that have no "
                + "user. If it is not set, it is true for a member from setup. Not in etcd."),
        Setting(
            "auth-token", .string, "simple", .auth,
            "Type of authentication token: simple, or jwt,sign-method=METHOD with the options "
                + "pub-key, priv-key and ttl. Empty turns tokens off."),
        Setting(
            "bcrypt-cost", .uint(bits: 64), "10", .auth,
            "bcrypt cost for hashing passwords of the v3 API, from 4 to 31."),
        Setting(
            "auth-token-ttl", .uint(bits: 64), "300", .auth,
            "Seconds for which a simple token is valid after its last use."),
    ]
}

//  Rules for TLS: complete pairs of files, and certificates for the listeners that need them.

import CommandLineParser

struct TLSRules {
    let settings: Settings
    let findings: ConfigDiagnostics

    /// Returns the TLS settings for clients and for peers, after checking them.
    func check() -> (client: TLSSettings, peer: TLSSettings) {
        var client = read(prefix: "")
        var peer = read(prefix: "peer-")
        checkVersionsAndSuites(&client)
        peer.cipherSuites = client.cipherSuites
        peer.minimumVersion = client.minimumVersion
        peer.maximumVersion = client.maximumVersion
        checkGenerated(&client, "auto-tls", "client")
        checkGenerated(&peer, "peer-auto-tls", "peer")
        checkClientListeners(client)
        checkPeerListeners(peer)
        findings.tolerating(if: client.isEmpty) {
            checkNames(client, "client-cert-allowed-hostname")
        }
        findings.tolerating(if: peer.isEmpty) { checkNames(peer, "peer-cert-allowed-cn") }
        if settings.list("cors").contains("*") {
            findings.note(
                .warning, "cors",
                "--cors lists *: any web page can use this member through the browser that shows it"
            )
        }
        return (client, peer)
    }

    /// Returns the settings for clients (`prefix` is empty) or peers.
    private func read(prefix: String) -> TLSSettings {
        let isPeer = !prefix.isEmpty
        var tls = TLSSettings()
        tls.certFile = settings.text("\(prefix)cert-file")
        tls.keyFile = settings.text("\(prefix)key-file")
        tls.clientCertFile = settings.text("\(prefix)client-cert-file")
        tls.clientKeyFile = settings.text("\(prefix)client-key-file")
        tls.clientCertAuth = settings.flag("\(prefix)client-cert-auth")
        tls.trustedCAFile = settings.text("\(prefix)trusted-ca-file")
        tls.crlFile = settings.text(isPeer ? "peer-crl-file" : "client-crl-file")
        let side = isPeer ? "peer-" : "client-"
        tls.allowedCommonNames = settings.list("\(side)cert-allowed-cn")
        tls.allowedHostNames = settings.list("\(side)cert-allowed-hostname")
        tls.skipsClientSANVerification = settings.flag("\(side)skip-client-san-verification")
        let older = "\(prefix)ca-file"
        if settings.isSet(older), !settings.text(older).isEmpty {
            let newer = "\(prefix)trusted-ca-file"
            if tls.trustedCAFile.isEmpty {
                tls.trustedCAFile = settings.text(older)
                findings.note(.warning, older, "--\(older) is deprecated, use --\(newer)")
                if !tls.clientCertAuth { checkAmbiguity(of: older, newer, isPeer: isPeer) }
            } else {
                findings.warning(
                    older, "--\(older) is the older form of --\(newer), and is ignored beside it",
                    corrections: ["remove \(settings.line(older, settings.text(older)))"])
            }
        }
        return tls
    }

    /// Rejects the old name of a CA file where it decides whether certificates are required. etcd
    /// 3.4 and later reject that flag, but ignore the variable and the YAML key.
    private func checkAmbiguity(of older: String, _ newer: String, isPeer: Bool) {
        let kinds = isPeer ? ["peer"] : ["client", "client-http", "metrics"]
        guard settings.origin(older) != .flag,
            kinds.flatMap({ settings.urls("listen-\($0)-urls") }).contains(where: \.scheme.isSecure)
        else { return }
        let path = settings.text(older)
        let side = isPeer ? "peers" : "clients"
        findings.error(
            older,
            "\(settings.line(older, path)) is ambiguous: with it, etcd 3.3 requires certificates "
                + "of all \(side), but etcd 3.4 and later ignore it",
            corrections: [
                "to require certificates, replace it with "
                    + settings.line(newer, path, like: older),
                "to admit \(side) without one, delete it",
            ])
    }

    // MARK: Versions and cipher suites

    private func checkVersionsAndSuites(_ tls: inout TLSSettings) {
        let minimum = version("tls-min-version") ?? .tls12
        let maximum = version("tls-max-version")
        tls.minimumVersion = minimum
        tls.maximumVersion = maximum ?? .tls13
        if let maximum, minimum > maximum {
            findings.error(
                "tls-min-version",
                "min version (\(minimum.rawValue)) is greater than max version "
                    + "(\(maximum.rawValue))", suggesting: maximum.rawValue)
        }
        let names = settings.list("cipher-suites")
        if minimum == .tls13, !names.isEmpty {
            findings.error(
                "cipher-suites", "cipher suites cannot be configured when only TLS1.3 is enabled",
                corrections: [
                    "remove \(settings.line("cipher-suites", names.joined(separator: ",")))"
                ])
            return
        }
        tls.cipherSuites = suites(names)
        guard !names.isEmpty, tls.cipherSuites.isEmpty else { return }
        // None of the listed suites is for TLS 1.2, so only TLS 1.3 can be used.
        if maximum == .tls12 {
            return findings.warning(
                "cipher-suites", "--cipher-suites has no suite for TLS1.2; using the default ones")
        }
        tls.minimumVersion = .tls13
    }

    /// Parses the TLS version in the setting `name`. Returns `nil` if it is empty or invalid.
    private func version(_ name: String) -> TLSSettings.Version? {
        let text = settings.text(name)
        if text.isEmpty { return nil }
        let version = TLSSettings.Version(rawValue: text)
        if version == nil {
            findings.error(
                name,
                "unexpected TLS version \"\(text)\" (must be one of: TLS1.2, TLS1.3) for --\(name)",
                suggesting: "TLS1.2")
        }
        return version
    }

    private func suites(_ names: [String]) -> [String] {
        var suites: [String] = []
        for given in names {
            let name = CipherSuite.aliases[given] ?? given
            if CipherSuite.available.contains(name) {
                if !suites.contains(name) { suites.append(name) }
            } else if CipherSuite.withdrawn.contains(name) {
                findings.note(
                    .warning, "cipher-suites", "ignored a weak cipher suite", ["cipher-suite": name]
                )
            } else if !CipherSuite.fixed.contains(name) {
                let known = CipherSuite.available.union(CipherSuite.fixed)
                let similar = closest(to: name, among: Array(known))
                findings.error(
                    "cipher-suites",
                    "unexpected TLS cipher suite \"\(name)\""
                        + (similar.map { " (did you mean \($0)?)" } ?? ""))
            }
        }
        return suites
    }

    // MARK: Certificates

    private func checkGenerated(
        _ tls: inout TLSSettings, _ setting: String, _ side: String
    ) {
        guard settings.flag(setting) else { return }
        if !tls.isEmpty {
            findings.note(.warning, setting, "ignoring \(side) auto TLS since certs given")
        } else if settings.unsigned("self-signed-cert-validity") == 0 {
            findings.error(
                "self-signed-cert-validity",
                "selfSignedCertValidity is invalid,it should be greater than 0", suggesting: "1")
        } else {
            tls.isGenerated = true
            checkVerification(&tls, setting, side)
        }
    }

    /// Beside a generated certificate, etcd verifies no certificates. Those of peers are generated,
    /// too, so no CA could verify them. Clients may have certificates from the trusted CA.
    private func checkVerification(_ tls: inout TLSSettings, _ setting: String, _ side: String) {
        guard tls.clientCertAuth || !tls.trustedCAFile.isEmpty else { return }
        if side == "client", !tls.trustedCAFile.isEmpty {
            return findings.warning(
                setting, "clients need certificates; etcd ignores the CA file beside --auto-tls")
        }
        findings.warning(
            setting,
            "\(side)s need no certificates with --\(setting), as in etcd; to require them, give "
                + "this member a certificate from a CA")
        tls.clientCertAuth = false
        tls.trustedCAFile = ""
        tls.crlFile = ""
        tls.allowedCommonNames = []
        tls.allowedHostNames = []
    }

    private func checkNames(_ tls: TLSSettings, _ setting: String) {
        let names = tls.allowedCommonNames
        let hosts = tls.allowedHostNames
        guard !names.isEmpty, !hosts.isEmpty else { return }
        findings.error(
            setting,
            "AllowedCN and AllowedHostname are mutually exclusive (cn=\(goText(names)), "
                + "hostname=\(goText(hosts)))")
    }

    /// Formats a list as in the messages of etcd: one quoted text, or several in brackets.
    private func goText(_ list: [String]) -> String {
        let quoted = list.map { "\"\($0)\"" }
        return quoted.count == 1 ? quoted[0] : "[\(quoted.joined(separator: " "))]"
    }

    /// Reports a certificate without its key, or a key without its certificate.
    private func checkPairs(_ tls: TLSSettings, _ prefix: String) {
        if tls.certFile.isEmpty != tls.keyFile.isEmpty {
            findings.error(
                tls.certFile.isEmpty ? "\(prefix)key-file" : "\(prefix)cert-file",
                "KeyFile and CertFile must both be present[key: \(tls.keyFile), "
                    + "cert: \(tls.certFile)]")
        }
        if tls.clientCertFile.isEmpty != tls.clientKeyFile.isEmpty {
            findings.error(
                tls.clientCertFile.isEmpty
                    ? "\(prefix)client-key-file" : "\(prefix)client-cert-file",
                "ClientKeyFile and ClientCertFile must both be present or both absent: "
                    + "key: \(tls.clientKeyFile), cert: \(tls.clientCertFile)]")
        }
    }

    // MARK: Listeners

    private func checkClientListeners(_ tls: TLSSettings) {
        var isSecure = false
        for name in ["listen-client-urls", "listen-client-http-urls"] {
            for url in settings.urls(name) {
                isSecure = isSecure || url.scheme.isSecure
                if url.scheme.isSecure, tls.isEmpty {
                    findings.error(
                        name,
                        "TLS key/cert (--cert-file, --key-file) must be provided for client url "
                            + "\(url) with HTTPS scheme", corrections: [lineWithoutTLS(name)])
                }
                warnIfPlainText(url, tls, "client", "")
            }
        }
        for url in settings.urls("listen-metrics-urls") where url.scheme.isSecure {
            isSecure = true
            if tls.isEmpty {
                reject(
                    "listen-metrics-urls", url,
                    "client TLS key/cert (--cert-file, --key-file) must be provided for metrics "
                        + "secure url: ")
            }
        }
        if isSecure { checkPairs(tls, "") }
    }

    private func checkPeerListeners(_ tls: TLSSettings) {
        for url in settings.urls("listen-peer-urls") {
            if url.scheme.isSecure, tls.isEmpty { reject("listen-peer-urls", url) }
            warnIfPlainText(url, tls, "peer", "peer-")
        }
        // Also needed for connections to other members.
        checkPairs(tls, "peer-")
    }

    private func reject(_ name: String, _ url: ConfigURL, _ reason: String = "") {
        let place = url.scheme.isUnix ? url.path : url.address
        findings.error(
            name,
            reason + "cannot listen on TLS for \(place): KeyFile and CertFile are not presented",
            corrections: [lineWithoutTLS(name)])
    }

    /// Returns a corrected line for the setting `name`, in which its URLs do not use TLS.
    private func lineWithoutTLS(_ name: String) -> String {
        let urls = settings.urls(name).map(\.withoutTLS)
        return settings.line(name, urls.joined(separator: ","))
    }

    /// Warns about listeners without TLS although certificates are configured.
    private func warnIfPlainText(
        _ url: ConfigURL, _ tls: TLSSettings, _ side: String, _ prefix: String
    ) {
        if url.scheme.isSecure { return }
        if !tls.isEmpty {
            findings.note(
                .warning, "listen-\(side)-urls",
                "scheme is HTTP while key and cert files are present; ignoring key and cert files",
                ["\(side)-url": url.text])
        }
        if tls.clientCertAuth {
            findings.note(
                .warning, "listen-\(side)-urls",
                "scheme is HTTP while --\(prefix)client-cert-auth is enabled; ignoring client "
                    + "cert auth for this URL", ["\(side)-url": url.text])
        }
    }
}

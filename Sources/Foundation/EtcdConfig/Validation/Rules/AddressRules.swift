//  Rules for the listen and advertise URLs of this member.

struct AddressRules {
    /// The settings for listen URLs.
    private static let listening = [
        "listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls",
    ]

    let settings: Settings
    let member: ConfiguredMember
    let findings: ConfigDiagnostics

    /// Checks the listen and advertise URLs, and returns the URLs that this member advertises.
    func check() -> (peers: [ConfigURL], clients: [ConfigURL]) {
        let peers = advertised("initial-advertise-peer-urls", listening: "listen-peer-urls")
        let clients = advertised("advertise-client-urls", listening: "listen-client-urls")
        // A proxy has no peer listeners and advertises no address.
        let listening = Self.listening.filter { !member.isProxy || $0 != "listen-peer-urls" }
        for name in listening { checkListeners(name) }
        checkSharedPorts(listening)
        if !member.isProxy {
            checkAdvertised(clients: clients)
            checkAdvertised("initial-advertise-peer-urls", peers, listening: ["listen-peer-urls"])
        }
        return (peers, clients)
    }

    // MARK: Listening

    private func checkListeners(_ name: String) {
        let urls = settings.urls(name)
        let corrected = urls.map { bindable($0) }
        for url in urls where !isBindable(url) {
            findings.error(
                name, "expected IP in URL for binding (\(url))",
                suggesting: corrected.joined(separator: ","))
        }
    }

    private func isBindable(_ url: ConfigURL) -> Bool {
        url.scheme.isUnix || url.hostIsIP || url.host == "localhost"
    }

    /// Returns the URL if the member can listen on it, and otherwise the same URL with the host
    /// `0.0.0.0`.
    private func bindable(_ url: ConfigURL) -> String {
        isBindable(url) ? url.text : "\(url.scheme.rawValue)://0.0.0.0:\(url.port)"
    }

    private func checkSharedPorts(_ lists: [String]) {
        var taken: [String: String] = [:]
        for name in lists {
            var places: Set<String> = []
            for url in settings.urls(name) {
                let place =
                    url.scheme.isUnix
                    ? url.path : "\(ConfigURL.canonicalHost(url.host)):\(url.port)"
                // One port can serve clients with and without TLS; the URLs then differ in their
                // scheme.
                if name == "listen-client-urls", !places.insert(place).inserted { continue }
                if !url.scheme.isUnix, url.port == 0 { continue }
                guard let other = taken.updateValue(name, forKey: place) else { continue }
                if other == name {
                    findings.error(name, "--\(name) has \(place) twice")
                } else if [other, name] == ["listen-client-urls", "listen-client-http-urls"] {
                    findings.error(
                        name,
                        "cannot bind both --listen-client-urls and --listen-client-http-urls on "
                            + "the same url \(url)")
                } else {
                    findings.error(
                        name,
                        "--\(other) and --\(name) cannot both listen on \(place): address "
                            + "already in use")
                }
            }
        }
    }

    // MARK: Advertising

    /// Returns the URLs of the setting `name`. If it has its default and the member listens on
    /// 0.0.0.0, the address of the default route replaces `localhost`.
    private func advertised(_ name: String, listening: String) -> [ConfigURL] {
        let urls = settings.urls(name)
        guard urls.map(\.text) == [Setting.named(name)?.standard],
            let listener = settings.urls(listening).first, listener.host == "0.0.0.0",
            let address = member.defaultAddress(), !address.isEmpty
        else { return urls }
        do {
            let url = try ConfigURL(urls[0].replacing(host: address, port: listener.port))
            findings.note(.info, name, "detected default host for advertise", ["host": address])
            return [url]
        } catch {
            findings.error(name, "the default host \(address) gives an invalid URL: \(error)")
            return urls
        }
    }

    private func checkAdvertised(clients: [ConfigURL]) {
        if settings.isSet("listen-client-urls"), !settings.isSet("advertise-client-urls") {
            let urls = settings.urls("listen-client-urls").map { member.advertisable($0) }
            let line = correction("advertise-client-urls", urls, like: "listen-client-urls")
            // With a YAML file, etcd advertises the default.
            findings.tolerating(if: settings.origin("listen-client-urls").isYAML) {
                findings.error(
                    "advertise-client-urls",
                    "--advertise-client-urls is required when --listen-client-urls is set "
                        + "explicitly", corrections: [line])
            }
        } else {
            checkAdvertised(
                "advertise-client-urls", clients,
                listening: ["listen-client-urls", "listen-client-http-urls"])
        }
    }

    private func checkAdvertised(_ name: String, _ urls: [ConfigURL], listening: [String]) {
        let listeners = listening.flatMap { settings.urls($0) }.filter { !$0.scheme.isUnix }
        let ports = Set(listeners.map(\.port))
        for url in urls where !url.scheme.isUnix {
            func corrected(_ text: String) -> [String] {
                let texts = urls.map { $0 == url ? text : $0.text }
                return [correction(name, texts, like: listening[0])]
            }
            if url.host.isEmpty {
                let all = urls.map(\.text).joined(separator: ",")
                let forms =
                    name == "advertise-client-urls"
                    ? "in the format \"host:port\", \"unix:/path/to/socket\" or "
                        + "\"unixs:/path/to/socket\"" : "\"host:port\""
                findings.error(
                    name, "--\(name) \"\(all)\" must be \(forms) (unexpected empty host (\(url)))",
                    corrections: corrected(member.advertisable(url)))
            } else if url.hostIsWildcard {
                findings.warning(
                    name, "--\(name) advertises \(url), a wildcard address",
                    corrections: corrected(member.advertisable(url)))
            }
            guard !ports.isEmpty, !ports.contains(0), !ports.contains(url.port) else { continue }
            findings.warning(
                name,
                "--\(name) advertises \(url), but --\(listening[0]) listens on port "
                    + ports.sorted().map(String.init).joined(separator: ", ")
                    + " (correct only with port forwarding)",
                corrections: ports.count == 1
                    ? corrected(url.replacing(port: listeners[0].port)) : [])
        }
    }

    private func correction(_ name: String, _ urls: [String], like model: String) -> String {
        settings.line(name, urls.joined(separator: ","), like: model)
    }
}

//  Rules for creating or joining a cluster: the local entry, its addresses, the other members.

extension ConfigValidation {
    typealias ClusterEntry = ServerConfig.ClusterEntry

    /// - Returns: the entries of the initial cluster, or only the local one if none are given.
    mutating func checkCluster() -> [ClusterEntry] {
        let isInitialized = host.isInitialized(dataDirectory, settings.text("wal-dir"))
        checkBootstrapChoice(isInitialized: isInitialized)
        checkDiscovery()
        checkJoin()
        let own = advertisedPeerURLs.map { ClusterEntry(name: name, url: $0) }
        let text = settings.isSet("initial-cluster") ? settings.text("initial-cluster") : ""
        let given = text.withoutQuotes
        var parsed: [ClusterEntry]?
        // Like etcd, a member that has a log does not need the setting.
        tolerating(if: isInitialized) { parsed = $0.parseCluster(text) }
        guard !given.trimmingBlanks.isEmpty else { return own }
        if isInitialized {
            note(
                .info, "initial-cluster",
                "server has already been initialized; cluster settings are "
                    + "ignored", ["data-dir": dataDirectory])
            return parsed ?? own
        }
        guard let entries = parsed else { return [] }
        // A proxy is not a member.
        if isProxy { return entries }
        checkOwnEntry(entries, given)
        checkDuplicates(entries, given)
        checkOthers(entries)
        return entries
    }

    private mutating func checkBootstrapChoice(isInitialized: Bool) {
        let ways = ["initial-cluster", "discovery", "discovery-endpoints", "discovery-srv"]
            .filter { settings.isSet($0) && !settings.text($0).isEmpty }
        if ways.count > 1 {
            error(
                ways[1],
                "multiple discovery or bootstrap flags are set. Choose one of "
                    + "\"initial-cluster\", \"discovery\", \"discovery-endpoints\" or "
                    + "\"discovery-srv\"")
        }
        if let way = ways.first(where: { ["discovery", "discovery-endpoints"].contains($0) }),
            !isNew
        {
            tolerating(if: isInitialized) {
                $0.error(
                    way, "discovery URL should not be set when joining existing initial cluster")
            }
        }
    }

    var isNew: Bool { settings.text("initial-cluster-state") == "new" }

    /// Returns `nil` if an entry is invalid.
    private mutating func parseCluster(_ text: String) -> [ClusterEntry]? {
        let given = text.withoutQuotes
        let corrected = corrected(given)
        if given != text {
            error(
                "initial-cluster", "--initial-cluster has a stray quote: \(text)",
                corrections: [settings.line("initial-cluster", corrected)])
        }
        let corrections = corrected == given ? [] : [settings.line("initial-cluster", corrected)]
        var entries: [ClusterEntry] = []
        var isBroken = false
        for item in ConfigValidation.items(given) {
            do {
                entries.append(try ClusterEntry(item))
            } catch {
                isBroken = true
                self.error(
                    "initial-cluster", "error setting up initial cluster: \(error) (\(item))",
                    corrections: corrections)
            }
        }
        return isBroken ? nil : entries
    }

    private static func items(_ given: String) -> [String] {
        given.split(separator: ",").map(\.trimmingBlanks).filter { !$0.isEmpty }
    }

    private func corrected(_ given: String) -> String {
        ConfigValidation.items(given).map { correctedEntry($0) }.joined(separator: ",")
    }

    /// Returns the entry that was probably intended: with a name and a scheme.
    private func correctedEntry(_ item: String) -> String {
        let candidates = [
            item, item.replacing("=", with: "=http://", maxReplacements: 1), "\(name)=\(item)",
            "\(name)=http://\(item)",
        ]
        for candidate in candidates {
            guard let entry = try? ClusterEntry(candidate), !entry.name.isEmpty else {
                continue
            }
            return "\(entry.name)=\(entry.url.text)"
        }
        return item
    }

    // MARK: Local entry

    private mutating func checkOwnEntry(_ entries: [ClusterEntry], _ given: String) {
        var ownName = name
        if !entries.contains(where: { $0.name == name }) {
            let candidate = likelyName(entries)
            let added =
                given.trimmingBlanks
                + advertisedPeerURLs.map { ",\(name)=\(advertisable($0))" }.joined()
            error(
                "name",
                "couldn't find local name \"\(name)\" in the initial cluster configuration "
                    + "(it has \(uniqueNames(entries).joined(separator: ", ")))"
                    + unsetFlagHints(),
                corrections: [
                    candidate.map { settings.line("name", $0) }
                        ?? settings.line("initial-cluster", added)
                ])
            guard let candidate else { return }
            ownName = candidate
        }
        checkAdvertised(entries.filter { $0.name == ownName }.map(\.url), ownName, given)
    }

    private func unsetFlagHints() -> String {
        var names: [String] = []
        if name == "default" { names.append("--name") }
        if !settings.isSet("initial-advertise-peer-urls") {
            names.append("--initial-advertise-peer-urls")
        }
        return names.map { "; forgot to set \($0)?" }.joined()
    }

    private func uniqueNames(_ entries: [ClusterEntry]) -> [String] {
        var names: [String] = []
        for entry in entries where !names.contains(entry.name) { names.append(entry.name) }
        return names
    }

    /// Returns the entry that this member probably is: the one with its address, otherwise one
    /// whose name differs by a typing error. A different number or host is not a typing error.
    private func likelyName(_ entries: [ClusterEntry]) -> String? {
        let byAddress = entries.first { entry in
            advertisedPeerURLs.contains { isSamePlace($0, entry.url) }
        }
        if let byAddress { return byAddress.name }
        let isHostKnown = settings.isSet("initial-advertise-peer-urls")
        let hosts = Set(advertisedPeerURLs.map(\.host))
        let number = name.filter(\.isNumber)
        let candidates = entries.filter { entry in
            entry.name.filter(\.isNumber) == number
                && (!isHostKnown || hosts.contains(entry.url.host))
        }
        return closest(to: name, among: uniqueNames(candidates))
    }

    private mutating func checkAdvertised(
        _ configured: [ConfigURL], _ ownName: String, _ given: String
    ) {
        var unmatched = configured
        var extra: [ConfigURL] = []
        for url in advertisedPeerURLs {
            if let position = unmatched.firstIndex(where: { isSamePlace($0, url) }) {
                unmatched.remove(at: position)
            } else {
                extra.append(url)
            }
        }
        guard !unmatched.isEmpty || !extra.isEmpty else { return }
        if isNew, let pending = unresolvedHost(unmatched, extra) {
            doubt(
                "initial-advertise-peer-urls",
                "--initial-advertise-peer-urls and --initial-cluster can only be compared once "
                    + "\(pending) has an address; the start waits for it")
            return
        }
        let advertised = advertisedPeerURLs.map(\.text).joined(separator: ",")
        var message: String
        if unmatched.isEmpty {
            message =
                "--initial-advertise-peer-urls has \(extra.map(\.text).joined(separator: ",")) "
                + "but missing from --initial-cluster=\(given)"
        } else {
            let missing = unmatched.map { "\(ownName)=\($0)" }.joined(separator: ",")
            message =
                "--initial-cluster has \(missing) but missing from "
                + "--initial-advertise-peer-urls=\(advertised)"
            if let other = extra.first {
                message += " (resolved urls: \"\(other)\" != \"\(unmatched[0])\")"
            }
        }
        if !settings.isSet("initial-advertise-peer-urls") {
            message += "; forgot to set --initial-advertise-peer-urls?"
        }
        let corrections = [mismatchCorrection(configured, ownName, given)]
        if isNew {
            error("initial-advertise-peer-urls", message, corrections: corrections)
        } else {
            // The cluster knows the address from the request that added the member; etcd does not
            // compare it.
            doubt("initial-advertise-peer-urls", message, corrections: corrections)
        }
    }

    /// Returns an unresolved host if the two lists may be equal once it is resolved.
    private func unresolvedHost(_ left: [ConfigURL], _ right: [ConfigURL]) -> String? {
        func places(_ urls: [ConfigURL]) -> [String] {
            urls.map { "\($0.scheme) \($0.port)" }.sorted()
        }
        guard places(left) == places(right) else { return nil }
        return (left + right).first { $0.hostNeedsAddress && host.resolve($0.host).isEmpty }?.host
    }

    /// Assumes that the list that matches the listening ports is correct, or `initial-cluster` if
    /// both or none do.
    private func mismatchCorrection(
        _ configured: [ConfigURL], _ ownName: String, _ given: String
    ) -> String {
        let ports = Set(settings.urls("listen-peer-urls").map(\.port))
        let configuredFits = configured.allSatisfy { ports.contains($0.port) }
        let advertisedFits = advertisedPeerURLs.allSatisfy { ports.contains($0.port) }
        let isOwnSet = settings.isSet("initial-advertise-peer-urls")
        guard isOwnSet, advertisedFits, !configuredFits else {
            let text = configured.map(\.text).joined(separator: ",")
            var shown = settings
            if !isOwnSet { shown.preferredForm = settings.origin("initial-cluster") }
            return shown.line("initial-advertise-peer-urls", text)
        }
        var isPlaced = false
        let items = given.split(separator: ",").map(\.trimmingBlanks).flatMap { item in
            guard item.split(separator: "=").first?.trimmingBlanks == ownName else {
                return [item]
            }
            defer { isPlaced = true }
            return isPlaced ? [] : advertisedPeerURLs.map { "\(ownName)=\($0)" }
        }
        return settings.line("initial-cluster", items.joined(separator: ","))
    }

    private func isSamePlace(_ left: ConfigURL, _ right: ConfigURL) -> Bool {
        left.isSamePlace(as: right, resolve: host.resolve)
    }

    // MARK: Other members

    private mutating func checkDuplicates(_ entries: [ClusterEntry], _ given: String) {
        var seen: Set<String> = []
        let isDuplicate = entries.contains { !seen.insert($0.url.text).inserted }
        if isDuplicate {
            error("initial-cluster", "initial cluster \(given) has duplicate url")
        }
    }

    private mutating func checkOthers(_ entries: [ClusterEntry]) {
        let others = entries.filter { $0.name != name }
        for entry in others where entry.url.hostIsWildcard {
            doubt(
                "initial-cluster",
                "--initial-cluster has a wildcard address: \(entry.name)=\(entry.url)")
        }
        if others.isEmpty, !isNew, entries.contains(where: { $0.name == name }) {
            doubt(
                "initial-cluster-state",
                "--initial-cluster-state is existing, but --initial-cluster names no other member "
                    + "to join", corrections: [settings.line("initial-cluster-state", "new")])
        }
        let isApart = others.contains { !$0.url.hostIsLoopback }
        for url in advertisedPeerURLs where url.hostIsLoopback && isApart {
            doubt(
                "initial-advertise-peer-urls",
                "--initial-advertise-peer-urls advertises \(url), a loopback address",
                corrections: [
                    settings.line(
                        "initial-advertise-peer-urls", url.replacing(host: reachableHost))
                ])
        }
    }
}

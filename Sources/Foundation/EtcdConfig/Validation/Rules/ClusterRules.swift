//  Rules for creating or joining a cluster: the choice of a method, and `--initial-cluster`.

import CommandLineParser

struct ClusterRules {
    typealias ClusterEntry = ServerConfig.ClusterEntry

    let settings: Settings
    let member: ConfiguredMember
    /// The peer URLs that this member advertises.
    let peerURLs: [ConfigURL]
    let findings: ConfigDiagnostics

    /// Checks the bootstrap settings, and returns the entries of `--initial-cluster`. If that is
    /// not set, returns entries for this member alone.
    func check() -> [ClusterEntry] {
        checkBootstrapChoice()
        DiscoveryRules(settings: settings, member: member, findings: findings).check()
        JoinRules(settings: settings, member: member, peerURLs: peerURLs, findings: findings)
            .check()
        let own = peerURLs.map { ClusterEntry(name: member.name, url: $0) }
        let text = settings.isSet("initial-cluster") ? settings.text("initial-cluster") : ""
        let given = text.withoutQuotes
        // As in etcd, a member that already has a WAL ignores the setting, so errors are only
        // warnings.
        let parsed = findings.tolerating(if: member.isInitialized) { parse(text) }
        guard !given.trimmingBlanks.isEmpty else { return own }
        if member.isInitialized {
            findings.note(
                .info, "initial-cluster",
                "server has already been initialized; cluster settings are ignored",
                ["data-dir": member.dataDirectory])
            return parsed ?? own
        }
        guard let entries = parsed else { return [] }
        // A proxy is not a member.
        if member.isProxy { return entries }
        OwnEntryRules(settings: settings, member: member, peerURLs: peerURLs, findings: findings)
            .check(entries, given: given)
        checkDuplicates(entries, given)
        checkOthers(entries)
        return entries
    }

    private func checkBootstrapChoice() {
        let ways = ["initial-cluster", "discovery", "discovery-endpoints", "discovery-srv"]
            .filter { settings.isSet($0) && !settings.text($0).isEmpty }
        if ways.count > 1 {
            findings.error(
                ways[1],
                "multiple discovery or bootstrap flags are set. Choose one of "
                    + "\"initial-cluster\", \"discovery\", \"discovery-endpoints\" or "
                    + "\"discovery-srv\"")
        }
        if let way = ways.first(where: { ["discovery", "discovery-endpoints"].contains($0) }),
            !settings.isNewCluster
        {
            findings.tolerating(if: member.isInitialized) {
                findings.error(
                    way, "discovery URL should not be set when joining existing initial cluster")
            }
        }
    }

    // MARK: Syntax

    /// Parses `--initial-cluster`. Reports each invalid entry, and returns `nil` if there is one.
    private func parse(_ text: String) -> [ClusterEntry]? {
        let given = text.withoutQuotes
        let corrected = corrected(given)
        if given != text {
            findings.error(
                "initial-cluster", "--initial-cluster has a stray quote: \(text)",
                suggesting: corrected)
        }
        let corrections = corrected == given ? [] : [settings.line("initial-cluster", corrected)]
        var entries: [ClusterEntry] = []
        var isBroken = false
        for item in Self.items(given) {
            do {
                entries.append(try ClusterEntry(item))
            } catch {
                isBroken = true
                let advice = ValueRepair(urls: item, ofFlag: "initial-cluster").instructions
                findings.error(
                    "initial-cluster",
                    "error setting up initial cluster: \(error) (\(item))"
                        + (item.contains(":") ? advice.map { "\n   \($0)" }.joined() : ""),
                    corrections: corrections)
            }
        }
        return isBroken ? nil : entries
    }

    private static func items(_ given: String) -> [String] {
        given.split(separator: ",").map(\.trimmingBlanks).filter { !$0.isEmpty }
    }

    private func corrected(_ given: String) -> String {
        Self.items(given).map { correctedEntry($0) }.joined(separator: ",")
    }

    /// Returns the entry that was probably intended: with a name and a scheme.
    private func correctedEntry(_ item: String) -> String {
        let candidates = [
            item, item.replacing("=", with: "=http://", maxReplacements: 1),
            "\(member.name)=\(item)",
            "\(member.name)=http://\(item)",
        ]
        for candidate in candidates {
            guard let entry = try? ClusterEntry(candidate), !entry.name.isEmpty else {
                continue
            }
            return "\(entry.name)=\(entry.url.text)"
        }
        return item
    }

    // MARK: Other members

    private func checkDuplicates(_ entries: [ClusterEntry], _ given: String) {
        var seen: Set<String> = []
        let isDuplicate = entries.contains { !seen.insert($0.url.text).inserted }
        if isDuplicate {
            findings.error("initial-cluster", "initial cluster \(given) has duplicate url")
        }
    }

    private func checkOthers(_ entries: [ClusterEntry]) {
        let others = entries.filter { $0.name != member.name }
        for entry in others where entry.url.hostIsWildcard {
            findings.warning(
                "initial-cluster",
                "--initial-cluster has a wildcard address: \(entry.name)=\(entry.url)")
        }
        if others.isEmpty, !settings.isNewCluster, !settings.formsOrJoins,
            entries.contains(where: { $0.name == member.name })
        {
            findings.warning(
                "initial-cluster-state",
                "--initial-cluster-state is existing, but --initial-cluster names no other member "
                    + "to join", suggesting: "new")
        }
        let isApart = others.contains { !$0.url.hostIsLoopback }
        for url in peerURLs where url.hostIsLoopback && isApart {
            findings.warning(
                "initial-advertise-peer-urls",
                "--initial-advertise-peer-urls advertises \(url), a loopback address",
                suggesting: url.replacing(host: member.reachableHost))
        }
    }
}

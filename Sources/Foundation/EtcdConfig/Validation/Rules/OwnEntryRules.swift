//  Rules for this member's entries in `--initial-cluster`: they must have its name and the peer
//  URLs that it advertises.

import CommandLineParser

struct OwnEntryRules {
    typealias ClusterEntry = ServerConfig.ClusterEntry

    let settings: Settings
    let member: ConfiguredMember
    /// The peer URLs that this member advertises.
    let peerURLs: [ConfigURL]
    let findings: ConfigDiagnostics

    /// Checks that `entries` list this member with its advertised peer URLs.
    ///
    /// - Parameter given: the text of `entries`, for messages and corrections.
    func check(_ entries: [ClusterEntry], given: String) {
        var ownName = member.name
        if !entries.contains(where: { $0.name == member.name }) {
            let candidate = likelyName(entries)
            let added =
                given.trimmingBlanks
                + peerURLs.map { ",\(member.name)=\(member.advertisable($0))" }.joined()
            findings.error(
                "name",
                "couldn't find local name \"\(member.name)\" in the initial cluster configuration "
                    + "(it has \(uniqueNames(entries).joined(separator: ", ")))" + unsetFlagHints(),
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
        if member.name == "default" { names.append("--name") }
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

    /// Returns the name of the entry that was probably meant for this member: the entry with its
    /// address, or else one whose name differs by a typo. It is not a typo if the names have
    /// different digits, like `node1` and `node2`, or if the entry is for another host.
    private func likelyName(_ entries: [ClusterEntry]) -> String? {
        let byAddress = entries.first { entry in
            peerURLs.contains { isSamePlace($0, entry.url) }
        }
        if let byAddress { return byAddress.name }
        let isHostKnown = settings.isSet("initial-advertise-peer-urls")
        let hosts = Set(peerURLs.map(\.host))
        let number = member.name.filter(\.isNumber)
        let candidates = entries.filter { entry in
            entry.name.filter(\.isNumber) == number
                && (!isHostKnown || hosts.contains(entry.url.host))
        }
        return closest(to: member.name, among: uniqueNames(candidates))
    }

    /// Compares the advertised URLs with those that `--initial-cluster` has for `ownName`.
    private func checkAdvertised(_ configured: [ConfigURL], _ ownName: String, _ given: String) {
        var unmatched = configured
        var extra: [ConfigURL] = []
        for url in peerURLs {
            // With `auto`, a member finds its old membership by the exact text of the URL.
            let position = unmatched.firstIndex {
                settings.formsOrJoins ? $0.text == url.text : isSamePlace($0, url)
            }
            if let position {
                unmatched.remove(at: position)
            } else {
                extra.append(url)
            }
        }
        guard !unmatched.isEmpty || !extra.isEmpty else { return }
        if settings.isNewCluster, let pending = unresolvedHost(unmatched, extra) {
            findings.warning(
                "initial-advertise-peer-urls",
                "--initial-advertise-peer-urls and --initial-cluster can only be compared once "
                    + "\(pending) has an address; the member waits until the name resolves")
            return
        }
        let advertised = peerURLs.map(\.text).joined(separator: ",")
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
        if settings.isNewCluster || settings.formsOrJoins {
            findings.error("initial-advertise-peer-urls", message, corrections: corrections)
        } else {
            // Only a warning: the cluster already knows the address from `member add`, and etcd
            // does not compare it either.
            findings.warning("initial-advertise-peer-urls", message, corrections: corrections)
        }
    }

    /// Returns a host name that does not resolve yet, if the two lists of URLs may turn out equal
    /// once it does.
    private func unresolvedHost(_ left: [ConfigURL], _ right: [ConfigURL]) -> String? {
        func places(_ urls: [ConfigURL]) -> [String] {
            urls.map { "\($0.scheme) \($0.port)" }.sorted()
        }
        guard places(left) == places(right) else { return nil }
        return (left + right).first { $0.hostNeedsAddress && member.resolve($0.host).isEmpty }?.host
    }

    /// Returns the corrected line for a mismatch between the advertised URLs and
    /// `--initial-cluster`. It trusts the setting that matches the listening ports, or
    /// `--initial-cluster` if both or neither do.
    private func mismatchCorrection(
        _ configured: [ConfigURL], _ ownName: String, _ given: String
    ) -> String {
        let ports = Set(settings.urls("listen-peer-urls").map(\.port))
        let configuredFits = configured.allSatisfy { ports.contains($0.port) }
        let advertisedFits = peerURLs.allSatisfy { ports.contains($0.port) }
        let isOwnSet = settings.isSet("initial-advertise-peer-urls")
        guard isOwnSet, advertisedFits, !configuredFits else {
            let text = configured.map(\.text).joined(separator: ",")
            return settings.line("initial-advertise-peer-urls", text, like: "initial-cluster")
        }
        var isPlaced = false
        let items = given.split(separator: ",").map(\.trimmingBlanks).flatMap { item in
            guard item.split(separator: "=").first?.trimmingBlanks == ownName else {
                return [item]
            }
            defer { isPlaced = true }
            return isPlaced ? [] : peerURLs.map { "\(ownName)=\($0)" }
        }
        return settings.line("initial-cluster", items.joined(separator: ","))
    }

    private func isSamePlace(_ left: ConfigURL, _ right: ConfigURL) -> Bool {
        left.isSamePlace(as: right, resolve: member.resolve)
    }
}

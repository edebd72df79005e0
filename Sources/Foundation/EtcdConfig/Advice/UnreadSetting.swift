//  Settings that somebody has written in a place or a spelling that the member does not read.

import CommandLineParser

/// A setting without effect. `UnreadRules` decides whether the member may start without it.
struct UnreadSetting {
    /// The setting that was probably meant; also `config-file` or `root-password`.
    let name: String
    let text: String
    /// Why it has no effect, with its place.
    let cause: String
    /// Whether `name` is only similar to what was written, so that `text` may be any secret.
    var isGuessed: Bool = false
    /// Whether any other value of the setting is meant to take its place.
    var yieldsToOthers: Bool = false
    /// What to do, if `text` is not the whole value.
    var advice: String?
}

extension UnreadSetting {
    /// The variables of other programs and libraries begin with one of these words.
    private static let foreign: Set<Substring> = ["AWS", "ETCDCTL", "SSL"]

    /// The settings by the letters of their names and YAML keys.
    private static let spellings: [String: String] = {
        var table = [
            "configfile": "config-file", "rootpassword": "root-password",
            "rootpasswordfile": "root-password", "cafile": "trusted-ca-file",
            "peercafile": "peer-trusted-ca-file",
        ]
        for setting in Setting.all {
            let names = [setting.name, setting.yamlKey ?? setting.name] + setting.aliases
            for name in names.map(letters) { table[name] = table[name] ?? setting.name }
        }
        return table
    }()

    /// Other names that people give to settings. Scripts have them, too, so they yield to the real
    /// ones.
    private static let synonyms: [String: String] = Dictionary(
        uniqueKeysWithValues: [
            "config-file": "config conffile", "root-password": "rootpass",
            "cert-file": "cert servercertfile tlscertfile",
            "key-file": "key serverkeyfile tlskeyfile",
            "trusted-ca-file":
                "trustedca trustedcacert trustedcapath clientcafile clienttrustedcafile",
            "auto-tls": "clientautotls", "client-crl-file": "crlfile clientcrl",
            "peer-cert-file": "peercert", "peer-key-file": "peerkey", "peer-crl-file": "peercrl",
            "peer-trusted-ca-file": "peerca peercacert peertrustedca", "discovery": "discoveryurl",
            "data-dir": "datadirectory datapath", "wal-dir": "waldirectory walpath",
            "initial-cluster-state": "clusterstate",
        ].flatMap { name, others in others.split(separator: " ").map { (String($0), name) } })

    /// Removes all that distinguishes `ETCD_CFG_DATA_DIR` or `ECTD_DATADIR` from `data-dir`.
    private static func letters(_ key: String) -> String {
        let plain = (CopiedText(key)?.corrected ?? key).lowercased()
        let words = plain.split { !$0.isLetter && !$0.isNumber }.drop { word in
            ["export", "cfg", "swift"].contains(word)
                || word.count < 6 && editDistance(String(word), "etcd") < 2
        }
        return String(words.joined().trimmingPrefix("etcd"))
    }

    /// Returns the setting that an unknown variable or key probably means; `nil` if there is none.
    init?(key: String, text: String, cause: String) {
        // Kubernetes and Docker's links define variables with these words for each service, and
        // scripts number those of several members.
        let words = key.split(separator: "_")
        guard !words.contains(where: { $0 == "PORT" || $0 == "SERVICE" || Int($0) != nil }),
            !Self.foreign.contains(words.first ?? "")
        else { return nil }
        let whole = Self.letters(key)
        let flag = whole.replacing("clienttransportsecurity", with: "")
            .replacing("transportsecurity", with: "")
        // With wrong indentation, only the end of a YAML path names the setting.
        let path = key.split(separator: ".")
        let ends = path.indices.suffix(2).map { Self.letters(path[$0...].joined(separator: ".")) }
        let exact = Self.spellings[whole] ?? Self.spellings[flag]
        let synonym = exact == nil ? Self.synonyms[flag] : nil
        let misspelt = {
            similar(to: whole, among: Array(Self.spellings.keys)).sorted()
                .compactMap { Self.spellings[$0] }
                .first { Setting.named($0)?.couldHave(text.withoutQuotes.trimmingBlanks) ?? true }
        }
        guard
            let name = exact ?? synonym ?? misspelt()
                ?? ends.compactMap({ Self.spellings[$0] }).first
        else { return nil }
        self.init(
            name: name, text: key.hasPrefix("\"") ? text.withoutQuotes : text, cause: cause,
            isGuessed: !([flag] + ends).contains(Self.letters(name)), yieldsToOthers: synonym != nil
        )
    }

    /// Returns the rest of `initial-cluster`, if a key of a file looks like the name of a member
    /// whose entry has slipped onto a line of its own.
    init?(member key: String, text: String, cause: String) {
        let first = text.withoutQuotes.prefix { $0 != "," }.trimmingBlanks
        let isOther = ["_", ".", "url", "endpoint", "proxy"].contains(
            where: key.lowercased().contains)
        guard !isOther, (try? ConfigURL(first)) != nil else { return nil }
        self.init(
            name: "initial-cluster", text: "\(key)=\(text)",
            cause: cause + ", and looks like a member",
            advice: "write all members as NAME=URL,NAME=URL on the one line of initial-cluster")
    }
}

extension Setting {
    /// Returns whether a text is a plausible value of this setting.
    fileprivate func couldHave(_ text: String) -> Bool {
        isPath
            ? !text.contains("://")
            : (try? read(text)) != nil || YAMLFile.bool(text) != nil || text.isEmpty
    }

    /// Returns the settings that stand as `--flag VALUE` or `ETCD_NAME=VALUE` within a text.
    static func mentioned(in text: String) -> [(setting: Setting, text: String)] {
        let words = text.withoutQuotes.split(whereSeparator: \.isWhitespace)
        return zip(words, words.dropFirst() + [""]).compactMap { word, next in
            let start = word.firstRange(of: "ETCD_")?.lowerBound ?? word.startIndex
            let name = word[start...].prefix { $0 != "=" }
            let value = name.endIndex < word.endIndex ? word[name.endIndex...].dropFirst() : nil
            if let value, let (_, setting) = with(variable: String(name)) {
                return (setting, String(value))
            }
            guard name.hasPrefix("--"), let setting = named(String(name.dropFirst(2))) else {
                return nil
            }
            return (setting, String(value ?? (setting.kind == .bool ? "true" : next)))
        }
    }
}

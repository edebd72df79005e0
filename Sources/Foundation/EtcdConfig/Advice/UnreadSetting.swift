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
}

extension UnreadSetting {
    /// The variables of other programs and libraries begin with one of these words.
    private static let foreign: Set<Substring> = ["AWS", "ETCDCTL", "SSL"]

    /// The settings by the letters of their names, and of other spellings that people use.
    private static let spellings: [String: String] = {
        var table = [
            "configfile": "config-file", "conffile": "config-file", "config": "config-file",
            "rootpassword": "root-password", "rootpasswordfile": "root-password",
            "rootpass": "root-password", "crlfile": "client-crl-file",
            "cafile": "trusted-ca-file", "peercafile": "peer-trusted-ca-file",
        ]
        for setting in Setting.all {
            var names = [setting.name, setting.yamlKey ?? setting.name] + setting.aliases
            if setting.name.hasSuffix("-file"), !["ca-file", "peer-ca-file"].contains(setting.name)
            {
                names.append(String(setting.name.dropLast("-file".count)))
            }
            for name in names.map(letters) { table[name] = table[name] ?? setting.name }
        }
        // The settings for clients have no prefix, unlike those for peers.
        for name in ["auto-tls", "trusted-ca-file"] { table[letters("client" + name)] = name }
        return table
    }()

    /// Removes all that distinguishes `ETCD_CFG_DATA_DIR` or `ECTD_DATADIR` from `data-dir`.
    private static func letters(_ key: String) -> String {
        let plain = (CopiedText(key)?.corrected ?? key).lowercased()
        var words = plain.split { !$0.isLetter && !$0.isNumber }[...]
        if let first = words.first, first.count < 6, editDistance(String(first), "etcd") < 2 {
            words.removeFirst()
        }
        return String(words.joined().trimmingPrefix("etcd").trimmingPrefix("cfg"))
    }

    /// Returns the setting that an unknown variable or key probably means; `nil` if there is none.
    init?(key: String, text: String, cause: String) {
        // Kubernetes and Docker's links define variables with these words for each service.
        let words = key.split(separator: "_")
        guard !words.contains("PORT"), !words.contains("SERVICE"),
            !Self.foreign.contains(words.first ?? "")
        else { return nil }
        let whole = Self.letters(key)
        let flag = whole.replacing("clienttransportsecurity", with: "")
            .replacing("transportsecurity", with: "")
        // With wrong indentation, only the end of a YAML path names the setting.
        let path = key.split(separator: ".")
        let ends = path.indices.suffix(2).map { Self.letters(path[$0...].joined(separator: ".")) }
        let spellings = Self.spellings
        guard
            let spelling = [whole, flag].first(where: spellings.keys.contains)
                ?? similar(to: whole, among: Array(spellings.keys)).min()
                ?? ends.first(where: spellings.keys.contains), let name = spellings[spelling]
        else { return nil }
        self.init(
            name: name, text: text, cause: cause,
            isGuessed: !([flag] + ends).contains(Self.letters(name)))
    }
}

extension Setting {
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

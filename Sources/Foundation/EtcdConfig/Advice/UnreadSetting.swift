//  Settings that somebody has written in a place or a spelling that the member does not read.

import CommandLineParser

/// One of our settings, without effect. `UnreadRules` decides whether the member may start so.
struct UnreadSetting {
    /// The name of the setting; also `config-file` or `root-password`.
    let name: String
    let text: String
    /// Why it has no effect, with its place.
    let cause: String
    /// Whether a value in a YAML file would take its place.
    var yieldsToYAML: Bool = true
    /// Whether it can only be meant for this member, so that it asks for TLS even if no URL does.
    var isAddressed: Bool = false
    /// What to do, if `text` is not the whole value.
    var advice: String?
}

extension UnreadSetting {
    /// The settings by the letters of their names and YAML keys.
    private static let spellings: [String: String] = Dictionary(
        [
            ("configfile", "config-file"), ("rootpassword", "root-password"),
            ("rootpasswordfile", "root-password"),
        ]
            + Setting.all.flatMap { setting in
                ([setting.name, setting.yamlKey ?? setting.name] + setting.aliases)
                    .map { (letters($0), setting.name) }
            }, uniquingKeysWith: { first, _ in first })

    /// Removes all that distinguishes `ETCD_CFG_DATA_DIR` or `etcd.dataDir` from `data-dir`.
    private static func letters(_ key: some StringProtocol) -> String {
        let plain = (CopiedText(key)?.corrected ?? String(key)).lowercased()
        return plain.split { !$0.isLetter && !$0.isNumber }
            .drop { ["export", "etcd", "cfg", "swift"].contains(String($0)) }.joined()
    }

    /// Returns the setting whose name an unknown variable or key has, letter for letter. The key
    /// may be in the wrong map of a YAML file, unless that may be the map of another program.
    static func name(of key: String) -> String? {
        let path = key.split(separator: ".").map(letters)
        guard let leaf = path.last, let map = path.dropLast().last else {
            // Scripts have variables of their own, such as `DATA_DIR`.
            let isGeneral =
                key.split(separator: "_").count < 3
                && key.allSatisfy { $0.isUppercase || $0 == "_" }
                && !key.hasPrefix("ETCD") && !key.hasPrefix("INITIAL")
            return isGeneral ? nil : spellings[letters(key)]
        }
        let side = ["peer", "client"].first(where: map.hasPrefix)
        guard side != nil || ["", "security", "tls"].contains(map) else { return nil }
        let inMap = side.map { [$0 + "transportsecurity" + leaf, $0 + leaf] } ?? []
        return (inMap + [leaf]).compactMap { spellings[$0] }.first
    }

    /// Returns the setting from which an unknown name differs in one letter. That is only a hint.
    static func name(like key: String) -> String? {
        let given = letters(key)
        if editDistance(String(given.prefix(4)), "etcd") == 1,
            let name = spellings[String(given.dropFirst(4))]
        {
            return name
        }
        let near = spellings.filter { known, _ in
            // One mistake leaves the first or the last letter as it is.
            abs(known.utf8.count - given.utf8.count) < 2
                && (known.utf8.first == given.utf8.first || known.utf8.last == given.utf8.last)
                && editDistance(known, given) == 1
        }
        return near.values.min()
    }

    /// Returns the settings that stand as `--flag VALUE` or `ETCD_NAME=VALUE` within a text.
    static func mentioned(in text: String) -> [(name: String, text: String)] {
        let words = text.withoutQuotes.split(whereSeparator: \.isWhitespace)
        return zip(words, words.dropFirst() + [""]).compactMap { word, next in
            let start = word.firstRange(of: "ETCD_")?.lowerBound ?? word.startIndex
            let key = word[start...].prefix { $0 != "=" }
            let value = key.endIndex < word.endIndex ? word[key.endIndex...].dropFirst() : nil
            guard key.hasPrefix("--") || key.hasPrefix("ETCD_") && value != nil,
                let name = name(of: String(key))
            else { return nil }
            return (name, String(value ?? (Setting.named(name)?.kind == .bool ? "true" : next)))
        }
    }
}

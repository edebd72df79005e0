//  Settings that somebody has written in a place or a spelling that the member does not read.

import CommandLineParser

/// One of our settings, without effect. `UnreadRules` decides whether the member may start so.
struct UnreadSetting {
    /// The name of the setting; also `config-file` or `root-password`.
    let name: String
    let text: String
    /// Why it has no effect, with its place.
    let cause: String
    /// Whether any other value of the setting is meant to take its place.
    var yieldsToOthers: Bool = false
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
    /// may be in the wrong map of a YAML file.
    static func name(of key: String) -> String? {
        let path = key.split(separator: ".")
        guard let last = path.last, path.count > 1 else { return spellings[letters(key)] }
        let (map, leaf) = (letters(path[path.count - 2]), letters(last))
        let side = ["peer", "client"].first(where: map.hasPrefix)
        // The maps of other programs have single words such as `name`, too.
        let isOwn = map.hasSuffix("security") || !last.allSatisfy(\.isLowercase)
        let inMap = side.map { [$0 + "transportsecurity" + leaf, $0 + leaf] } ?? []
        return ([letters(key)] + inMap + (isOwn ? [leaf] : [])).compactMap { spellings[$0] }.first
    }

    /// Returns the setting from which an unknown name differs in one letter. That is only a hint.
    static func name(like key: String) -> String? {
        let given = letters(key)
        let near = spellings.filter { known, _ in
            [known, "etcd" + known].contains {
                abs($0.count - given.count) < 2 && editDistance($0, given) == 1
            }
        }
        return near.values.min()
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

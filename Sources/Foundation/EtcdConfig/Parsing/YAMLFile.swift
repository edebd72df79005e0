//  The YAML (or JSON) file of --config-file, flattened into settings by their YAML keys.

import CommandLineParser

/// The values of a YAML file.
struct YAMLFile {
    struct Entry: Hashable {
        /// The path of keys, joined with dots, as written.
        let key: String
        /// A scalar's text, or a list's items joined with commas.
        let text: String
        /// The value if it is an integer, such as `5`, `0x10` or `8e9`.
        var integer: Int64?
        /// Whether the value is missing or `null`.
        var isNull = false
        /// The number of the line in the file, starting at 1.
        let line: Int
        /// The reason why no setting can have this value. If there is one, `text` is only a
        /// placeholder.
        var defect: String?
        /// The text that was probably meant in place of a map.
        var meant: String?
        /// Whether this sets nothing, even if its key is a misspelt setting: it is null, or it
        /// belongs to a node that only exists for aliases.
        var isUnset: Bool = false
    }

    private(set) var entries: [Entry] = []
    /// The entries of replaced maps, and of the documents after the first.
    private(set) var ignoredEntries: [Entry] = []
    /// Warnings about valid YAML that is probably a mistake, such as a duplicate key.
    let warnings: [String]
    /// The total length of keys and texts so far. Aliases can make it many times the file size.
    private var size = 0

    /// Parses a file.
    ///
    /// - Throws: the parser's error, or an error if the file is not a map.
    init(_ bytes: [UInt8]) throws(ValueError) {
        let parser = YAMLParser(bytes)
        let root: YAMLNode?
        do {
            root = try parser.document()
        } catch {
            throw ValueError("error converting YAML to JSON: yaml: \(error)")
        }
        warnings = parser.warnings
        try flatten(parser.ignored, below: "")
        ignoredEntries = exchange(&entries, with: [])
        switch root?.content {
        case nil: break
        case .mapping(let mapping): try flatten(mapping.pairs, below: "")
        case .scalar(let text, isPlain: true) where YAMLFile.isNull(text): break
        default:
            throw ValueError("the file is neither KEY=VALUE lines nor a YAML map of settings")
        }
    }

    private mutating func flatten(
        _ pairs: [YAMLMapping.Pair], below prefix: String, isTemplate: Bool = false
    ) throws(ValueError) {
        for (name, value, line) in pairs {
            let key = prefix + name
            try count(key, line)
            // Such a value would lose its brackets, or become a key.
            if !value.isScalar, Setting.with(yamlKey: key)?.setting.hasPassword == true {
                let defect = "is not a text in YAML; put it in single quotes"
                entries.append(Entry(key: key, text: Secrets.mask, line: line, defect: defect))
                continue
            }
            switch value.content {
            case .mapping(let inner)
            where !inner.pairs.isEmpty && Setting.with(yamlKey: key) != nil:
                entries.append(
                    Entry(
                        key: key, text: "{...}", line: line, defect: "cannot be a map",
                        meant: key.lowercased() == "initial-cluster" ? value.members : nil))
            case .mapping(let inner):
                // An unknown map with an anchor serves its aliases, unless its name is misspelt.
                let servesAliases =
                    value.isAnchored && !Setting.isKnown(yamlKey: key)
                    && !["transport", "security"].contains(where: key.lowercased().contains)
                try flatten(inner.pairs, below: key + ".", isTemplate: isTemplate || servesAliases)
            case .binary:
                entries.append(
                    Entry(key: key, text: "!!binary", line: line, defect: "cannot be !!binary"))
            case .sequence(let items) where !items.allSatisfy(\.isScalar):
                size += items.count
                entries.append(
                    Entry(
                        key: key, text: "[...]", line: line,
                        defect: "cannot be a list of anything but texts",
                        meant: key.lowercased() == "initial-cluster" ? value.members : nil))
            case .sequence(let items):
                var texts: [String] = []
                for case .scalar(let text, _) in items.map(\.content) {
                    try count(text, line)
                    texts.append(text)
                }
                let text = texts.joined(separator: ",")
                entries.append(Entry(key: key, text: text, line: line, isUnset: isTemplate))
            case .scalar(let text, let isPlain):
                try count(text, line)
                var entry = Entry(key: key, text: text, line: line)
                if isPlain {
                    entry.integer = YAMLFile.integer(text)
                    entry.isNull = YAMLFile.isNull(text)
                }
                entry.isUnset = entry.isNull || isTemplate
                if text.unicodeScalars.contains("\u{FFFD}") { entry.defect = "is not UTF-8 text" }
                entries.append(entry)
            }
        }
    }

    private mutating func count(_ text: String, _ line: Int) throws(ValueError) {
        size += text.utf8.count + 1
        guard size <= ConfigBounds.yamlExpansionMax else {
            throw YAMLParser.expansion(line: line)
        }
    }

    private static func isNull(_ text: String) -> Bool {
        ["", "~", "null", "Null", "NULL"].contains(text)
    }

    private static func integer(_ text: String) -> Int64? {
        let digits = text.replacing("_", with: "")
        if let number = try? GoSyntax.signed(digits) { return number }
        guard digits.allSatisfy({ "0123456789.eE+-".contains($0) }) else { return nil }
        return Double(digits).flatMap { Int64(exactly: $0) }
    }

    /// Parses a YAML boolean, which may also be `yes`, `no`, `on` or `off`. Returns `nil` for other
    /// texts.
    static func bool(_ text: String) -> Bool? {
        switch text.lowercased() {
        case "true", "yes", "on", "y": true
        case "false", "no", "off", "n": false
        default: nil
        }
    }
}

extension YAMLNode {
    fileprivate var isScalar: Bool {
        if case .scalar = content { true } else { false }
    }

    /// The pairs of a map, or of a list of maps, as `NAME=URL,…`; `nil` for any other node.
    fileprivate var members: String? {
        var items = [self]
        if case .sequence(let list) = content { items = list }
        var members: [String] = []
        for item in items.prefix(100) {
            guard case .mapping(let mapping) = item.content else { return nil }
            for (name, value, _) in mapping.pairs.prefix(100) {
                guard case .scalar(let url, _) = value.content, url.utf8.count < 1_000,
                    url.contains("://")
                else { return nil }
                members.append("\(name)=\(url)")
            }
        }
        return members.joined(separator: ",")
    }
}

extension Setting {
    /// Returns whether a YAML key names a setting, or a map that contains settings.
    static func isKnown(yamlKey key: String) -> Bool {
        let prefix = key.lowercased() + "."
        return with(yamlKey: key) != nil || byYAMLKey.keys.contains { $0.hasPrefix(prefix) }
    }

    /// Returns the setting for a dotted YAML key such as `client-transport-security.cert-file`.
    /// Ignores case.
    static func with(yamlKey key: String) -> (name: String, setting: Setting)? {
        byYAMLKey[key.lowercased()]
    }

    private static let byYAMLKey: [String: (name: String, setting: Setting)] = {
        var table: [String: (name: String, setting: Setting)] = [:]
        for setting in all {
            guard let key = setting.yamlKey else { continue }
            table[key.lowercased()] = (setting.name, setting)
            for alias in setting.aliases { table[alias.lowercased()] = (alias, setting) }
        }
        return table
    }()
}

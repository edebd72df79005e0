//  Reads the file of --config-file in either format.

import CommandLineParser

extension SettingSources {
    /// Reads the settings from the text of a configuration file.
    ///
    /// - Returns: true for a YAML file, which replaces all flags and variables.
    mutating func readFile(_ path: String, _ text: String) -> Bool {
        let looksLikeYAML = [".yml", ".yaml", ".json"].contains { path.hasSuffix($0) }
        defer { checkKeys(path, text) }
        if KeyValueFile.recognizes(text) ?? !looksLikeYAML {
            readKeyValues(path, KeyValueFile(text))
            return false
        }
        readYAML(path, text)
        return true
    }

    /// Warns about typographic characters in the indentation, the key or the separator of a line,
    /// because they keep the setting from being recognized. `SourceRules` checks the values.
    private mutating func checkKeys(_ path: String, _ text: String) {
        let lines = text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        for (number, line) in zip(1..., lines) {
            guard let plain = CopiedText(line)?.corrected,
                let separator = line.firstIndex(where: { ":=：＝".contains($0) })
            else { continue }
            let isYAML = ":：".contains(line[separator])
            let rest = line[separator...].dropFirst()
            // In YAML, a plain blank belongs to the separator.
            let blank = isYAML ? rest.prefix(1).filter(\.isWhitespace) : ""
            guard let copied = CopiedText(String(line[...separator]) + blank) else { continue }
            let key = String(plain.prefix { !":=".contains($0) })
            let name = key.trimmingBlanks.withoutQuotes
            guard
                let setting = Setting.with(variable: name)?.setting ?? Setting.named(name)
                    ?? Setting.all.first(where: { $0.yamlKey?.hasSuffix("." + name) == true })
            else { continue }
            let value = setting.shown(plain.dropFirst(key.count + 1).trimmingBlanks)
            problems.append(
                ConfigProblem(
                    .warning, setting: "config-file",
                    "\(path):\(number): the line contains "
                        + copied.names.joined(separator: " and "),
                    corrections: [key + (isYAML ? ": " : "=") + value]))
        }
    }

    private mutating func readKeyValues(_ path: String, _ file: KeyValueFile) {
        settings.preferredForm = .keyValueFile(path: path, line: 0)
        for (line, reason) in file.errors { problem("config-file", "\(path):\(line): \(reason)") }
        for entry in file.entries {
            let place = "\(path):\(entry.line)"
            let upper = entry.key.uppercased().replacing("-", with: "_")
            let variable = upper.hasPrefix("ETCD_") ? upper : "ETCD_" + upper
            if [RootPasswordSource.variable, RootPasswordSource.fileVariable].contains(variable) {
                rootPasswordEntries[variable] = entry.value
                if let doubt = entry.doubt { problem(variable, "\(place): \(entry.key) \(doubt)") }
                continue
            }
            guard let (name, setting) = Setting.with(variable: variable) else {
                warn(
                    entry.key, "unrecognized key in the configuration file",
                    ["key": entry.key, "place": place, "hint": hint(for: variable)])
                continue
            }
            if entry.value.isEmpty { continue }
            if let doubt = entry.doubt, setting.hasPassword {
                problem(setting.name, "\(place): \(entry.key) \(doubt)")
                continue
            }
            do {
                let value = try setting.read(entry.value)
                assign(
                    value, to: setting, origin: .keyValueFile(path: path, line: entry.line),
                    spelling: name)
            } catch {
                let shown = setting.shown(entry.value)
                reject(
                    entry.value, of: setting, .keyValueFile(path: path, line: entry.line),
                    "invalid value \"\(shown)\" for \(entry.key): \(error) (\(place))")
            }
        }
    }

    private mutating func readYAML(_ path: String, _ text: String) {
        settings.preferredForm = .yamlFile(path: path, line: 0)
        notices.append(
            ConfigNotice(
                .info, setting: "config-file",
                "loaded server configuration, other configuration command line flags and "
                    + "environment variables will be ignored if provided", ["path": path]))
        let file: YAMLFile
        do {
            file = try YAMLFile(text)
        } catch {
            problem("config-file", "\(path): \(error)")
            return
        }
        for warning in file.warnings { warn("config-file", "\(path): \(warning)", [:]) }
        for entry in file.entries { take(entry, path) }
    }

    private mutating func take(_ entry: YAMLFile.Entry, _ path: String) {
        let place = "\(path):\(entry.line)"
        if let defect = entry.defect, Setting.isKnown(yamlKey: entry.key) {
            problem("config-file", "\(path): line \(entry.line): \(entry.key) \(defect)")
            return
        }
        guard let (name, setting) = Setting.with(yamlKey: entry.key) else {
            takeUnknown(entry, place)
            return
        }
        if entry.isNull { return }
        do {
            let value = try setting.readYAML(entry)
            assign(
                value, to: setting, origin: .yamlFile(path: path, line: entry.line),
                spelling: name)
        } catch {
            let shown = setting.shown(entry.text)
            reject(
                entry.text, of: setting, .yamlFile(path: path, line: entry.line),
                "invalid value \"\(shown)\" for \(entry.key): \(error) (\(place))")
        }
    }

    private mutating func takeUnknown(_ entry: YAMLFile.Entry, _ place: String) {
        var hint = ""
        if let setting = Setting.named(entry.key.lowercased()) {
            hint = setting.yamlKey.map { "in a file it belongs to \($0)" } ?? "only a flag sets it"
        } else if let similar = Setting.similar(to: entry.key.lowercased()) {
            hint = "did you mean \(similar)?"
        }
        warn(
            entry.key, "unrecognized key in the configuration file",
            ["key": entry.key, "place": place, "hint": hint])
    }
}

extension Setting {
    /// Parses a value from a YAML file. The syntax is that of flags, with etcd's exceptions: an
    /// integer is a duration in nanoseconds, and an empty choice or a certificate validity of 0
    /// means the default.
    func readYAML(_ entry: YAMLFile.Entry) throws(ValueError) -> SettingValue {
        switch (kind, entry.integer) {
        case (.duration, let number?): .nanoseconds(number)
        case (.uint, 0?) where name == "self-signed-cert-validity": standardValue
        case (.uint, let number?), (.int, let number?): try read(String(number))
        case (.choice, _) where entry.text.isEmpty: standardValue
        case (.bool, _):
            if let isOn = YAMLFile.bool(entry.text) { .flag(isOn) } else { try read(entry.text) }
        default: try read(entry.text)
        }
    }
}

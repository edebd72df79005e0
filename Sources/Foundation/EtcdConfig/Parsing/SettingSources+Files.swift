//  Reads the file of --config-file in either format, and the environment file of the service.

import CommandLineParser
import RuntimeCore

extension SettingSources {
    /// Reads the settings of a configuration file.
    ///
    /// - Returns: true for a YAML file, which replaces all flags and variables.
    mutating func readFile(
        _ path: String, isNested: Bool = false, contents: (String) throws -> [UInt8]
    ) throws -> Bool {
        let bytes = try contents(path)
        let text = String(file: bytes)
        defer { checkKeys(path, text) }
        let looksLikeYAML = [".yml", ".yaml", ".json"].contains { path.hasSuffix($0) }
        guard !bytes.contains(0), KeyValueFile.recognizes(text) ?? !looksLikeYAML else {
            readYAML(path, bytes)
            return true
        }
        let file = KeyValueFile(bytes)
        checkSyntax(of: file, path, bytes, isOfService: path == MemberSettings.packagedFile)
        // As under systemd, the variables of this file may name another file.
        let next = file.entries.first { $0.key == "ETCD_CONFIG_FILE" }?.value ?? ""
        if next.isEmpty || next == path {
            readKeyValues(path, file)
            return false
        }
        if isNested { throw ValueError("\(path): only the first file may have ETCD_CONFIG_FILE") }
        for entry in file.entries where environment[entry.key, default: ""].isEmpty {
            environment[entry.key] = entry.value
        }
        notePassed(file, path)
        return try readFile(next, isNested: true, contents: contents)
    }

    /// Checks the file whose variables systemd has passed to this process.
    mutating func checkServiceFile(_ path: String, contents: (String) throws -> [UInt8]) {
        do {
            let bytes = try contents(path)
            if bytes.contains(0) { return problem("config-file", "\(path): \(Self.notUTF8)") }
            let file = KeyValueFile(bytes)
            checkSyntax(of: file, path, bytes, isOfService: true)
            checkKeys(path, String(file: bytes))
            notePassed(file, path)
            // Variables with the prefix are checked with the rest of the environment.
            for entry in file.entries where entry.setting == nil {
                if entry.key.uppercased().hasPrefix("ETCD_"), environment[entry.key] != nil {
                    continue
                }
                guard !entry.isRootPassword, !entry.isOfUnit else { continue }
                noteUnknown(entry.key, entry.value, at: .keyValueFile(path: path, line: entry.line))
            }
        } catch let error as FileError where error.kind == .notFound {
            return
        } catch {
            warn("config-file", "cannot check the file of the service", ["error": "\(error)"])
        }
    }

    private static let notUTF8: String = "the file is not UTF-8 text; save it as UTF-8"

    /// Lets messages name the lines from which variables come.
    private mutating func notePassed(_ file: KeyValueFile, _ path: String) {
        settings.preferredForm = .keyValueFile(path: path, line: 0)
        for entry in file.entries where environment[entry.key] == entry.value {
            passed[entry.key] = .keyValueFile(path: path, line: entry.line)
        }
    }

    /// Reports invalid lines, and the settings that systemd would not pass on as they are meant.
    private mutating func checkSyntax(
        of file: KeyValueFile, _ path: String, _ bytes: [UInt8], isOfService: Bool
    ) {
        for (line, reason, text) in file.errors {
            problem(
                "config-file", "\(path):\(line): \(reason)",
                corrections: lines(in: text.replacing(": ", with: "=", maxReplacements: 1)))
        }
        let hasVariables = isOfService || file.entries.contains { $0.key.hasPrefix("ETCD_") }
        let values = file.values
        let oldest = isOfService ? KeyValueFile(bytes, systemd: 219).values : values
        for entry in file.entries {
            let place = "\(path):\(entry.line): \(entry.key)"
            let setting = entry.setting?.setting
            // The tools ignore errors in the settings that they do not need.
            let name = setting?.name ?? (entry.isConfigFile ? "config-file" : entry.variable)
            let isSecret = setting?.hasPassword ?? (entry.variable == RootPasswordSource.variable)
            let shown = isSecret ? Secrets.mask : setting?.shown(entry.value) ?? entry.value
            var corrections = ["\(entry.variable)=\(KeyValueFile.quoted(shown))"]
            if ["data-dir", "wal-dir", "name", "force-new-cluster"].contains(name) {
                corrections = [
                    "if the service has run with this line, delete it",
                    "only for a service that is meant to change: \(corrections[0])",
                ]
            }
            if entry.value.unicodeScalars.contains("\u{FFFD}") || entry.key.contains("\u{FFFD}") {
                problem(name, "\(place): \(Self.notUTF8)")
            } else if let doubt = entry.doubt, isSecret || entry.isRootPassword {
                problem(name, "\(place) \(doubt)")
            } else if entry.isOfUnit {
                let assignments = String(file: bytes).split(whereSeparator: \.isNewline)
                    .filter { $0.trimmingBlanks.hasPrefix(entry.key) }
                problem(
                    "config-file",
                    "\(place) belongs into a unit or a drop-in of systemd; a configuration file "
                        + "has only lines such as ETCD_NAME=infra0",
                    corrections: lines(in: assignments.joined(separator: " ")))
            } else if setting == nil, !entry.isRootPassword, !entry.isConfigFile {
                continue
            } else if hasVariables, entry.key != entry.variable, !entry.value.isEmpty {
                // The unit may use such a variable in its command.
                let flag = arguments.flags.last { $0.flag.name == name }?.value
                let given = flag ?? environment[entry.variable] ?? values[entry.variable]
                if given == entry.value { continue }
                problem(
                    name, "\(place) is not the name of a variable, so a service would ignore it",
                    corrections: corrections)
            } else if ![oldest[entry.key], environment[entry.key]].contains(entry.value) {
                problem(
                    name,
                    "\(place) is lost or changed when systemd reads it, because of a byte order "
                        + "mark before it, a control character, or a backslash in it or at the end "
                        + "of the comment above", corrections: corrections)
            }
        }
    }

    /// Returns the lines of a KEY=VALUE file for the flags and variables within a text.
    private func lines(in text: String) -> [String] {
        Setting.mentioned(in: text).map {
            "\($0.setting.variable)=\(KeyValueFile.quoted($0.setting.shown($0.text)))"
        }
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
        for entry in file.entries {
            let origin = SettingOrigin.keyValueFile(path: path, line: entry.line)
            guard let (name, setting) = entry.setting else {
                otherEntries[entry.variable] = entry.value
                if entry.isRootPassword || entry.isConfigFile || entry.isOfUnit { continue }
                reportUnknown(entry.key, entry.value, at: origin)
                continue
            }
            if entry.value.isEmpty || entry.doubt != nil && setting.hasPassword { continue }
            take(entry.value, for: setting, key: entry.key, spelling: name, origin) {
                () throws(ValueError) in try setting.read(entry.value)
            }
        }
    }

    private mutating func readYAML(_ path: String, _ bytes: [UInt8]) {
        settings.preferredForm = .yamlFile(path: path, line: 0)
        notices.append(
            ConfigNotice(
                .info, setting: "config-file",
                "loaded server configuration, other configuration command line flags and "
                    + "environment variables will be ignored if provided", ["path": path]))
        let file: YAMLFile
        do {
            file = try YAMLFile(bytes)
        } catch {
            let cause = bytes.contains(0) ? "\n   unless it is YAML in UTF-16, \(Self.notUTF8)" : ""
            return problem("config-file", "\(path): \(error)\(cause)")
        }
        for warning in file.warnings { warn("config-file", "\(path): \(warning)", [:]) }
        for entry in file.entries { take(entry, path) }
        for entry in file.ignoredEntries where !entry.isNull {
            guard let (_, setting) = Setting.with(yamlKey: entry.key) else { continue }
            noteIgnored(
                setting, entry.text,
                "\(path):\(entry.line): \(entry.key) is in a map that is repeated later, or in a "
                    + "second YAML document")
        }
    }

    private mutating func take(_ entry: YAMLFile.Entry, _ path: String) {
        let origin = SettingOrigin.yamlFile(path: path, line: entry.line)
        let known = Setting.with(yamlKey: entry.key)
        if entry.key == "apiVersion" {
            return problem(
                "config-file", "\(path) is a manifest of Kubernetes; give its flags instead")
        }
        if let defect = entry.defect, Setting.isKnown(yamlKey: entry.key) {
            let line = known.flatMap { name, setting in
                entry.meant.map { settings.line(setting.name, setting.shown($0), as: origin) }
            }
            return problem(
                "config-file", "\(path): line \(entry.line): \(entry.key) \(defect)",
                corrections: line.map { [$0] } ?? [])
        }
        // A key without a value sets nothing, and neither does a map whose keys are comments.
        if entry.isNull, Setting.isKnown(yamlKey: entry.key) { return }
        guard let (name, setting) = known else {
            return reportUnknown(entry.key, entry.isUnset ? "" : entry.text, at: origin)
        }
        take(entry.text, for: setting, key: entry.key, spelling: name, origin) {
            () throws(ValueError) in try setting.readYAML(entry)
        }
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

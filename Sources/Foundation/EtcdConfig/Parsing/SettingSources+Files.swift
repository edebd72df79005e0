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
        let isOfService = path == MemberSettings.packagedFile
        let (isKeyValue, stray) = KeyValueFile.beginning(of: text)
        guard !bytes.contains(0), isKeyValue ?? (isOfService || stray == nil && !looksLikeYAML)
        else {
            readYAML(path, bytes)
            return true
        }
        let file = entries(path, bytes, isOfService: isOfService)
        // As under systemd, the variables of this file may name another file.
        let next = file.first(where: \.isConfigFile)?.value ?? ""
        if next.isEmpty || next == path {
            readKeyValues(path, file)
            return false
        }
        if isNested { throw ValueError("\(path): only the first file may have ETCD_CONFIG_FILE") }
        for entry in file where environment[entry.key, default: ""].isEmpty {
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
            let file = entries(path, bytes, isOfService: true)
            checkKeys(path, String(file: bytes))
            notePassed(file, path)
            // Variables with the prefix are checked with the rest of the environment.
            for entry in file where entry.setting == nil {
                if entry.key.uppercased().hasPrefix("ETCD_"), environment[entry.key] != nil {
                    continue
                }
                guard !entry.isRootPassword, !entry.isConfigFile else { continue }
                noteUnknown(entry.key, entry.value, at: .keyValueFile(path: path, line: entry.line))
            }
        } catch let error as FileError where error.kind == .notFound {
            return
        } catch {
            warn("config-file", "cannot check the file of the service", ["error": "\(error)"])
        }
    }

    private static let notUTF8: String = "the file is not UTF-8 text; save it as UTF-8"
    private static let otherLines: String =
        "no shell runs this file, and a comment begins with #"

    /// Lets messages name the lines from which variables come.
    private mutating func notePassed(_ file: [KeyValueFile.Entry], _ path: String) {
        settings.preferredForm = .keyValueFile(path: path, line: 0)
        for entry in file where environment[entry.key] == entry.value {
            passed[entry.key] = .keyValueFile(path: path, line: entry.line)
        }
    }

    /// Returns the assignments of a KEY=VALUE file that count, and reports its other lines. As for
    /// etcd, systemd drops those of the service, so they matter only by their effect.
    private mutating func entries(_ path: String, _ bytes: [UInt8], isOfService: Bool)
        -> [KeyValueFile.Entry]
    {
        let file = KeyValueFile(bytes)
        for (line, reason, text) in file.errors {
            let cause = "\(path):\(line): \(reason)"
            let statement = text.hasPrefix("//") ? "" : text
            // Such a line may be YAML, or lack its equals sign.
            let key = String(statement.prefix { !":= \t".contains($0) })
            let rest = statement.dropFirst(key.count).drop(while: ":= \t".contains)
            let meant =
                UnreadSetting.name(of: key).map { [(name: $0, text: String(rest))] }
                ?? UnreadSetting.mentioned(in: statement)
            unread += meant.filter { _ in isOfService }.map {
                UnreadSetting(
                    name: $0.name, text: $0.text, cause: cause, isAddressed: key == $0.name)
            }
            let lines = meant.compactMap { name, text in
                Setting.named(name).map {
                    "\($0.variable)=\(KeyValueFile.quoted($0.shown(text.withoutQuotes)))"
                }
            }
            problems.append(
                ConfigProblem(
                    isOfService ? .warning : .error, setting: "config-file",
                    cause + (meant.isEmpty ? "\n   \(Self.otherLines)" : ""), corrections: lines))
        }
        checkMembers(path, file.entries.map { ($0.key, $0.value, $0.line) })
        let hasVariables = isOfService || file.entries.contains { $0.key.hasPrefix("ETCD_") }
        let oldest = (isOfService ? KeyValueFile(bytes, systemd: 219) : file).values
        return file.entries.filter { entry in
            let place = "\(path):\(entry.line): \(entry.key)"
            let setting = entry.setting?.setting
            // The tools ignore errors in the settings that they do not need.
            let own = entry.isConfigFile ? "config-file" : "root-password"
            let name = setting?.name ?? own
            let cause: String
            // systemd drops the whole file for such a line, whatever its key is.
            if (entry.key + entry.value).unicodeScalars.contains("\u{FFFD}") {
                problem(setting?.name ?? entry.variable, "\(place): \(Self.notUTF8)")
                return true
            } else if entry.isOfUnit {
                cause = "\(place) belongs into a unit or a drop-in of systemd"
                let lines = String(file: bytes).split(whereSeparator: \.isNewline)
                for line in lines where line.trimmingBlanks.hasPrefix(entry.key) {
                    noteSettings(in: String(line), cause)
                }
                problems.append(
                    ConfigProblem(isOfService ? .warning : .error, setting: "config-file", cause))
                return false
            } else if setting == nil, !entry.isRootPassword, !entry.isConfigFile {
                return true
            } else if hasVariables, entry.key != entry.variable, !entry.value.isEmpty {
                cause = "\(place) is not the name of an ETCD_ variable, and is ignored"
            } else if let doubt = entry.doubt, setting?.hasPassword ?? entry.isRootPassword {
                problem(name, "\(place) \(doubt)")
                return true
            } else if ![oldest[entry.key], environment[entry.key]].contains(entry.value) {
                cause =
                    "\(place) is lost or changed when systemd reads it, because of a byte order "
                    + "mark before it, a control character, or a backslash in it or at the end of "
                    + "the comment above"
            } else {
                return true
            }
            warn(name, cause, [:])
            if UnreadSetting.name(of: entry.key) == nil { return false }
            unread.append(
                UnreadSetting(
                    name: name, text: entry.value, cause: cause, isAddressed: entry.key == name))
            return false
        }
    }

    /// Notes the members that have slipped from an unfinished `initial-cluster` onto later lines.
    private mutating func checkMembers(
        _ path: String, _ lines: [(key: String, text: String, line: Int)]
    ) {
        guard
            let list = lines.lastIndex(where: {
                ["initial-cluster", "ETCD_INITIAL_CLUSTER"].contains($0.key)
            })
        else { return }
        let start = lines[list].text
        let rest = lines[(list + 1)...].prefix {
            let url = try? ConfigURL($0.text.withoutQuotes.prefix { $0 != "," }.trimmingBlanks)
            return url != nil && UnreadSetting.name(of: $0.key) == nil
        }
        guard let next = rest.first,
            start.isEmpty || start.hasSuffix(",") || next.key.hasPrefix(",")
        else { return }
        unread.append(
            UnreadSetting(
                name: "initial-cluster",
                text: start + rest.map { ",\($0.key)=\($0.text)" }.joined(),
                cause: "\(path):\(next.line): \(next.key) looks like a member", yieldsToYAML: false,
                advice: "write all members as NAME=URL,NAME=URL on the one line of initial-cluster")
        )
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

    private mutating func readKeyValues(_ path: String, _ file: [KeyValueFile.Entry]) {
        settings.preferredForm = .keyValueFile(path: path, line: 0)
        for entry in file {
            let origin = SettingOrigin.keyValueFile(path: path, line: entry.line)
            guard let (name, setting) = entry.setting else {
                otherEntries[entry.variable] = entry.value
                if entry.isRootPassword || entry.isConfigFile { continue }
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
            let stray = KeyValueFile.beginning(of: String(file: bytes)).strayLine
            let cause =
                bytes.contains(0)
                ? "\(path): \(error)\n   unless it is YAML in UTF-16, \(Self.notUTF8)"
                : stray.map {
                    "\(path):\($0): expected KEY: VALUE or KEY=VALUE; \(Self.otherLines)"
                }
            return problem("config-file", cause ?? "\(path): \(error)")
        }
        checkMembers(path, file.entries.map { ($0.key, $0.isNull ? "" : $0.text, $0.line) })
        for warning in file.warnings { warn("config-file", "\(path): \(warning)", [:]) }
        if file.entries.contains(where: { $0.key == "apiVersion" }),
            !file.entries.contains(where: { Setting.isKnown(yamlKey: $0.key) })
        {
            return problem(
                "config-file", "\(path) is a manifest of Kubernetes; give its flags instead")
        }
        for entry in file.entries { take(entry, path) }
        for entry in file.ignoredEntries where !entry.isNull {
            guard let (_, setting) = Setting.with(yamlKey: entry.key) else { continue }
            let cause =
                "\(path):\(entry.line): \(entry.key) is in a map that is repeated later, or in a "
                + "second YAML document"
            unread.append(UnreadSetting(name: setting.name, text: entry.text, cause: cause))
        }
    }

    private mutating func take(_ entry: YAMLFile.Entry, _ path: String) {
        let origin = SettingOrigin.yamlFile(path: path, line: entry.line)
        let known = Setting.with(yamlKey: entry.key)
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
            if Setting.isKnown(yamlKey: entry.key), !entry.text.isEmpty {
                return problem(entry.key, "\(origin.text): \(entry.key) must be a map")
            }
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

//  Rules that keep a member from starting less protected, or on other data, than its operator has
//  written.

import CommandLineParser

/// Refuses a start only if a setting that was not read would have an effect: a protection that the
/// member lacks, or other data for a member that has none.
struct UnreadRules {
    /// The variables with which Bitnami's image fills an empty data directory from a backup.
    private static let restores: [String] = ["ETCD_DISASTER_RECOVERY", "ETCD_START_FROM_SNAPSHOT"]

    private let sources: SettingSources
    private let member: ConfiguredMember
    /// The settings as they would be if all were read.
    private var meant: Settings

    private var settings: Settings { sources.settings }

    init(_ sources: SettingSources, member: ConfiguredMember) {
        self.sources = sources
        self.member = member
        meant = sources.settings
        for unread in sources.unread {
            guard let value = value(of: unread) else { continue }
            meant.assign(value, to: unread.name, origin: .variable, spelling: unread.name)
        }
    }

    func check(_ findings: ConfigDiagnostics) {
        var reported: Set<[String]> = []
        for unread in sources.unread {
            guard let risk = risk(without: unread) else { continue }
            let line = unread.advice ?? line(for: unread)
            guard reported.insert([unread.cause, line]).inserted else { continue }
            findings.error(
                unread.name, "\(unread.cause), so the member would \(risk); correct or delete it",
                corrections: [line])
        }
        // A member that joins gets its data from the others.
        let bootstraps =
            settings.text("initial-cluster-state") != "existing" && settings.join == nil
        for variable in Self.restores where !member.hasData && bootstraps {
            let value = (sources.environment[variable] ?? sources.otherEntries[variable] ?? "")
            guard ["yes", "true", "1"].contains(value.withoutQuotes.trimmingBlanks.lowercased())
            else { continue }
            // Without these flags, each machine would restore a cluster of its own.
            let flags = [
                "name", "wal-dir", "initial-cluster", "initial-cluster-token",
                "initial-advertise-peer-urls",
            ]
            .filter(settings.hasText).map { " " + settings.line($0, settings.text($0), as: .flag) }
            let directory = Settings.shellQuoted(member.dataDirectory)
            findings.error(
                variable,
                "\(variable) belongs to Bitnami's image, so the member would start without its "
                    + "data; see containers.md#compose-files-for-bitnamietcd",
                corrections: [
                    "first run: etcd-swift snapshot restore FILE --data-dir \(directory)"
                        + flags.joined(),
                    "for a new cluster, delete \(variable), and set ETCD_BACKUP_URL for backups",
                ])
        }
    }

    /// Returns what would happen without the setting; `nil` if nothing that matters.
    private func risk(without unread: UnreadSetting) -> String? {
        if unread.name == "root-password", sources.rootPassword == nil, !unread.text.isEmpty {
            return "start without authentication"
        }
        guard let value = value(of: unread) else { return nil }
        if !member.hasData, changesData(unread, value.text) { return "start on other data" }
        return protects(unread, value) ? "start without this protection" : nil
    }

    /// Returns the value that the setting would have if it were read; `nil` if it would stay.
    private func value(of unread: UnreadSetting) -> SettingValue? {
        guard let setting = Setting.named(unread.name) else { return nil }
        let origin = settings.origin(setting.name)
        // A flag overrides all else, but our image adds one for the listeners.
        let isOverridden =
            origin == .flag && !(unread.isAddressed && setting.name.hasPrefix("listen-"))
        if isOverridden || origin.isYAML && unread.yieldsToYAML && settings.hasText(setting.name) {
            return nil
        }
        let text = ValueRepair(unread.text, of: setting).text.trimmingBlanks
        let value =
            (setting.kind == .bool ? YAMLFile.bool(text) : nil).map(SettingValue.flag)
            ?? (try? setting.read(text))
        return text.isEmpty || value == settings.value(setting.name) ? nil : value
    }

    private func changesData(_ unread: UnreadSetting, _ text: String) -> Bool {
        switch unread.name {
        case "data-dir": Self.parts(of: text) != Self.parts(of: member.dataDirectory)
        case "name": !meant.hasText("data-dir") && member.isInitialized(in: "\(text).etcd")
        // By default, too, the member is a cluster of its own.
        case "initial-cluster":
            settings.hasText(unread.name) || unread.advice != nil
                || Set(text.split(separator: ",").map { $0.prefix { $0 != "=" } }).count > 1
        case "initial-cluster-state": text != "new"
        case "discovery", "discovery-endpoints", "discovery-srv", "join", "replace", "wal-dir": true
        default: false
        }
    }

    private static func parts(of path: String) -> [Substring] {
        (path.hasPrefix("/") ? ["/"] : []) + path.split(separator: "/").filter { $0 != "." }
    }

    private func protects(_ unread: UnreadSetting, _ value: SettingValue) -> Bool {
        let name = unread.name
        let side = name.hasPrefix("peer-") ? "peer-" : ""
        func listens(_ kinds: String...) -> Bool {
            kinds.flatMap { meant.urls("listen-\($0)-urls") }.contains(
                where: \.scheme.isSecure)
        }
        let (clients, peers) = (listens("client", "client-http", "metrics"), listens("peer"))
        let hasTLS = unread.isAddressed || (side.isEmpty ? clients : peers)
        // With another certificate or list, the member is no less protected.
        let isMissing = !settings.hasText(name)
        // Beside a generated certificate, etcd verifies none.
        let verifies =
            hasTLS && (!meant.flag(side + "auto-tls") || meant.hasText(side + "cert-file"))
        switch name.dropFirst(side.count) {
        case "cert-file", "key-file":
            let hasCA = meant.hasText(side + "trusted-ca-file")
            return hasTLS && isMissing && (hasCA || !settings.flag(side + "auto-tls"))
        case "crl-file", "client-crl-file", "cert-allowed-cn", "cert-allowed-hostname",
            "client-cert-allowed-cn", "client-cert-allowed-hostname":
            return verifies && isMissing
        case "trusted-ca-file": return verifies && isMissing && !settings.hasText(side + "ca-file")
        case "auto-tls":
            return hasTLS && value == .flag(true) && !settings.hasText(side + "cert-file")
        // A CA file requires certificates by itself.
        case "client-cert-auth":
            return verifies && value == .flag(true) && !settings.hasText(side + "trusted-ca-file")
        case "cipher-suites": return (clients || peers) && isMissing
        case "tls-min-version": return (clients || peers) && value.text == "TLS1.3"
        case "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls",
            "listen-peer-urls":
            let old = Set(settings.urls(name).map(\.scheme.isSecure))
            let new = Set(meant.urls(name).map(\.scheme.isSecure))
            return old.contains(false) && new.contains(true) && old != new
        case "host-whitelist": return isMissing && value.text != "*"
        case "require-auth": return value == .flag(true)
        case "console": return value.text == "off"
        case "enable-v2": return value == .flag(false)
        case "audit-log", "backup-url": return isMissing
        case "backup-archive-interval", "backup-recipients":
            return isMissing && meant.hasText("backup-url")
        default: return false
        }
    }

    /// Returns the line with which the member would read the setting.
    private func line(for unread: UnreadSetting) -> String {
        guard let setting = Setting.named(unread.name), let value = value(of: unread) else {
            return "\(RootPasswordSource.variable)=\(Secrets.mask)"
        }
        if settings.preferredForm.isYAML, setting.yamlKey == nil {
            return "use flags or a KEY=VALUE file, which have --\(setting.name)"
        }
        let line = settings.line(
            setting.name, setting.shown(value.text), as: settings.preferredForm)
        return line + (line.hasSuffix("}") ? " # if the file has this map, add the key to it" : "")
    }
}

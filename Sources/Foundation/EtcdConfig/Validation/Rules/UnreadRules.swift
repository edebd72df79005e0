//  Rules that keep a member from starting less protected, or on other data, than its operator has
//  written.

import CommandLineParser

struct UnreadRules {
    /// The settings outside the section Security that protect the member or its data.
    private static let protections: Set<String> = [
        "audit-log", "auth-token", "backup-archive-interval", "backup-recipients", "backup-url",
    ]
    /// The settings of that section without which the member admits nobody else.
    private static let permissions: Set<String> = [
        "client-cert-file", "client-key-file", "client-skip-client-san-verification", "cors",
        "peer-skip-client-san-verification",
        "self-signed-cert-validity", "tls-max-version",
    ]
    /// The settings that decide with which data a member without data starts.
    private static let origins: Set<String> = [
        "data-dir", "discovery", "discovery-endpoints", "discovery-srv", "initial-cluster",
        "initial-cluster-state", "initial-cluster-token", "join", "replace", "wal-dir",
    ]
    /// The variables with which Bitnami's image fills an empty data directory from a backup.
    private static let restores: [String] = ["ETCD_DISASTER_RECOVERY", "ETCD_START_FROM_SNAPSHOT"]

    let sources: SettingSources
    let member: ConfiguredMember
    let findings: ConfigDiagnostics

    private var settings: Settings { sources.settings }

    func check() {
        for unread in sources.unread {
            guard let (risk, line) = loss(without: unread) else { continue }
            findings.error(
                unread.name,
                "\(unread.cause), so the member would \(risk); correct or delete it",
                corrections: [unread.advice ?? line])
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

    /// Returns what would happen without the setting, and its correct line; `nil` if nothing.
    private func loss(without unread: UnreadSetting) -> (risk: String, line: String)? {
        let text = unread.text.trimmingBlanks
        if text.isEmpty { return nil }
        let isShown = !unread.isGuessed || text.hasPrefix("/") || text.contains("://")
        guard let setting = Setting.named(unread.name) else {
            if unread.name == "config-file", sources.configFile == nil {
                return ("start without that file", "--config-file \(isShown ? text : "PATH")")
            }
            guard unread.name == "root-password", sources.rootPassword == nil else { return nil }
            return (
                "start without authentication", "\(RootPasswordSource.variable)=\(Secrets.mask)"
            )
        }
        let value =
            (setting.kind == .bool ? YAMLFile.bool(text) : nil).map(SettingValue.flag)
            ?? (try? setting.read(text))
        // With another certificate, for example, the member is no less protected.
        let yields = unread.yieldsToOthers || setting.kind != .bool && setting.section == .security
        if value == settings.value(setting.name) || yields && settings.hasText(setting.name) {
            return nil
        }
        let shown =
            isShown || setting.kind != .string ? setting.shown(value?.text ?? text) : "VALUE"
        var line = settings.line(setting.name, shown, as: settings.preferredForm)
        if settings.preferredForm.isYAML, setting.yamlKey == nil {
            line = "use flags or a KEY=VALUE file, which have --\(setting.name)"
        } else if line.hasSuffix("}") {
            line += " # if the file has this map, add the key to it"
        }
        if Self.origins.contains(setting.name) {
            return member.hasData ? nil : ("start on other data", line)
        }
        if setting.name == "name", !member.hasData, !settings.hasText("data-dir") {
            return member.isInitialized(in: "\(text).etcd") ? ("start on other data", line) : nil
        }
        let protects =
            switch setting.name {
            case "console": text == "off"
            case "enable-v2": value != .flag(true)
            case _ where setting.name.hasPrefix("listen-"): text.contains("s://")
            case _ where setting.section == .security:
                value != .flag(false) && !Self.permissions.contains(setting.name)
            default: Self.protections.contains(setting.name)
            }
        return protects ? ("start without this protection", line) : nil
    }
}

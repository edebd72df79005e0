//  Rules for how settings were given: invalid variables, characters that were copied by mistake,
//  and settings that this program does not support.

struct SourceRules {
    let settings: Settings
    let member: ConfiguredMember
    let findings: ConfigDiagnostics

    /// Checks all settings that were given.
    ///
    /// - Parameter invalidVariables: the entries of the environment without `=`.
    func check(invalidVariables: [String]) {
        for entry in invalidVariables {
            findings.note(
                .warning, entry, "found invalid environment variable",
                ["environment-variable": entry, "hint": "missing \"=\""])
        }
        let given = Setting.all.filter { settings.isSet($0.name) }
        for setting in given { checkExtras(of: setting) }
        for setting in given { checkSupport(of: setting) }
    }

    /// Warns about a default name, a default data directory, and data that is not on a container's
    /// volume.
    func checkDefaults() {
        if member.name == "default", !member.isProxy {
            findings.note(.warning, "name", "the member has the default name; set a unique --name")
        }
        if !settings.isSet("data-dir") || settings.text("data-dir").isEmpty {
            findings.note(
                .warning, "data-dir", "'data-dir' was empty; using default",
                ["data-dir": member.dataDirectory])
        }
        member.imageDirectory?.check(findings)
    }

    /// Reports a valid value that contains quotes, a comment, typographic characters or the like.
    /// etcd starts with them. It is an error if the value hides a password, or
    /// names a directory without the member's data.
    private func checkExtras(of setting: Setting) {
        let text = settings.text(setting.name)
        if Secrets.isPEM(text) {
            let cause = "--\(setting.name) has the content of a file; give its path instead"
            return findings.error(setting.name, cause)
        }
        let repair = ValueRepair(text, of: setting)
        // `ClusterRules` reports these as an error.
        if setting.name == "initial-cluster", repair.extras == [ValueRepair.quotes] { return }
        guard let extras = repair.extrasText(in: "--\(setting.name)") else { return }
        let namesData =
            ["data-dir", "wal-dir"].contains(setting.name)
            || setting.name == "name" && !settings.hasText("data-dir")
        let consequence =
            !namesData
            ? ""
            : member.hasData
                ? "; the member's data is stored under this name, so move it when you correct the "
                    + "setting" : "; under this name, the member would start without data"
        let hidesPassword =
            repair.extras.contains(ValueRepair.otherSetting)
            && Secrets.hidingAssignments(in: text) != text
        let isError = namesData && !member.hasData || hidesPassword
        findings.tolerating(if: !isError) {
            findings.error(
                setting.name, "\(extras): \(setting.shown(text).debugDescription)\(consequence)",
                suggesting: repair.needsValue ? nil : setting.shown(repair.text),
                corrections: (repair.needsValue ? ["write the value itself"] : [])
                    + repair.swallowed.compactMap { name, text in
                        Setting.named(name).map {
                            settings.line(name, $0.shown(text), like: setting.name)
                        }
                    })
        }
    }

    private func checkSupport(of setting: Setting) {
        if let deprecation = setting.deprecation {
            findings.note(.warning, setting.name, deprecation)
        }
        let value = settings.value(setting.name)
        if value == setting.standardValue || setting.isDisabled(by: value) { return }
        let written = "--\(settings.spelling(setting.name))"
        switch setting.support {
        case .supported: break
        case .unsupported(let reason):
            let line = settings.line(setting.name, setting.shown(settings.text(setting.name)))
            findings.error(setting.name, "\(written): \(reason)", corrections: ["remove \(line)"])
        case .accepted(let reason):
            findings.note(
                .warning, setting.name, "\(written) has no effect here: \(reason)",
                ["origin": settings.origin(setting.name).text])
        }
    }
}

extension Setting {
    /// Returns whether `value` turns an unsupported feature off, as its default does.
    fileprivate func isDisabled(by value: SettingValue) -> Bool {
        switch value {
        case .text(""), .list([]), .urls([]): support != .supported
        case .nanoseconds(let number): number == 0 && support != .supported && standard == "0"
        default: false
        }
    }
}

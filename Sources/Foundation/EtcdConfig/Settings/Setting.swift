//  The table of all settings, from which flags, variables, file formats, help, checks and the
//  manual are generated.

import RuntimeCore

/// The type of a setting's value, with Go's syntax for numbers and durations.
package enum SettingKind: Sendable, Hashable {
    case string
    case bool
    /// An unsigned number of at most this many bits.
    case uint(bits: Int)
    /// A signed number of 64 bits.
    case int
    /// Such as `1h30m`, `500ms` or `0`; in YAML also an integer in nanoseconds.
    case duration
    /// URLs, comma separated.
    case urls
    /// Strings, comma separated.
    case list
    /// One of these strings; any other is a syntax error.
    case choice([String])
    /// Feature gates as `NAME=true` or `NAME=false`, comma separated.
    case gates
}

/// The heading of a setting in `--help` and the manual.
package enum SettingSection: String, Sendable, CaseIterable {
    case member = "Member"
    case clustering = "Clustering"
    case security = "Security"
    case auth = "Auth"
    case profiling = "Profiling and Monitoring"
    case logging = "Logging"
    case tracing = "Distributed tracing"
    case proxy = "v2 Proxy"
    case experimental = "Experimental features"
    case unsafe = "Unsafe features"
}

/// To what extent this program supports a setting. No setting is ignored without a warning.
package enum SettingSupport: Sendable, Hashable {
    case supported
    /// Not supported, for the given reason. Any value but the default is an error.
    case unsupported(String)
    /// Accepted but without effect, for the given reason. Any value but the default causes a
    /// warning.
    case accepted(String)
}

/// The definition of one setting of a member: its name, type, default and description.
package struct Setting: Sendable, Hashable {
    /// The flag without dashes; also the YAML key unless `yamlKey` says otherwise.
    package let name: String
    package let kind: SettingKind
    /// The default value, written as for a flag. Defaults that contain `${…}`, such as
    /// `${name}.etcd`, are computed from other settings.
    package let standard: String
    package let section: SettingSection
    /// The description for `--help` and the manual.
    package let help: String
    package var support: SettingSupport
    /// Deprecated names; their use causes a warning.
    package var aliases: [String]
    /// The deprecation warning that etcd logs if this setting is set; `nil` if there is none.
    package var deprecation: String?
    /// The key in a YAML file, such as `client-transport-security.cert-file`; `nil` if etcd does
    /// not read the setting from a file.
    package var yamlKey: String?

    init(
        _ name: String, _ kind: SettingKind, _ standard: String, _ section: SettingSection,
        _ help: String, support: SettingSupport = .supported, aliases: [String] = [],
        deprecation: String? = nil, yaml: YAMLPlace = .sameName
    ) {
        self.name = name
        self.kind = kind
        self.standard = standard
        self.section = section
        self.help = help
        self.support = support
        self.aliases = aliases
        self.deprecation = deprecation
        switch yaml {
        case .sameName: yamlKey = name
        case .at(let key): yamlKey = key
        case .nowhere: yamlKey = nil
        }
    }

    enum YAMLPlace {
        case sameName
        case at(String)
        case nowhere
    }

    /// The name of the environment variable, such as `ETCD_DATA_DIR` for `data-dir`.
    package var variable: String { Setting.variable(for: name) }

    package static func variable(for name: String) -> String {
        "ETCD_" + name.uppercased().replacing("-", with: "_")
    }

    /// All settings, in the order of `--help`.
    package static let all: [Setting] =
        member + memberLimits + backup + clustering + joining + discovery + security + peerSecurity
        + auth + protection + profiling + logging + tracing + proxy + integrity + experimental
        + unsafe

    private static let byName: [String: Setting] = {
        var table: [String: Setting] = [:]
        for setting in all {
            precondition(table.updateValue(setting, forKey: setting.name) == nil, setting.name)
            for alias in setting.aliases {
                precondition(table.updateValue(setting, forKey: alias) == nil, alias)
            }
        }
        return table
    }()

    private static let byVariable: [String: (name: String, setting: Setting)] = {
        var table: [String: (name: String, setting: Setting)] = [:]
        for (name, setting) in byName { table[variable(for: name)] = (name, setting) }
        return table
    }()

    /// Returns the setting with this name or alias.
    package static func named(_ name: String) -> Setting? { byName[name] }

    /// Returns the setting for an environment variable, and the name or alias that the variable
    /// spells.
    package static func with(variable: String) -> (name: String, setting: Setting)? {
        byVariable[variable]
    }
}

extension Setting {
    /// Flags of etcd 0.4 that all later releases accept and ignore. They never take the next
    /// argument as their value.
    package static let ignoredFlags: Set<String> = [
        "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
        "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval",
        "peer-election-timeout", "retry-interval", "snapshot", "v", "vv", "test.coverprofile",
        "test.outputdir",
    ]

    /// The deprecated aliases that are an error if the setting's new name is set, too. The
    /// exceptions are those for which etcd 3.5 accepts both names.
    static let exclusiveAliases = Set(all.flatMap(\.aliases)).subtracting([
        "experimental-auto-compaction-retention", "experimental-backend-bbolt-freelist-type",
        "log-output",
    ])

    /// Removed flags of etcd 2 and their replacements.
    package static let removedFlags: [String: String] = [
        "addr": "advertise-client-urls", "bind-addr": "listen-client-urls",
        "peer-addr": "initial-advertise-peer-urls", "peer-bind-addr": "listen-peer-urls",
        "peers": "initial-cluster", "peers-file": "initial-cluster",
    ]

    /// The variable with which the packaged unit names its environment file. Several files are on
    /// separate lines.
    package static let serviceFileVariable: String = "ETCD_SWIFT_SERVICE_FILE"

    /// `ETCD_*` variables that are not settings.
    package static let otherVariables: Set<String> = [
        "ETCD_CONFIG_FILE", "ETCD_VERSION", "ETCD_UNSUPPORTED_ARCH", "ETCD_VERIFY",
        Platform.imageVariable, RootPasswordSource.variable, RootPasswordSource.fileVariable,
        serviceFileVariable,
    ]
}

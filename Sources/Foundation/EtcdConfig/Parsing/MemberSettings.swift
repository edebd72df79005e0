//  Reads the configuration of this machine's member for a tool.

import CommandLineParser
import RuntimeCore

/// The configuration of a member, as far as the offline tools need it. Errors in other settings are
/// ignored, so that they cannot hold up a disaster recovery.
package struct MemberSettings: Sendable {
    /// The environment file of the packaged systemd unit.
    package static let packagedFile = "/etc/etcd-swift/etcd-swift.conf"

    /// The file that was read; `nil` if a service or only the environment configures the member.
    package let file: String?
    package let service: ServiceUnit?
    /// The environment, completed by the variables in `file`, such as `AWS_ACCESS_KEY_ID`.
    package let environment: [String: String]
    package let config: ServerConfig
    /// `nil` if the configuration does not say, for example because the member gets it as a flag.
    package let dataDirectory: String?
    /// Empty for the default.
    package let walDirectory: String
    private let settings: Settings

    /// - Parameter file: a file for `--config-file`, or an environment file of systemd, which may
    ///   name another file in `ETCD_CONFIG_FILE`.
    package init(
        file: String?, service: ServiceUnit?, environment: [String: String],
        readFile: (String) throws -> [UInt8], host: ConfigHost
    ) throws {
        var variables = environment.filter { !$0.value.isEmpty && $0.key != "ETCD_CONFIG_FILE" }
        let content = try file.map(readFile) ?? []
        var own = try service?.variables(readFile: readFile) ?? [:]
        // Errors in that file do not matter here.
        own[Setting.serviceFileVariable] = nil
        if KeyValueFile.beginning(of: String(file: content)).isKeyValue == true {
            own.merge(KeyValueFile(content).values) { $1 }
        }
        own = own.filter { !$0.value.isEmpty }
        // The shell's AWS variables may be for another account. A setting in the environment
        // overrides the file, as it does for a member.
        if own["AWS_ACCESS_KEY_ID"] != nil { variables["AWS_SESSION_TOKEN"] = nil }
        if own["AWS_ENDPOINT_URL"] != nil { variables["AWS_ENDPOINT_URL_S3"] = nil }
        for (key, value) in own where key.hasPrefix("AWS_") || variables[key] == nil {
            variables[key] = value
        }
        func resolve(_ path: String) -> String { service?.resolve(path) ?? path }
        variables["ETCD_CONFIG_FILE"] = variables["ETCD_CONFIG_FILE"].map(resolve) ?? file
        var sources = SettingSources(arguments: MemberArguments([]), environment: variables)
        sources.read { $0 == file ? content : try readFile($0) }
        let validation = ConfigValidation(sources, host: host)
        settings = validation.settings
        for problem in validation.problems where problem.severity == .error {
            guard Self.needs(problem.setting) else { continue }
            throw ValueError(settings.hidingSecrets(in: problem.message))
        }
        self.file = file
        self.service = service
        self.environment = variables
        config = validation.config
        let isKnown =
            settings.hasText("data-dir") || host.container != nil || service?.arguments != nil
        dataDirectory = isKnown ? resolve(config.dataDirectory) : nil
        walDirectory = resolve(config.walDirectory)
    }

    /// Returns whether the tools cannot do without a correct value of this setting.
    static func needs(_ name: String) -> Bool {
        ["config-file", "name", "data-dir", "wal-dir", "initial-advertise-peer-urls", "backup-url"]
            .contains(name) || name.hasPrefix("backup-s3-")
    }

    /// Returns the value of a setting; `nil` if it is not set.
    package subscript(name: String) -> String? {
        settings.hasText(name) ? settings.text(name) : nil
    }
}

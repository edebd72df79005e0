//  Reads the configuration of this machine's member for a tool.

/// The configuration of a member, as far as the commands for backups need it. Errors in other
/// settings are ignored, so that they cannot hold up a disaster recovery.
package struct MemberSettings: Sendable {
    /// The environment file of the packaged systemd unit.
    package static let packagedFile = "/etc/etcd-swift/etcd-swift.conf"
    private static let needed = ["config-file", "name", "data-dir", "initial-advertise-peer-urls"]

    /// The file that was read; `nil` if only the environment configures the member.
    package let file: String?
    /// The environment, completed by the variables in `file`, such as `AWS_ACCESS_KEY_ID`.
    package let environment: [String: String]
    package let config: ServerConfig
    /// `nil` if the configuration does not say, for example because a unit of systemd sets it.
    package let dataDirectory: String?
    private let settings: Settings

    /// - Parameter file: a file for `--config-file`, or an environment file of systemd, which may
    ///   name another file in `ETCD_CONFIG_FILE`.
    package init(
        file: String?, environment: [String: String], readFile: (String) throws -> [UInt8],
        host: ConfigHost
    ) throws {
        var variables = environment.filter { !$0.value.isEmpty && $0.key != "ETCD_CONFIG_FILE" }
        let content = try file.map(readFile) ?? []
        let text = String(decoding: content, as: UTF8.self)
        if KeyValueFile.recognizes(text) == true {
            let entries = KeyValueFile(text).entries.filter { !$0.value.isEmpty }
            // The shell's AWS variables may be for another account. A setting in the environment
            // overrides the file, as it does for a member.
            if entries.contains(where: { $0.key == "AWS_ACCESS_KEY_ID" }) {
                variables["AWS_SESSION_TOKEN"] = nil
            }
            if entries.contains(where: { $0.key == "AWS_ENDPOINT_URL" }) {
                variables["AWS_ENDPOINT_URL_S3"] = nil
            }
            for entry in entries where entry.key.hasPrefix("AWS_") || variables[entry.key] == nil {
                variables[entry.key] = entry.value
            }
        }
        variables["ETCD_CONFIG_FILE"] = variables["ETCD_CONFIG_FILE"] ?? file
        var sources = SettingSources(arguments: MemberArguments([]), environment: variables)
        sources.read { $0 == file ? content : try readFile($0) }
        let validation = ConfigValidation(sources, host: host)
        settings = validation.settings
        for problem in validation.problems where problem.severity == .error {
            let isOfStore =
                problem.setting == "backup-url" || problem.setting.hasPrefix("backup-s3-")
            guard isOfStore || Self.needed.contains(problem.setting) else { continue }
            throw ValueError(settings.hidingSecrets(in: problem.message))
        }
        self.file = file
        self.environment = variables
        config = validation.config
        let isKnown = settings.hasText("data-dir") || host.container != nil
        dataDirectory = isKnown ? config.dataDirectory : nil
    }

    /// Returns the value of a setting; `nil` if it is not set.
    package subscript(name: String) -> String? {
        settings.hasText(name) ? settings.text(name) : nil
    }
}

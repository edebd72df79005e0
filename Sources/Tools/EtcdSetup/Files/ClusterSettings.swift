//  `cluster.conf`: the settings that the operator gives to all members.

import CommandLineParser
import EtcdConfig
import EtcdToolSupport
import RuntimeCore

struct ClusterSettings: Codable {
    static let fileName: String = "cluster.conf"
    static let template: String = """
        # The settings of all members. After a change, run "etcd-swift setup settings" with this
        # directory, install the new files, and restart the members one at a time.
        #ETCD_BACKUP_URL="s3://bucket/prefix"
        #ETCD_QUOTA_BACKEND_BYTES="2147483648"

        """
    /// Settings that would open a new member to others, or keep it out of its cluster, unless they
    /// are off.
    private static let conflicts: [String] = [
        "ETCD_CONFIG_FILE", "ETCD_ENABLE_V2", "ETCD_LISTEN_CLIENT_HTTP_URLS",
        "ETCD_FORCE_NEW_CLUSTER", "ETCD_PROXY", "ETCD_CLIENT_CERT_FILE",
        "ETCD_PEER_CLIENT_CERT_FILE",
    ]
    /// Settings that concern the data or the identity of one machine.
    private static let ofMachine: [String] = ["ETCD_WAL_DIR", "ETCD_JOIN", "ETCD_REPLACE"]
    private static let otherVariables: [String] = [
        "ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE", "SSL_CERT_FILE", "HTTP_PROXY",
        "HTTPS_PROXY", "NO_PROXY",
    ]

    /// By the names of their variables.
    private(set) var values: [String: String] = [:]

    /// The variables whose values open the cluster or its backups.
    var secrets: [String] {
        ["ETCD_ROOT_PASSWORD", "AWS_SECRET_ACCESS_KEY"].filter { values[$0] != nil }
    }

    /// Returns a file with these settings.
    func bytes(after head: String) throws -> [UInt8] {
        var document = try KeyValueDocument(Array(head.utf8))
        for (key, value) in values.sorted(by: { $0.key < $1.key }) {
            try document.set(key, to: value)
        }
        return document.bytes
    }

    static func conflict(in variables: [String: String]) -> String? {
        conflicts.first { !["false", "off"].contains(variables[$0] ?? "off") }
    }
}

extension ClusterSettings {
    /// - Parameter path: of the file, for errors.
    init(_ bytes: [UInt8], path: String) throws(ToolError) {
        do {
            values = try KeyValueDocument(bytes).values.filter { !$0.value.isEmpty }
        } catch {
            throw ToolError("\(path): \(error)")
        }
        for key in values.keys.sorted() {
            guard let reason = obstacle(to: key) else { continue }
            throw ToolError("\(path) may not set \(key): \(reason)")
        }
    }

    private func obstacle(to key: String) -> String? {
        guard let variable = Setting.with(variable: key)?.setting.variable else {
            if Self.otherVariables.contains(key) || key.wholeMatch(of: /AWS_[A-Z0-9_]+/) != nil {
                return nil
            }
            let meant = closest(to: key, among: Setting.all.map(\.variable))
            return "it is not a setting of a member" + (meant.map { "; did you mean \($0)?" } ?? "")
        }
        if variable != key { return "write \(variable)" }
        if Self.conflict(in: values) == key { return "it would open or split the cluster" }
        let isOwn =
            MemberConfiguration.reservedKeys.contains(key) || Self.ofMachine.contains(key)
            || key.hasPrefix("ETCD_DISCOVERY")
        return isOwn ? "setup or each machine sets it" : nil
    }

    /// Returns the configuration of a new member with these settings. Throws if it is invalid.
    func config(of member: MemberConfiguration, path: String) throws(ToolError) -> ServerConfig {
        let own = member.assignments(in: .packaged).map { ($0.key, $0.value) }
        let outcome = ConfigLoader.load(
            arguments: [], environment: Dictionary(own) { $1 }.merging(values) { $1 },
            readFile: { _ in [] }, host: ConfigHost().forTool)
        switch outcome {
        case .run(let config, _): return config
        case .failure(let message, _):
            // The first and the last line are about a member that starts.
            let problems = message.split(separator: "\n").dropFirst().dropLast()
            throw ToolError("\(path) is invalid:\n\(problems.joined(separator: "\n"))")
        default: throw ToolError("\(path) is invalid")
        }
    }
}

//  Reads the settings that a systemd service gives to its member.

import CommandLineParser
import RuntimeCore

/// A service of systemd, as `systemctl show` describes it. The output may also have systemd's own
/// `Version`.
package struct ServiceUnit: Sendable {
    /// The lines of that output, such as `User=etcd`.
    private let properties: [Substring]

    /// Returns `nil` if the output describes no installed service.
    package init?(shown: String) {
        properties = shown.split(separator: "\n")
        if values("ExecStart").isEmpty { return nil }
    }

    private func values(_ name: String) -> [String] {
        properties.filter { $0.hasPrefix("\(name)=") }.map { String($0.dropFirst(name.count + 1)) }
    }

    private func words(_ names: String...) -> [String] {
        names.flatMap(values).flatMap { $0.split(separator: " ") }.map(\.withoutQuotes)
    }

    package var user: String? { values("User").first }

    /// The groups that the service has besides those of its user.
    package var groups: [String] { words("Group", "SupplementaryGroups") }

    /// Whether the service may have rights that its user lacks.
    package var hasCapabilities: Bool { words("AmbientCapabilities").contains { $0 != "0" } }

    /// The directories that systemd creates for the service, and gives to its user.
    package var ownDirectories: [String] {
        words("StateDirectory").map { "/var/lib/\($0)" }
            + words("LogsDirectory").map { "/var/log/\($0)" }
            + words("RuntimeDirectory").map { "/run/\($0)" }
    }

    /// The data directory of etcd's packages.
    package static let etcdDirectory: String = "/var/lib/etcd"

    /// Whether the service creates `etcdDirectory` if its settings need it.
    package var providesEtcdDirectory: Bool {
        values("ExecStartPre").contains { $0.contains("/provide-directory") }
    }

    /// Returns why the sandbox of the service keeps it from using a path; `nil` if it does not.
    ///
    /// - Parameter forms: the absolute path as it is written, and without symbolic links.
    package func obstacle(to forms: [String], writes: Bool) -> String? {
        func isBelow(_ directories: [String]) -> Bool {
            forms.contains { path in directories.contains { (path + "/").hasPrefix($0 + "/") } }
        }
        let mounts = words("BindPaths", "BindReadOnlyPaths", "RootDirectory")
        guard mounts.allSatisfy({ $0.contains("/proc/meminfo") }) else { return nil }
        if words("ProtectHome") == ["yes"], isBelow(["/home", "/root", "/run/user"]) {
            return "the service has ProtectHome=, and cannot see it"
        }
        if isBelow(["/tmp", "/var/tmp"]), words("PrivateTmp") == ["yes"] {
            return writes ? nil : "the service has PrivateTmp=, and cannot see it"
        }
        let writable = words("ReadWritePaths").map { path in
            path.split(separator: "/").drop { $0.allSatisfy("-+".contains) }.map { "/\($0)" }
                .joined()
        }
        guard writes, words("ProtectSystem") == ["strict"],
            !isBelow(writable + ownDirectories + ["/dev", "/proc"])
        else { return nil }
        return "the service may not write there; add the directory to ReadWritePaths= of the unit"
    }

    /// The environment files in their order. systemd 219 has the singular name.
    package var files: [String] {
        (values("EnvironmentFiles") + values("EnvironmentFile")).compactMap {
            $0.split(separator: " (ignore_errors=").first.map { String($0) }
        }
    }

    /// The command line after the name of the program; `nil` if a wrapper script hides it.
    var arguments: Substring? {
        let command = #/argv\[\]=(?:.*?[ /])??etcd(?:-swift)?( .*|) ; ignore_errors=/#
        return values("ExecStart")[0].firstMatch(of: command)?.1
    }

    /// Returns the absolute path that the service means by `path`.
    package func resolve(_ path: String) -> String {
        if path.isEmpty || path.hasPrefix("/") { return path }
        let base = values("WorkingDirectory").first?.drop { $0 != "/" } ?? ""
        return base + (base.hasSuffix("/") ? "" : "/") + path
    }

    /// Returns the environment of the service, with its flags as `ETCD_*` variables.
    ///
    /// - Throws: if one of the `files` exists but is unreadable, or if only a shell could tell the
    ///   value of a flag that the tools need.
    package func variables(readFile: (String) throws -> [UInt8]) throws -> [String: String] {
        var variables: [String: String] = [:]
        // The output does not reliably quote blanks, so a value ends where the next name begins.
        let assignment = #/"?(\w+)=(.*?)"?(?= "?\w+=|$)/#
        for match in values("Environment").joined().matches(of: assignment) {
            variables[String(match.1)] = String(match.2)
        }
        let release = values("Version").first.flatMap { text in
            Int(text.drop { !$0.isNumber }.prefix(while: \.isNumber))
        }
        for path in files {
            do {
                variables.merge(KeyValueFile(try readFile(path), systemd: release).values) { $1 }
            } catch let error as FileError where error.kind == .notFound {
                continue
            }
        }
        // For systemd, an unknown variable is empty. A shell may know it, as it knows HOSTNAME.
        let hasShell = values("ExecStart")[0].contains("sh -c ")
        let command = (arguments ?? "").replacing(#/\$\{?(\w+)\}?/#) {
            variables[String($0.1)] ?? (hasShell && !$0.1.hasPrefix("ETCD_") ? "$" : "")
        }
        for flag in command.matches(of: #/\s--?([\w-]+)(=?)(.*?)(?=\s+-|\s*$)/#) {
            let value = String(flag.3).trimmingBlanks.withoutQuotes
            if value.contains(where: "$`>|;%}".contains), MemberSettings.needs(String(flag.1)) {
                throw ValueError("cannot tell the value of --\(flag.1) in the service's ExecStart")
            }
            variables[Setting.variable(for: String(flag.1))] =
                value.isEmpty && flag.2.isEmpty ? "true" : value
        }
        return variables
    }
}

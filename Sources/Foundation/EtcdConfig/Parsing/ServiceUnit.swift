//  Reads the settings that a systemd service gives to its member.

import CommandLineParser

/// A service of systemd, as `systemctl show` describes it.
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

    package var user: String? { values("User").first }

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
    func resolve(_ path: String) -> String {
        if path.isEmpty || path.hasPrefix("/") { return path }
        let base = values("WorkingDirectory").first?.drop { $0 != "/" } ?? ""
        return base + (base.hasSuffix("/") ? "" : "/") + path
    }

    /// Returns the environment of the service, with its flags as `ETCD_*` variables.
    ///
    /// - Parameter contents: the texts of those `files` that exist.
    /// - Throws: if only a shell could tell the value of a flag that the tools need.
    func variables(contents: [String]) throws(ValueError) -> [String: String] {
        var variables: [String: String] = [:]
        // The output does not reliably quote blanks, so a value ends where the next name begins.
        let assignment = #/"?(\w+)=(.*?)"?(?= "?\w+=|$)/#
        for match in values("Environment").joined().matches(of: assignment) {
            variables[String(match.1)] = String(match.2)
        }
        for entry in contents.flatMap({ KeyValueFile($0).entries }) {
            variables[entry.key] = entry.value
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

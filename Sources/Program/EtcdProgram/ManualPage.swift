//  The manual page etcd-swift(1) in roff, generated from the tables of commands and settings.

import CommandLineParser
import EtcdConfig

enum ManualPage {
    static let roff: String = {
        var text = """
            .TH ETCD\\-SWIFT 1 "" "etcd-swift \(ProgramVersion.own)" "User Commands"
            .SH NAME
            etcd\\-swift \\- replicated key\\-value store for configuration and coordination
            .SH SYNOPSIS

            """
        for form in Program.forms {
            let words = form.synopsis.dropFirst(Program.root.name.count + 1)
            text += ".B etcd\\-swift\n\(line(String(words))).br\n"
        }
        text += """
            .SH DESCRIPTION
            etcd\\-swift is a replacement for etcd. Without a command, it runs one member of a
            cluster. It serves etcd's v3 gRPC API and v2 HTTP API, and uses the same peer protocol
            and data directory format as etcd.
            By default, it listens on port 2379 for clients and on port 2380 for other members.
            .SH COMMANDS

            """
        for path in Program.subcommands {
            text += ".TP\n.B \(escaped(path.words.joined(separator: " ")))\n"
            text += line(path.command.short)
            text += examples(of: path.command)
            if path.command.flags.isEmpty { continue }
            text += ".RS\n"
            for flag in path.command.flags {
                text += ".TP\n\\fB\\-\\-\(escaped(flag.name))\\fR"
                text += flag.kind == .boolean ? "\n" : " \\fI\(escaped(flag.placeholder))\\fR\n"
                text += line(flag.helpWithDefault)
            }
            text += ".RE\n"
        }
        text += """
            .SH OPTIONS
            A flag takes one dash or two, and its value follows '=' or a space.
            A boolean flag takes a value only after '='.
            Each flag has an environment variable, such as ETCD_MAX_WALS for \\-\\-max\\-wals.
            In a YAML file, the key is the name of the flag, unless another key is listed below.
            A flag overrides a variable, and a variable overrides a KEY=VALUE file.
            With a YAML file, all flags and variables are ignored.
            Each flag below is shown with its default.
            .TP
            \\fB\\-\\-config\\-file\\fR \\fIPATH\\fR (variable ETCD_CONFIG_FILE)
            Read the settings from this file, in KEY=VALUE or YAML form.

            """
        for section in SettingSection.allCases {
            text += ".SS \(escaped(section.rawValue))\n"
            for setting in Setting.all where setting.section == section { text += entry(setting) }
        }
        return text + ending + ".SH EXAMPLES\n" + examples(of: Program.root) + references
    }()

    /// Returns the examples of a command as a block whose lines are not joined.
    private static func examples(of command: ToolCommand) -> String {
        let lines = command.example.split(separator: "\n", omittingEmptySubsequences: false)
        return ".nf\n" + lines.map { line(String($0)) }.joined() + ".fi\n"
    }

    private static func entry(_ setting: Setting) -> String {
        var text = ".TP\n\\fB\\-\\-\(escaped(setting.name))\\fR"
        text += setting.kind == .bool ? "=\\fI" : " \\fI"
        text += setting.standard.isEmpty ? "\\(dq\\(dq" : escaped(setting.standard)
        text += "\\fR\n" + line(setting.help)
        switch setting.support {
        case .supported: break
        case .unsupported(let reason): text += line("Not supported: \(reason).")
        case .accepted(let reason): text += line("No effect: \(reason).")
        }
        if let key = setting.yamlKey, key != setting.name { text += line("YAML key: \(key).") }
        if setting.yamlKey == nil { text += line("Cannot be set in a YAML file.") }
        return text
    }

    private static let ending = """
        .SH FILES
        .TP
        .I /etc/etcd\\-swift/etcd\\-swift.conf
        The configuration of the systemd service, as KEY=VALUE lines.
        .TP
        .I /var/lib/etcd\\-swift
        The data directory of the systemd service.
        .SH SIGNALS
        On SIGTERM or SIGINT, the member transfers its leadership, finishes its requests and stops.
        On SIGHUP, it reloads certificates, keys and revocation lists, and reopens the audit log.
        .SH EXIT STATUS
        .TP
        .B 0
        The member was asked to stop, or the command has succeeded.
        .TP
        .B 1
        The configuration is invalid, the member or the command has failed, or a member is
        unhealthy.
        .TP
        .B 2
        The command line is invalid, or the data directory was written by a newer release.
        .TP
        .B 3
        The member has been removed from its cluster. Starting it again does not help.

        """

    private static let references = """
        .SH SEE ALSO
        .BR etcdctl (1),
        .BR systemctl (1)

        """

    /// Returns an escaped text line. A leading control character is escaped, too.
    private static func line(_ text: String) -> String {
        let escaped = escaped(text)
        let isControl = escaped.hasPrefix(".") || escaped.hasPrefix("'")
        return (isControl ? "\\&" : "") + escaped + "\n"
    }

    private static func escaped(_ text: String) -> String {
        text.replacing("\\", with: "\\e").replacing("-", with: "\\-")
    }
}

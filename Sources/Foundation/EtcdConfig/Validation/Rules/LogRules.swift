//  Rules for the log's level, format, outputs and rotation.

import CommandLineParser

struct LogRules {
    struct Result {
        let level: ServerConfig.LogLevel
        let format: ServerConfig.LogFormat
        let outputs: [ServerConfig.LogOutput]
        let rotation: ServerConfig.LogRotation?
    }

    let settings: Settings
    let findings: ConfigDiagnostics

    func check() -> Result {
        checkLogger()
        return Result(
            level: level(), format: format(), outputs: checkedOutputs(), rotation: rotation())
    }

    private func checkLogger() {
        let logger = settings.text("logger")
        if logger == "capnslog" {
            findings.warning("logger", "--logger=capnslog is removed in v3.5", suggesting: "zap")
        } else if logger != "zap" {
            findings.error("logger", "unknown logger option \"\(logger)\"", suggesting: "zap")
        }
    }

    private func level() -> ServerConfig.LogLevel {
        if settings.flag("debug") {
            findings.note(.warning, "debug", "--debug is deprecated, use --log-level=debug")
        }
        let level = settings.text("log-level")
        let known = ServerConfig.LogLevel(written: level)
        if known == nil {
            let levels = ServerConfig.LogLevel.allCases.map(\.rawValue)
            let similar = closest(to: level.lowercased(), among: levels) ?? "info"
            findings.error(
                "log-level",
                "unrecognized level: \"\(level)\", supported values "
                    + levels.joined(separator: ", "), suggesting: similar)
        }
        return settings.flag("debug") ? .debug : known ?? .info
    }

    private func format() -> ServerConfig.LogFormat {
        let format = settings.text("log-format")
        if !format.isEmpty, ServerConfig.LogFormat(rawValue: format) == nil {
            findings.error(
                "log-format", "unknown log format: \(format), supported values json, console",
                suggesting: "json")
        }
        return ServerConfig.LogFormat(rawValue: format) ?? .json
    }

    /// Returns the settings of log rotation; `nil` if it is off or they are invalid.
    private func rotation() -> ServerConfig.LogRotation? {
        guard settings.flag("enable-log-rotation") else {
            let isChanged =
                settings.value("log-rotation-config-json")
                != Setting.named("log-rotation-config-json")?.standardValue
            if isChanged {
                findings.note(
                    .warning, "log-rotation-config-json",
                    "--log-rotation-config-json has no effect without --enable-log-rotation")
            }
            return nil
        }
        let files = logOutputs.count(where: \.isFile)
        if files == 0, logOutputs.count > 1 {
            findings.warning(
                "log-outputs", "--enable-log-rotation has no effect: --log-outputs has no file")
        } else if files != 1 {
            findings.error(
                "log-outputs",
                "--log-outputs requires a single file path when --log-rotate-config-json is "
                    + "defined", suggesting: "/var/log/etcd-swift.log")
        }
        do throws(ValueError) {
            var ignored: [String] = []
            let rotation = try ServerConfig.LogRotation(
                json: settings.text("log-rotation-config-json"), ignored: &ignored)
            for field in ignored {
                findings.warning(
                    "log-rotation-config-json", "--log-rotation-config-json: ignoring \(field)")
            }
            return rotation
        } catch {
            findings.error(
                "log-rotation-config-json", "invalid log rotation config: \(error)",
                suggesting: #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "#
                    + #""compress": false}"#)
            return nil
        }
    }

    private func checkedOutputs() -> [ServerConfig.LogOutput] {
        let outputs = settings.list("log-outputs")
        if Set(outputs).count > 1, outputs.contains("default") {
            let rest = outputs.map { $0 == "default" ? "stderr" : $0 }
            findings.error(
                "log-outputs", "multi logoutput for \"default\" is not supported yet",
                suggesting: rest.joined(separator: ","))
        }
        return logOutputs
    }

    /// The destinations of the log, without duplicates. The list is never empty.
    private var logOutputs: [ServerConfig.LogOutput] {
        let outputs = settings.list("log-outputs").map { name -> ServerConfig.LogOutput in
            switch name {
            case "default", "stderr": .standardError
            case "stdout": .standardOutput
            case "systemd/journal": .journal
            default: .file(name)
            }
        }
        let distinct = outputs.indices.filter { !outputs[..<$0].contains(outputs[$0]) }
        return outputs.isEmpty ? [.standardError] : distinct.map { outputs[$0] }
    }
}

extension ServerConfig.LogLevel {
    /// Parses a log level in any spelling that etcd accepts.
    fileprivate init?(written text: String) {
        switch text.lowercased() {
        case "": self = .info
        case "warning": self = .warn
        case "dpanic": self = .panic
        case let name: self.init(rawValue: name)
        }
    }
}

extension ServerConfig.LogOutput {
    fileprivate var isFile: Bool {
        if case .file = self { true } else { false }
    }
}

extension ServerConfig.LogRotation {
    /// Parses `--log-rotation-config-json` as etcd does: missing keys and a size of 0 have their
    /// defaults.
    ///
    /// - Parameter ignored: receives a description of each unknown key and negative number. They
    ///   are not errors, because etcd starts with them.
    fileprivate init(json: String, ignored: inout [String]) throws(ValueError) {
        self.init()
        guard json.trimmingBlanks.hasPrefix("{") else {
            throw ValueError("it must be a JSON object, not \(json)")
        }
        for entry in try YAMLFile(Array(json.utf8)).entries where !entry.isNull {
            switch entry.key.lowercased() {
            case "maxsize" where entry.isNegative, "maxage" where entry.isNegative,
                "maxbackups" where entry.isNegative:
                ignored.append("the negative \(entry.key)")
            case "maxsize":
                let megabytes = try Self.number(entry)
                if megabytes > 0 { maxBytes = megabytes << 20 }
            case "maxage": maxAgeDays = Int(try Self.number(entry))
            case "maxbackups": maxBackups = Int(try Self.number(entry))
            case "localtime": usesLocalTime = try Self.bool(entry)
            case "compress": compresses = try Self.bool(entry)
            default: ignored.append("the unknown key \"\(entry.key)\"")
            }
        }
    }

    private static func number(_ entry: YAMLFile.Entry) throws(ValueError) -> UInt64 {
        guard let number = UInt64(entry.text), number <= 1 << 30 else {
            throw ValueError(
                "\(entry.key) must be a number from 0 to 1073741824, not \(entry.text)")
        }
        return number
    }

    private static func bool(_ entry: YAMLFile.Entry) throws(ValueError) -> Bool {
        guard entry.text == "true" || entry.text == "false" else {
            throw ValueError("\(entry.key) must be true or false, not \(entry.text)")
        }
        return entry.text == "true"
    }
}

extension YAMLFile.Entry {
    fileprivate var isNegative: Bool { (integer ?? 0) < 0 }
}

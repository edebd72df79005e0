//  Shorthands to load configurations.

import EtcdConfig
import Testing

struct MissingFile: Error, CustomStringConvertible {
    let path: String
    var description: String { "open \(path): no such file or directory" }
}

/// A host on which the member has data, whatever its directory is called.
var withData: ConfigHost { ConfigHost(isInitialized: { _, _ in true }) }

func load(
    _ arguments: [String], _ environment: [String: String] = [:], files: [String: String] = [:],
    host: ConfigHost = ConfigHost(), for purpose: ConfigLoader.Purpose = .run
) -> ConfigOutcome {
    ConfigLoader.load(
        arguments: arguments, environment: environment,
        readFile: { path in
            guard let text = files[path] else { throw MissingFile(path: path) }
            return Array(text.utf8)
        }, host: host, for: purpose)
}

/// The configuration, or `nil` and an issue.
func started(_ outcome: ConfigOutcome, _ place: SourceLocation = #_sourceLocation) -> ServerConfig?
{
    guard case .run(let config, _) = outcome else {
        Issue.record("expected a configuration, got \(outcome)", sourceLocation: place)
        return nil
    }
    return config
}

func notices(_ outcome: ConfigOutcome) -> [ConfigNotice] {
    guard case .run(_, let notices) = outcome else { return [] }
    return notices
}

/// Message and exit code of a failure.
func failure(_ outcome: ConfigOutcome, _ place: SourceLocation = #_sourceLocation)
    -> (message: String, code: Int32)
{
    guard case .failure(let message, let code) = outcome else {
        Issue.record("expected a failure, got \(outcome)", sourceLocation: place)
        return ("", 0)
    }
    return (message, code)
}

/// The output of `config check`.
func check(
    _ arguments: [String], _ environment: [String: String] = [:], files: [String: String] = [:],
    host: ConfigHost = ConfigHost()
) -> (text: String, code: Int32) {
    let outcome = load(arguments, environment, files: files, host: host, for: .check)
    guard case .report(let text, let code) = outcome else {
        Issue.record("expected the result of a check, got \(outcome)")
        return ("", -1)
    }
    return (text, code)
}

/// The output of `config print`.
func printed(
    _ arguments: [String], _ environment: [String: String] = [:], files: [String: String] = [:]
) -> String {
    switch load(arguments, environment, files: files, for: .print) {
    case .report(let text, _): text
    default: ""
    }
}

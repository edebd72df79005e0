//  The command line of a member. Unlike etcd's parser, this one continues after an error, so that
//  all errors are reported at once.

package import CommandLineParser

/// The flags of a member, with their values as text.
package struct MemberArguments {
    /// The flags that are settings, each with the name or alias that was written. `value` is `nil`
    /// for a boolean without `=`.
    package var flags: [(flag: ToolFlag, value: String?)] = []
    /// The errors, with the messages of Go's flag package. etcd would report only the first.
    var errors: [String] = []
    /// The first argument that does not belong to a flag.
    package var stray: String?
    /// The names of the flags that are among `Setting.ignoredFlags`.
    var ignored: [String] = []
    package var wantsHelp = false
    var wantsVersion = false
    package var configFile: String?
    /// The value of `--config`, an ignored flag that is easily taken for `--config-file`.
    var oldConfigFile: String?

    package init(_ words: [String]) {
        let help = ToolFlag.boolean("help", "", shorthand: "h")
        var parser = FlagParser(words, flags: [help] + ToolFlag.ofMember, dialect: .go)
        while !wantsHelp, stray == nil, let token = parser.next() {
            switch token {
            case .flag(let flag, let value): add(flag, value)
            case .argument(let word): stray = word
            case .separator: stray = parser.rest.first
            case .invalid(.unknownFlag(let name), let word, let message):
                guard !name.contains(where: " \t\n".contains) else {
                    errors.append(Self.advice(forSeveralWords: word))
                    continue
                }
                errors.append(message + Self.suggestion(for: name))
                // The next argument is most likely its value. Treating it as a separate argument
                // would hide later errors.
                if !word.contains("="), parser.rest.first?.hasPrefix("-") == false {
                    parser.rest.removeFirst()
                }
            case .invalid(_, _, let message): errors.append(message)
            }
        }
    }

    /// The settings as arguments; `nil` if the command line has an error, or asks for a text.
    package var withoutConfigFile: [String]? {
        guard errors.isEmpty, stray == nil, !wantsHelp, !wantsVersion else { return nil }
        return flags.map { "--\($0.flag.name)=\($0.value ?? "true")" }
    }

    /// The correction for `--pre-vote false`; `nil` unless `stray` is such a value.
    package var booleanAdvice: String? {
        guard let stray, (try? GoSyntax.bool(stray)) != nil, let last = flags.last,
            last.value == nil
        else { return nil }
        return "   a boolean flag takes its value after an equals sign\n   correct: "
            + "--\(last.flag.name)=\(stray)\n"
    }

    private mutating func add(_ flag: ToolFlag, _ value: String?) {
        switch flag.name {
        case "help": wantsHelp = true
        case "config-file": configFile = value
        case "version":
            do throws(ValueError) {
                try flag.check(value ?? "true", dialect: .go)
                wantsVersion = try GoSyntax.bool(value ?? "true")
            } catch {
                errors.append(error.description)
            }
        case let name where Setting.ignoredFlags.contains(name):
            ignored.append(name)
            if name == "config" { oldConfigFile = value }
        default: flags.append((flag, value))
        }
    }

    /// Returns the error for an argument such as `"--name infra0"`.
    private static func advice(forSeveralWords argument: String) -> String {
        let words = argument.split(whereSeparator: \.isWhitespace).map(String.init)
        let flags = UnreadSetting.mentioned(in: argument).filter { $0.name != "root-password" }.map
        {
            "\n   correct: --\($0.name)=\(Setting.named($0.name)?.shown($0.text) ?? $0.text)"
        }
        return "flag provided but not defined: -\(words[0].drop { $0 == "-" })"
            + "\n   the argument contains a blank; in a list, as in a compose file, write each "
            + "flag as one item --NAME=VALUE" + flags.joined()
    }

    private static func suggestion(for unknown: String) -> String {
        if let successor = Setting.removedFlags[unknown] {
            return " (removed in etcd 3; use --\(successor))"
        }
        return Setting.similar(to: unknown).map { " (did you mean --\($0)?)" } ?? ""
    }
}

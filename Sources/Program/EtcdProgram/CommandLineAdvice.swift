//  Suggests what the user probably meant by an invalid command line.

import CommandLineParser
import EtcdConfig

/// Produces the lines of advice that follow an error. etcd's own message always comes first,
/// because scripts match it.
enum CommandLineAdvice {
    /// The commands that exist under `etcd-swift ctl`, but not directly under `etcd-swift`. A test
    /// compares them with those of `EtcdCtl`.
    static let clientCommands: Set<String> = [
        "alarm", "auth", "clients", "compaction", "del", "diff", "downgrade", "elect", "endpoint",
        "export",
        "get", "history", "import", "lease", "lock", "make-mirror", "member", "move-leader",
        "options", "put", "role", "top", "txn", "undo", "user", "watch",
    ]
    /// The commands that only the client for the v2 API has.
    static let v2ClientCommands: Set<String> = [
        "backup", "cluster-health", "exec-watch", "ls", "mk", "mkdir", "rm", "rmdir", "set",
        "setdir", "update", "updatedir",
    ]

    /// Returns advice about a member's command line that has unknown flags or stray arguments.
    /// Returns an empty text if there is none.
    static func forMember(_ words: [String], parsed: MemberArguments) -> String {
        let copied = corrections(words, program: "etcd-swift") { _, _ in true }
        if !copied.isEmpty { return copied }
        if let advice = parsed.booleanAdvice { return advice }
        let others = words.filter { word in !parsed.flags.contains { $0.value == word } }
        if let command = others.first(where: clientCommands.union(v2ClientCommands).contains) {
            return pointerToClient(command, words)
        }
        guard let first = words.first, first == parsed.stray else { return "" }
        if ["run", "serve", "server", "start"].contains(first) {
            return "   to start a member, give only flags\n   correct: "
                + "\(line(["etcd-swift"] + words.dropFirst()))\n"
        }
        let commands = Program.commands.map(\.entry.name) + clientCommands
        guard let similar = closest(to: first, among: commands) else { return "" }
        return "   did you mean etcd-swift \(clientCommands.contains(similar) ? "ctl " : "")"
            + "\(similar)?\n"
    }

    /// Returns advice about the command line of a tool that has finished, or an empty text.
    ///
    /// - Parameters:
    ///   - program: the name by which the user called the program.
    ///   - words: all arguments.
    ///   - hasFailed: whether the tool has failed. Keys and values may contain any character. So
    ///     after a success, only words that look like a flag or a quotation with typographic
    ///     characters get advice.
    static func forTool(
        program: String, _ words: [String], environment: [String: String], hasFailed: Bool
    ) -> String {
        var text = corrections(words, program: program) { word, followsFlag in
            if hasFailed, followsFlag || word.hasPrefix("-") { return true }
            let ends = [word.prefix(1), word.suffix(1)].compactMap { CopiedText($0)?.corrected }
            return CopiedText.disguisedFlag(word) != nil || word.contains("\u{A0}-")
                || hasFailed && word.contains("\u{A0}")
                || ends.contains { ["\"", "'", " ", ""].contains($0) }
        }
        guard hasFailed else { return text }
        for (name, value) in environment.sorted(by: { $0.key < $1.key })
        where name.hasPrefix("ETCDCTL_") && !isSecret(name.lowercased()) {
            guard let copied = CopiedText(value) else { continue }
            let plain = Secrets.hidden(inAddress: copied.corrected.withoutQuotes.trimmingBlanks)
            text += "   \(name) contains \(copied.names.joined(separator: " and "))\n"
            text += "   correct: \(name)=\(Settings.shellQuoted(plain))\n"
        }
        return text + urlCorrections(words)
    }

    /// Returns advice to use `etcd-swift ctl` if the arguments are meant for `ctl check` or
    /// `ctl defrag`, but were given to the offline command with the same name. Otherwise returns an
    /// empty text.
    static func forClientCommandOfSameName(program: String, _ words: [String]) -> String {
        let isOfClient =
            words.starts(with: ["check", "perf"]) || words.starts(with: ["check", "datascale"])
            || words.first == "defrag" && !words.contains { $0.contains("data-dir") }
        return isOfClient ? "   for a running cluster: \(line([program, "ctl"] + words))\n" : ""
    }

    private static func pointerToClient(_ command: String, _ words: [String]) -> String {
        let api = v2ClientCommands.contains(command) ? "ETCDCTL_API=2 " : ""
        return "   \(command) is a command of the client, ctl\n"
            + "   correct: \(api)\(line(["etcd-swift", "ctl"] + words))\n"
    }

    /// Returns advice that names the typographic characters in the words before `--`, and shows the
    /// command line with ASCII instead. Returns an empty text if there are none.
    ///
    /// - Parameter isMistake: decides whether such characters in a word are a mistake.
    private static func corrections(
        _ words: [String], program: String, isMistake: (_ word: String, _ followsFlag: Bool) -> Bool
    ) -> String {
        var names: [String] = []
        var plain = [program]
        // The positions of the corrected words in `plain`. They are not quoted again, because the
        // user typed their quotes for the shell.
        var corrected: Set<Int> = []
        let end = words.firstIndex(of: "--") ?? words.endIndex
        for (place, word) in words.enumerated() {
            let before = plain[plain.count - 1]
            let followsFlag = before.hasPrefix("-") && !before.contains("=")
            let flag = followsFlag ? before : String(word.prefix { $0 != "=" })
            guard place < end, let copied = CopiedText(word), isMistake(word, followsFlag),
                !(flag.hasPrefix("-") && flag.allSatisfy(\.isASCII) && isSecret(flag))
            else {
                plain.append(word)
                continue
            }
            names += copied.names.filter { !names.contains($0) }
            for part in word.split(whereSeparator: \.isWhitespace) {
                let text = CopiedText(part)?.corrected ?? String(part)
                let dashes = CopiedText.disguisedFlag(part).map { $0.count > 1 ? "--" : "-" }
                corrected.insert(plain.count)
                plain.append(dashes.map { $0 + text.drop { $0 == "-" } } ?? text)
            }
        }
        if names.isEmpty { return "" }
        return "   the command line contains \(names.joined(separator: " and ")), probably from "
            + "copied text\n   correct: \(line(plain, unquoted: corrected))\n"
    }

    /// Returns corrections for incomplete URLs in flags such as `--peer-urls`. It skips
    /// `--endpoints`, which needs no scheme.
    private static func urlCorrections(_ words: [String]) -> String {
        var text = ""
        for (word, next) in zip(words, words.dropFirst() + [""]) where word.hasPrefix("--") {
            let name = String(word.dropFirst(2).prefix { $0 != "=" })
            let value = word.contains("=") ? String(word.dropFirst(name.count + 3)) : next
            guard name.hasSuffix("-urls") || ["initial-cluster", "metrics-addr"].contains(name),
                value.contains(":")
            else { continue }
            let repair = ValueRepair(urls: value, ofFlag: name)
            if repair.instructions.isEmpty { continue }
            text += repair.instructions.map { "   \($0)\n" }.joined()
            text += "   correct: \(line(["--\(name)", repair.text]))\n"
        }
        return text
    }

    private static func isSecret(_ flag: String) -> Bool {
        flag == "-u"
            || ["password", "user", "username", "jwt-token", "jwt_token"].contains {
                flag.hasSuffix($0)
            }
    }

    /// Joins the words into a shell command, with passwords masked.
    private static func line(_ words: [String], unquoted: Set<Int> = []) -> String {
        let shown = Setting.shown(commandLine: words)
        return shown.indices.map { place in
            let word = shown[place]
            let before = place > 0 ? shown[place - 1] : ""
            let name = word.prefix { $0 != "=" }
            if word.hasPrefix("-"), word.contains("="), isSecret(String(name)) {
                return name + "=***"
            }
            if before.hasPrefix("-") && isSecret(before) || before == "add" && word.contains(":") {
                return "***"
            }
            return unquoted.contains(place) ? word : Settings.shellQuoted(word)
        }.joined(separator: " ")
    }
}

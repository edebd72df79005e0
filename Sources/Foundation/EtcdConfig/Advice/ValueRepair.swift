//  Finds common mistakes in the value of a setting, and computes the value that was probably meant.

import CommandLineParser

/// The corrected value of a setting, with a description of the mistakes that were corrected.
package struct ValueRepair {
    package private(set) var text: String
    /// The parts that do not belong in the value, such as `a comment`.
    private(set) var extras: [String] = []
    /// The corrections that it needs, such as `add http://`.
    package private(set) var instructions: [String] = []
    /// The other settings in the value, as when two lines or two arguments have become one.
    private(set) var swallowed: [(name: String, text: String)] = []
    /// Whether `text` is no correction, because only the operator knows the value.
    private(set) var needsValue: Bool = false

    static let otherSetting: String = "another setting"
    static let quotes = "the quotes"

    /// Repairs any value of a setting.
    init(_ given: String, of setting: Setting) {
        text = given
        // The member's name is treated as a path, because the default data directory is named after
        // it.
        let isPath = setting.isPath || setting.name == "name"
        // Skips values with secrets, because the advice would reveal some of their characters.
        if setting.shown(given) == given {
            removeComment(atAnyHash: isPath)
            if let copied = CopiedText(text) {
                extras += copied.names
                text = copied.corrected.trimmingBlanks
            }
        }
        if !setting.hasPassword { removeSettings() }
        // In a URL, % begins an escape.
        if isPath || setting.name == "backup-url" && !text.contains("%") { checkPath() }
        let bare = Self.withoutQuotes(text, keepsInnerOnes: setting.kind == .string && !isPath)
        if bare != text, given.withoutQuotes != given { extras.append(Self.quotes) }
        text = bare
        if setting.kind == .urls { completeURLs(ofFlag: setting.name) }
        if let form = ValueForm(setting), (try? setting.read(text)) == nil {
            instructions.append(form.rule(insteadOf: text))
            text = form.number(meantBy: text) ?? text
        }
    }

    /// Repairs only the form of a list of URLs, each with an optional `NAME=` before it.
    package init(urls: String, ofFlag name: String) {
        text = urls
        completeURLs(ofFlag: name)
    }

    /// Returns a sentence such as `a comment is part of the value`, or `nil` if `extras` is empty.
    ///
    /// - Parameter subject: what contains the extras, such as `the value`.
    func extrasText(in subject: String) -> String? {
        if extras.isEmpty { return nil }
        let verb = extras.count > 1 || extras == [Self.quotes] ? "are" : "is"
        return "\(extras.joined(separator: " and ")) \(verb) part of \(subject)"
    }

    private mutating func removeSettings() {
        swallowed = UnreadSetting.mentioned(in: text)
        let names = swallowed.map { "--\($0.name)" }
        let variable = text.ranges(of: "ETCD_").first { range in
            text[range.upperBound...].prefix(80).first {
                $0 != "_" && !$0.isUppercase && !$0.isNumber
            } == "="
        }
        let starts =
            names.prefix(1).compactMap { text.firstRange(of: $0) } + [variable].compactMap(\.self)
        guard let start = starts.map(\.lowerBound).min() else { return }
        text = text[..<start].trimmingBlanks
        extras.append(Self.otherSetting)
        needsValue = text.isEmpty
    }

    /// Finds blanks around a path, and what a shell, systemd or a template should have replaced.
    private mutating func checkPath() {
        if text != text.trimmingBlanks {
            let hasBreak = text.contains(where: \.isNewline)
            extras.append(hasBreak ? "a carriage return or line break" : "a blank")
            text = text.trimmingBlanks
        }
        let core = text.drop { $0 == "=" }.reversed().drop(while: ",;\\ ".contains).reversed()
        if core.count < text.count {
            extras.append("stray punctuation")
            text = String(core)
        }
        let bytes = Array(text.withoutQuotes.utf8)
        let hasPlaceholder = zip(bytes, bytes.dropFirst()).contains { first, next in
            "$`<".utf8.contains(first)
                || [first, next] == Array("{{".utf8)
                || first == UInt8(ascii: "%") && Unicode.Scalar(next).properties.isAlphabetic
        }
        guard hasPlaceholder || bytes.first == UInt8(ascii: "~") else { return }
        extras.append("a variable, a command or a ~ that nothing has expanded")
        needsValue = true
    }

    /// Removes a trailing comment that has become part of the value. A KEY=VALUE file, like
    /// systemd's, allows no comment after a value. After a closing quote, its parser also drops the
    /// spaces before the `#`.
    private mutating func removeComment(atAnyHash: Bool) {
        let start = text.indices.first { place in
            guard "#;".contains(text[place]) else { return false }
            return atAnyHash && text[place] == "#" || text[..<place].last?.isWhitespace == true
                || text[place...].dropFirst().first?.isWhitespace == true
        }
        guard let start else { return }
        extras.append("a comment")
        text = text[..<start].trimmingBlanks
    }

    private static func withoutQuotes(_ text: String, keepsInnerOnes: Bool) -> String {
        if keepsInnerOnes {
            guard text.count > 1, let quote = text.first, "\"'".contains(quote), text.last == quote
            else { return text }
            return String(text.dropFirst().dropLast())
        }
        let isApostrophe =
            text.count { "\"'".contains($0) } == 1 && text.dropFirst().dropLast().contains("'")
        return isApostrophe ? text : text.withoutQuotes
    }

    private mutating func completeURLs(ofFlag name: String) {
        var urls: [String] = []
        for item in text.split(separator: ",").map(\.trimmingBlanks) {
            let start = item.firstIndex(of: "=").map { item.index(after: $0) } ?? item.startIndex
            let url = String(item[start...])
            let isComplete = (try? ConfigURL(url)) != nil || url.hasPrefix("-")
            urls.append(isComplete ? item : item[..<start] + completed(url, ofFlag: name))
        }
        text = urls.joined(separator: ",")
    }

    /// Returns the URL with a missing scheme or port added and a trailing slash removed. Returns it
    /// unchanged if that does not make it valid.
    private mutating func completed(_ given: String, ofFlag name: String) -> String {
        var url = given
        var steps: [String] = []
        if url.hasSuffix("/") {
            url.removeLast()
            steps.append("remove the slash at the end of the URL")
        }
        if !url.contains("://") {
            let host = name.hasPrefix("listen") ? "0.0.0.0" : "127.0.0.1"
            if url.hasPrefix(":") { url = host + url }
            if UInt16(url) != nil { url = "127.0.0.1:" + url }
            url = "http://" + url
            steps.append("the URL has no scheme: add http:// (https:// for TLS)")
        }
        if (try? ConfigURL(url)) == nil {
            let isOfPeer = name.contains("peer") || name == "initial-cluster"
            let port = isOfPeer ? 2380 : name.contains("metrics") ? 2381 : 2379
            url += ":\(port)"
            steps.append("the URL has no port: add one, such as :\(port)")
        }
        guard (try? ConfigURL(url))?.host.isEmpty == false else { return given }
        instructions += steps.filter { !instructions.contains($0) }
        return url
    }
}

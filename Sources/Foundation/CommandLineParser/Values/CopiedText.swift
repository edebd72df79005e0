//  Characters that web pages, word processors and Chinese input methods put in the place of ASCII.

/// A text with characters that only look like ASCII punctuation, such as the dash in `–prefix`.
package struct CopiedText {
    /// The text with each such character replaced by its ASCII equivalent.
    package let corrected: String
    /// The distinct names of these characters, such as `an en dash (U+2013)`.
    package let names: [String]

    /// Returns `nil` if the text has no such character.
    package init?(_ text: some StringProtocol) {
        var corrected = ""
        var names: [String] = []
        for scalar in text.unicodeScalars {
            guard let (name, ascii) = Self.lookalike(scalar) else {
                corrected.unicodeScalars.append(scalar)
                continue
            }
            corrected += ascii
            let code = String(scalar.value, radix: 16, uppercase: true)
            let full = "\(name) (U+\(String(repeating: "0", count: 4 - code.count))\(code))"
            if !names.contains(full) { names.append(full) }
        }
        if names.isEmpty { return nil }
        self.corrected = corrected
        self.names = names
    }

    private static func lookalike(_ scalar: Unicode.Scalar) -> (name: String, ascii: String)? {
        switch scalar.value {
        case 0x2013: ("an en dash", "-")
        case 0x2014, 0x2015: ("an em dash", "-")
        case 0x2010...0x2012: ("a typographic hyphen", "-")
        case 0x2212: ("a minus sign", "-")
        case 0x2018...0x201B: ("a curly quote", "'")
        case 0x201C...0x201F: ("a curly quote", "\"")
        case 0xAB, 0xBB: ("an angle quote", "\"")
        case 0xA0, 0x202F: ("a no-break space", " ")
        case 0x2000...0x200A: ("a typographic space", " ")
        case 0x3000: ("a full-width space", " ")
        case 0xAD, 0x200B...0x200F, 0x2060, 0xFEFF: ("an invisible character", "")
        case 0x3001: ("an ideographic comma", ",")
        case 0x3002: ("an ideographic full stop", ".")
        case 0xFF0C: ("a full-width comma", ",")
        case 0xFF1A: ("a full-width colon", ":")
        case 0xFF01...0xFF5E:
            ("a full-width character", String(Unicode.Scalar(UInt8(scalar.value - 0xFEE0))))
        default: nil
        }
    }

    /// Returns the name of the flag that `word` would be with ASCII dashes, such as `prefix` for
    /// `–prefix`. Returns `nil` for real flags and for other words. A word with an ASCII space was
    /// quoted on purpose, and is never taken for a flag.
    package static func disguisedFlag(_ word: some StringProtocol) -> String? {
        guard !word.hasPrefix("-"), !word.contains(" "),
            let plain = CopiedText(word)?.corrected.trimmingBlanks,
            plain.hasPrefix("-")
        else { return nil }
        let name = plain.drop { $0 == "-" }.prefix { $0 != "=" && $0 != " " }
        return name.first?.isASCII == true && name.first?.isLetter == true ? String(name) : nil
    }

    /// Throws if an argument is one of `flags`, but written with a typographic dash. Otherwise
    /// `del a –prefix` would take `–prefix` as the end of a range, and delete the keys from `a` on.
    package static func rejectDisguisedFlag(
        _ word: String, among flags: [ToolFlag]
    ) throws(ValueError) {
        guard let name = disguisedFlag(word), flags.contains(where: { $0.hasName(name) }) else {
            return
        }
        throw ValueError(
            "\"\(word)\" looks like a flag, but does not begin with a plain dash; "
                + "if it is an argument, write -- before it")
    }
}

extension StringProtocol {
    /// The text without surrounding whitespace and line breaks.
    package var trimmingBlanks: String {
        var text = Substring(self)
        while let last = text.last, last.isWhitespace { text.removeLast() }
        return String(text.drop { $0.isWhitespace })
    }
}

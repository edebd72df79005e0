//  The value of `undo --to`, `history --since` and `snapshot restore --at`.

package import CommandLineParser
package import RuntimeCore

/// A point in the history of the keys, given as a revision, a time or an age.
package enum PastPoint: Sendable, Equatable {
    case revision(Int64)
    case time(WallTime)
    /// The point this long before now.
    case age(nanoseconds: Int64)

    /// A description of the accepted forms, for help texts.
    package static let forms = "a revision, \(timeForms)"
    package static let timeForms = "a time such as 2026-12-22T07:00Z, or an age such as \"10m ago\""

    /// Parses the value of a flag.
    ///
    /// - Parameter flag: the name of the flag, without dashes.
    package init(_ flag: String, of invocation: ToolInvocation) throws(ToolError) {
        let text = invocation.text(flag)
        guard let point = PastPoint(text) else {
            throw ToolError(
                "--\(flag) \"\(text)\" is not a revision such as 42, a time with its zone such as "
                    + "2026-12-22T07:00Z, or an age in d, h, m and s such as \"10m ago\"",
                exitCode: ToolExit.badArguments)
        }
        self = point
    }

    package init?(_ given: String) {
        let text = String(file: Array(given.utf8)).trimmingBlanks
        // Blanks may stand for the T and before the zone. The colon of the zone and the seconds may
        // be omitted.
        var time = text.uppercased()
        if time.dropFirst(10).first == " " { time.replace(" ", with: "T", maxReplacements: 1) }
        for zone in ["Z", "+", "-"] { time.replace(" " + zone, with: zone) }
        if let sign = time.dropLast(4).last, sign == "+" || sign == "-" {
            time.insert(":", at: time.index(time.endIndex, offsetBy: -2))
        }
        let full = String(time.prefix(16)) + ":00" + String(time.dropFirst(16))
        if let revision = Int64(text), revision > 0 {
            self = .revision(revision)
        } else if let date = CivilDate(rfc3339: time.utf8) ?? CivilDate(rfc3339: full.utf8) {
            self = .time(date.wallTime)
        } else if text.hasSuffix(" ago"), let age = Self.nanoseconds(in: text.dropLast(4)) {
            self = .age(nanoseconds: age)
        } else {
            return nil
        }
    }

    private static let unitSeconds: [String: Int128] = [
        "sec": 1, "second": 1, "min": 60, "minute": 60, "hour": 3600, "d": 86400, "day": 86400,
        "week": 604_800,
    ]

    /// Parses a duration in Go's syntax, which may also have spaces and the units of `unitSeconds`,
    /// as in `2 days`.
    private static func nanoseconds(in text: Substring) -> Int64? {
        var rest = text
        var total: Int128 = 0
        repeat {
            let number = rest.prefix { $0.isNumber || $0 == "." }
            rest = rest.dropFirst(number.count).drop { $0 == " " }
            let word = String(rest.prefix { $0.isLetter })
            rest = rest.dropFirst(word.count).drop { $0 == " " }
            let seconds = unitSeconds[word.hasSuffix("s") ? String(word.dropLast()) : word]
            let unit: String = seconds == nil ? word : "s"
            guard let part = try? GoSyntax.duration(String(number) + unit) else { return nil }
            total += Int128(part) * (seconds ?? 1)
        } while !rest.isEmpty
        return Int64(exactly: total)
    }
}

//  Identifies a span within its trace, in the form that clients send (W3C Trace Context). Also
//  decides which of the traces that begin on this member are sampled.

/// Identifies a span and its trace.
struct TraceContext: Hashable {
    var traceID: UInt128
    var spanID: UInt64
    /// The trace flags of W3C Trace Context.
    var flags: UInt8

    static let sampled: UInt8 = 1
    private static let known: UInt8 = 3

    var isSampled: Bool { flags & TraceContext.sampled != 0 }
}

extension TraceContext {
    /// Parses the value of `traceparent`. Returns `nil` for values that OpenTelemetry ignores.
    init?(traceparent text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count >= 4,
            let version: UInt8 = TraceContext.number(parts[0]), version != .max,
            let trace: UInt128 = TraceContext.number(parts[1]), trace != 0,
            let span: UInt64 = TraceContext.number(parts[2]), span != 0,
            let flags: UInt8 = TraceContext.number(parts[3])
        else { return nil }
        // Later versions may have more parts and flags.
        if version == 0, parts.count > 4 || flags > TraceContext.known { return nil }
        self.init(traceID: trace, spanID: span, flags: flags & TraceContext.known)
    }

    /// Parses a number in lower-case hexadecimal. It must have exactly the digits of its type, such
    /// as 16 for `UInt64`.
    private static func number<Number: FixedWidthInteger>(_ digits: Substring) -> Number? {
        let isHexadecimal = digits.utf8.allSatisfy {
            (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0)
                || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains($0)
        }
        guard isHexadecimal, digits.utf8.count == Number.bitWidth / 4 else { return nil }
        return Number(digits, radix: 16)
    }
}

/// Samples a share of all traces by their IDs, so that every service with the same share makes the
/// same choice.
struct TraceSampler {
    private let bound: UInt64

    /// - Parameter rate: sampled traces per million.
    init(perMillion rate: Int) { bound = UInt64(Double(rate) / 1_000_000 * 0x1p63) }

    var isOff: Bool { bound == 0 }

    /// Returns whether a trace is sampled. `id` is the last 64 bits of the trace ID.
    func samples(_ id: UInt64) -> Bool { id >> 1 < bound }
}

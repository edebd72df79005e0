//  The path of a request: decoded, and either clean or redirected, as in Go's `ServeMux`.

import EtcdNet
import RuntimeCore

struct RequestPath {
    enum Outcome: Equatable {
        /// The path needs no redirect. `query` is still percent-encoded.
        case clean(path: Bytes, query: Bytes)
        /// The client is redirected to `location`; `link` is the same URL, escaped for the HTML
        /// body.
        case redirect(location: String, link: String)
        case malformed
    }

    /// - Parameter redirects: false for CONNECT, whose path is cleaned without a redirect.
    static func resolve(_ target: String, redirects: Bool = true) -> Outcome {
        if let plain = plain(target) { return plain }
        let parts = RequestTarget(target)
        let query = parts.rawQuery.map { Bytes($0) } ?? .empty
        let path: Bytes
        do throws(TargetError) {
            path = try parts.decodedPath()
        } catch {
            return .malformed
        }
        let cleaned = PathCleaning.cleaned(path)
        // Cleaning only removes bytes, so paths of equal length are equal.
        if cleaned.count == path.count || !redirects { return .clean(path: cleaned, query: query) }
        let encoded = PercentCoding.encode(path: cleaned)
        if query.isEmpty { return .redirect(location: encoded, link: HTMLText.escaped(encoded)) }
        return .redirect(
            location: encoded + "?" + escapedNonASCII(query),
            link: HTMLText.escaped(encoded + "?" + query.text))
    }

    /// Resolves a target that needs no decoding or cleaning, and returns `nil` for any other.
    /// Nearly every request takes this fast path, which needs one pass and one copy.
    private static func plain(_ target: String) -> Outcome? {
        let bytes = Array(target.utf8)
        guard bytes.first == UInt8(ascii: "/") else { return nil }
        var end = bytes.count
        var previous: UInt8 = 0
        for (position, byte) in bytes.enumerated() {
            if byte == UInt8(ascii: "?") {
                end = position
                break
            }
            if byte == UInt8(ascii: "%") { return nil }
            if previous == UInt8(ascii: "/"), byte == previous || byte == UInt8(ascii: ".") {
                return nil
            }
            previous = byte
        }
        let whole = Bytes(bytes)
        return .clean(path: whole.prefix(end), query: whole.dropFirst(end + 1))
    }

    /// Header values must be ASCII, so other bytes of the query are escaped.
    private static func escapedNonASCII(_ bytes: Bytes) -> String {
        var output = ""
        for byte in bytes.array {
            if byte < 0x80 {
                output.unicodeScalars.append(Unicode.Scalar(byte))
            } else {
                output += "%" + String(byte, radix: 16)
            }
        }
        return output
    }
}

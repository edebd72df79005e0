//  Whether a client asks for a compressed response.

import NIOHTTP1

extension HTTPRequestHead {
    /// Whether `Accept-Encoding` names gzip with a weight above 0.
    package var acceptsGzip: Bool {
        headers[canonicalForm: "accept-encoding"].contains { item in
            let parts = item.lowercased().filter { $0 != " " }.split(separator: ";")
            let weight = parts.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) }
            return parts.first == "gzip" && weight != 0
        }
    }
}

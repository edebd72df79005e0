//  Header fields whose values are lists.

package import NIOHTTP1

extension HTTPHeaders {
    /// Returns the comma-separated items in the first KiB of the fields with this name. A stranger
    /// may send half a million items, which would occupy the event loop.
    package func listItems(_ name: String) -> [Substring] {
        guard contains(name: name) else { return [] }
        let start = self[name].joined(separator: ",").utf8.prefix(1_024)
        return HTTPHeaders([(name, String(decoding: start, as: UTF8.self))])[canonicalForm: name]
    }
}

extension HTTPRequestHead {
    /// Whether `Accept-Encoding` names gzip with a weight above 0.
    package var acceptsGzip: Bool {
        headers.listItems("accept-encoding").contains { item in
            let parts = item.lowercased().filter { $0 != " " }.split(separator: ";")
            let weight = parts.first { $0.hasPrefix("q=") }.flatMap { Double($0.dropFirst(2)) }
            return parts.first == "gzip" && weight != 0
        }
    }
}

//  Header fields that a proxy forwards, removes and adds.

import EtcdHTTPServer

import struct NIOHTTP1.HTTPHeaders

enum ProxyFields {
    /// Hop-by-hop fields, which apply to one connection only.
    private static let singleHop = [
        "Connection", "Keep-Alive", "Proxy-Authenticate", "Proxy-Authorization",
        "Proxy-Connection", "TE", "Trailer", "Trailers", "Transfer-Encoding", "Upgrade",
    ]

    /// Returns the header fields of the request to a member.
    static func forMember(_ head: HTTPRequestHead) -> HTTPHeaders {
        var fields = withoutSingleHop(head.headers)
        // The proxy has received the whole body, and sends its length itself.
        fields.remove(name: "Expect")
        fields.remove(name: "Content-Length")
        CORSPolicy.markAdmitted(&fields)
        if let client = address(of: head.connection.remoteAddress) {
            let chain = fields["X-Forwarded-For"] + [client]
            fields.replaceOrAdd(name: "X-Forwarded-For", value: chain.joined(separator: ", "))
        }
        return fields
    }

    /// Returns the header fields of the response to the client. CORS fields are replaced by the
    /// proxy's own, because browsers reject a response that has them twice.
    static func forClient(_ fields: HTTPHeaders, corsFields: [(String, String)]) -> HTTPHeaders {
        var fields = withoutSingleHop(fields)
        for name in CORSPolicy.names { fields.remove(name: name) }
        fields.add(contentsOf: corsFields)
        return fields
    }

    private static func withoutSingleHop(_ fields: HTTPHeaders) -> HTTPHeaders {
        var rest = fields
        for name in fields.listItems("Connection") { rest.remove(name: String(name)) }
        for name in singleHop { rest.remove(name: name) }
        return rest
    }

    /// The IP address in `ip:port`; `nil` for the client of a unix socket.
    static func address(of endpoint: String) -> String? {
        guard let colon = endpoint.lastIndex(of: ":"), !endpoint.hasPrefix("/") else { return nil }
        let host = endpoint[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { return String(host.dropFirst().dropLast()) }
        return host.isEmpty ? nil : String(host)
    }
}

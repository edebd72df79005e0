//  The token of a WebSocket handshake. Browsers cannot add header fields to a handshake, so the
//  token is sent as a subprotocol or a cookie (Protocol/grpc-v3.md 13).

import EtcdHTTPServer

import struct NIOHTTP1.HTTPHeaders

enum GatewayHandshake {
    static let scheme = "Bearer"
    private static let cookieName = "token"

    /// The subprotocol for the response.
    static func subprotocol(_ headers: HTTPHeaders) -> String? {
        let wanted = headers.first(name: "sec-websocket-protocol") ?? ""
        return wanted.hasPrefix(scheme) ? scheme : nil
    }

    /// Returns the HTTP request that the gateway serves for the socket. It contains only the token
    /// and the user agent of the handshake; the client's own Authorization field is ignored.
    static func innerRequest(of head: HTTPRequestHead) -> HTTPRequestHead {
        var inner = head
        inner.method = "POST"
        inner.requestsWebSocket = false
        inner.headers = HTTPHeaders()
        if let authorization = authorization(head.headers) {
            inner.headers.add(name: "Authorization", value: authorization)
        }
        if let agent = head.headers.first(name: "user-agent") {
            inner.headers.add(name: "User-Agent", value: agent)
        }
        return inner
    }

    /// Returns the Authorization value for the token in a handshake. A cookie takes precedence over
    /// a subprotocol. A subprotocol without a token gives an empty value.
    static func authorization(_ headers: HTTPHeaders) -> String? {
        if let token = cookie(headers) { return "\(scheme) \(token)" }
        guard let wanted = headers.first(name: "sec-websocket-protocol"), !wanted.isEmpty else {
            return nil
        }
        let mark = scheme + ","
        guard let found = wanted.ranges(of: mark).first else { return "" }
        let token = wanted[found.upperBound...].drop { $0 == " " }
        return "\(scheme) \(token)"
    }

    /// Returns the value of the first valid cookie named `token`, without quotes (RFC 6265 4.2.1).
    private static func cookie(_ headers: HTTPHeaders) -> String? {
        for field in headers["cookie"] {
            for pair in field.split(separator: ";") {
                let parts = trimmed(pair).split(
                    separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
                guard parts.count == 2, parts[0] == cookieName else { continue }
                var value = parts[1]
                if value.count > 1, value.first == "\"", value.last == "\"" {
                    value = value.dropFirst().dropLast()
                }
                if value.utf8.allSatisfy(isCookieByte) { return String(value) }
            }
        }
        return nil
    }

    private static func trimmed(_ text: Substring) -> Substring {
        var text = text
        while let first = text.first, first == " " || first == "\t" { text.removeFirst() }
        while let last = text.last, last == " " || last == "\t" { text.removeLast() }
        return text
    }

    private static func isCookieByte(_ byte: UInt8) -> Bool {
        byte >= 0x20 && byte < 0x7F && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
    }
}

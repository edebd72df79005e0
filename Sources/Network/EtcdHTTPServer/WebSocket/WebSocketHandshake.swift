//  The WebSocket handshake (RFC 6455 4.2). As in the library that etcd uses, the key may be any
//  text, and any HTTP version is accepted.

import Crypto
import FoundationEssentials
import NIOHTTP1

package enum WebSocketHandshake {
    package static let version = "13"
    private static let acceptSuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"

    /// Whether the Upgrade header names WebSocket.
    static func isRequested(by headers: HTTPHeaders) -> Bool {
        hasToken("websocket", headers.listItems("upgrade"))
    }

    /// The error status for an invalid handshake; `nil` for a valid one.
    package static func rejection(of head: HTTPRequestHead) -> Int? {
        if head.method != "GET" { return 405 }
        if !hasToken(version, head.headers.listItems("sec-websocket-version")) { return 400 }
        return key(of: head.headers).isEmpty ? 400 : nil
    }

    /// The complete response to a valid handshake.
    static func response(to headers: HTTPHeaders, subprotocol: String?) -> String {
        let digest = Insecure.SHA1.hash(data: Data((key(of: headers) + acceptSuffix).utf8))
        var text = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n"
        text += "Connection: Upgrade\r\n"
        text += "Sec-WebSocket-Accept: \(Data(digest).base64EncodedString())\r\n"
        if let subprotocol { text += "Sec-WebSocket-Protocol: \(subprotocol)\r\n" }
        return text + "\r\n"
    }

    private static func key(of headers: HTTPHeaders) -> String {
        headers.first(name: "sec-websocket-key") ?? ""
    }

    private static func hasToken(_ token: String, _ values: [Substring]) -> Bool {
        values.contains { $0.lowercased() == token }
    }
}

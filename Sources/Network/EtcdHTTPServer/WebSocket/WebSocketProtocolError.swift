//  Violations of RFC 6455 by clients, with the error texts of the library that etcd uses.

import NIOCore
import NIOWebSocket

/// Why the server closes a WebSocket: the code and text of its close frame.
struct WebSocketProtocolError: Error, Equatable {
    let code: UInt16
    let text: String

    private init(_ text: String, code: UInt16 = 1_002) {
        self.code = code
        self.text = text
    }

    /// The payload of the close frame.
    var payload: ByteBuffer {
        var payload = ByteBuffer(integer: code)
        payload.writeString(text)
        return payload
    }

    static let unmasked = WebSocketProtocolError("incorrect mask flag")
    static let unfinishedMessage = WebSocketProtocolError(
        "message start before final message frame")
    static let strayContinuation = WebSocketProtocolError("continuation after final message frame")
    static let closeCode = WebSocketProtocolError("invalid close code")
    static let closeText = WebSocketProtocolError("invalid utf8 payload in close frame")
    static let undecodable = WebSocketProtocolError("")
    static let tooLarge = WebSocketProtocolError("", code: 1_009)

    /// Converts an error of NIO's decoder.
    init(_ error: NIOWebSocketError) {
        switch error {
        case .fragmentedControlFrame: self.init("control frame not final")
        case .multiByteControlFrameLength: self.init("control frame length > 125")
        case .invalidFrameLength: self = .tooLarge
        }
    }

    /// Checks a frame independently of earlier ones.
    static func check(_ frame: WebSocketFrame) throws(WebSocketProtocolError) {
        let reserved = (frame.rsv1 ? 0x40 : 0) | (frame.rsv2 ? 0x20 : 0) | (frame.rsv3 ? 0x10 : 0)
        if reserved != 0 {
            throw WebSocketProtocolError(
                "unexpected reserved bits 0x" + String(reserved, radix: 16))
        }
        switch frame.opcode {
        case .continuation, .text, .binary, .connectionClose, .ping, .pong: break
        default:
            throw WebSocketProtocolError("unknown opcode \(UInt8(webSocketOpcode: frame.opcode))")
        }
        if frame.maskKey == nil { throw .unmasked }
    }

    /// Returns the payload of the close frame that responds to a client's close frame.
    static func response(toClosing payload: ByteBuffer) throws(WebSocketProtocolError) -> ByteBuffer
    {
        var rest = payload
        guard let code = rest.readInteger(as: UInt16.self) else { return ByteBuffer() }
        switch code {
        case 1000...1003, 1007...1013, 3000...4999: break
        default: throw .closeCode
        }
        let text = Array(rest.readableBytesView)
        guard String(validating: text, as: UTF8.self) != nil else { throw .closeText }
        return ByteBuffer(integer: code)
    }
}

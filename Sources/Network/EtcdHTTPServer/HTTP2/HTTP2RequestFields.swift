//  The header fields of an HTTP/2 request that is not a gRPC call. `HTTP2FieldCheck` has validated
//  them.

import EtcdNet
import NIOHTTP1
import RuntimeCore

struct HTTP2RequestFields {
    private(set) var method = ""
    private(set) var path = ""
    /// The value of `:authority` or Host; `nil` if empty. As in Go, it may be any text, not only a
    /// host name.
    private(set) var authority: String?
    private(set) var fields: [(String, String)] = []
    let isTooLarge: Bool
    /// Whether the client waits for `100 Continue` before it sends the body.
    private(set) var expectsContinue = false

    init(isTooLarge: Bool) { self.isTooLarge = isTooLarge }

    mutating func add(name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        if name.first == ASCII.colon {
            addPseudo(name: name, value: value)
        } else if ASCII.equals(name, "host") {
            if authority == nil { authority = String(decoding: value, as: UTF8.self) }
        } else {
            if ASCII.equals(name, "expect"), HTTP1HeadParser.hasToken(value, "100-continue") {
                expectsContinue = true
            }
            fields.append(
                (String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
        }
    }

    private mutating func addPseudo(name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        if ASCII.equals(name, ":method") {
            method = String(decoding: value, as: UTF8.self)
        } else if ASCII.equals(name, ":path") {
            path =
                value.contains { $0 >= 0x80 }
                ? String(decoding: PercentCoding.escapedNonASCII(value), as: UTF8.self)
                : String(decoding: value, as: UTF8.self)
        } else if ASCII.equals(name, ":authority") {
            if !value.isEmpty { authority = String(decoding: value, as: UTF8.self) }
        }
    }

    /// Returns the request head for handlers, or `nil` if the target is malformed.
    func head(_ info: ConnectionInfo) -> HTTPRequestHead? {
        var path = path
        let isValid = path.withUTF8 { bytes in
            let raw = UnsafeRawBufferPointer(bytes)
            guard raw.first == ASCII.slash else {
                return method == "CONNECT" || (method == "OPTIONS" && ASCII.equals(raw, "*"))
            }
            let end = raw.position(of: UInt8(ascii: "?")) ?? raw.count
            return PercentCoding.isValid(path: UnsafeRawBufferPointer(rebasing: raw[..<end]))
        }
        guard isValid else { return nil }
        var all = fields
        if let authority { all.insert(("host", authority), at: 0) }
        return HTTPRequestHead(
            method: method, target: path, headers: HTTPHeaders(all), version: .http2,
            connection: info)
    }
}

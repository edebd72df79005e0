//  Parses the complete head of an HTTP/1.1 request in one pass. It accepts the same requests as
//  Go's net/http, and its error responses are identical.

import EtcdNet
import RuntimeCore

/// The response to an invalid request, after which the connection closes.
struct HTTP1ErrorResponse: Error, Equatable {
    /// Status and reason, for instance `400 Bad Request: missing required Host header`.
    let status: String
    /// The body of the response. As in Go it repeats the status, except for an unsupported transfer
    /// encoding.
    let body: String

    private init(_ status: String, body: String? = nil) {
        self.status = status
        self.body = body ?? status
    }

    private static func badRequest(_ reason: String) -> HTTP1ErrorResponse {
        HTTP1ErrorResponse("400 Bad Request: " + reason)
    }

    static func bodyTooLarge(maximum: Int) -> HTTP1ErrorResponse {
        let status = "413 Request Entity Too Large"
        return HTTP1ErrorResponse(status, body: "\(status): the limit is \(maximum) bytes")
    }

    static let malformed = HTTP1ErrorResponse("400 Bad Request")
    static let missingHost = badRequest("missing required Host header")
    static let malformedHost = badRequest("malformed Host header")
    static let headerName = badRequest("invalid header name")
    static let headerValue = badRequest("invalid header value")
    static let tooLarge = HTTP1ErrorResponse("431 Request Header Fields Too Large")
    static let unfinished = HTTP1ErrorResponse(
        "408 Request Timeout", body: "408 Request Timeout: the body did not arrive in time")
    static let transferEncoding = HTTP1ErrorResponse(
        "501 Not Implemented", body: "Unsupported transfer encoding")
    static let version = HTTP1ErrorResponse(
        "505 HTTP Version Not Supported: unsupported protocol version")

    /// The complete response on the wire.
    var wire: String {
        "HTTP/1.1 \(status)\r\nContent-Type: text/plain; charset=utf-8\r\n"
            + "Connection: close\r\n\r\n\(body)"
    }
}

/// The parsed request line and header fields of an HTTP/1.1 request.
struct HTTP1Head {
    enum Body: Equatable { case none, fixed(Int), chunked }

    enum Expectation { case none, proceed, unknown }

    var method = ""
    var target = ""
    var isHTTP10 = false
    var fields: [(String, String)] = []
    var body = Body.none
    var keepAlive = true
    var expectation = Expectation.none
    /// Whether the client requests an upgrade to another protocol.
    var wantsUpgrade = false

    var isHEAD: Bool { method == "HEAD" }
    /// Whether the method is safe in the sense of RFC 9110. Safe requests may be handled
    /// concurrently.
    var isSafe: Bool { method == "GET" || method == "HEAD" || method == "OPTIONS" }
}

/// Parses one complete head: all bytes up to and including the empty line.
struct HTTP1HeadParser {
    var head = HTTP1Head()
    var host: String?
    var targetHost: String?
    var hasHost = false
    var contentLength: Int?
    var hasContentLength = false
    var transferEncodings = 0
    var isChunked = false
    var wantsClose = false
    var wantsKeepAlive = false
    var rejection: HTTP1ErrorResponse?

    static func parse(_ bytes: UnsafeRawBufferPointer) throws(HTTP1ErrorResponse) -> HTTP1Head {
        var parser = HTTP1HeadParser()
        parser.head.fields.reserveCapacity(8)
        var position = parser.lineEnd(in: bytes, from: 0)
        try parser.parseRequestLine(parser.line(in: bytes, 0, position))
        position += 1
        if position < bytes.count, isBlank(bytes[position]) { throw .malformed }
        while position < bytes.count {
            let start = position
            position = parser.lineEnd(in: bytes, from: position) + 1
            var line = parser.line(in: bytes, start, position - 1)
            if line.isEmpty { break }
            if position < bytes.count, isBlank(bytes[position]) {
                let folded = parser.unfold(bytes, first: line, position: &position)
                // Closures of the standard library's rethrowing functions lose the error's type.
                try folded.withUnsafeBytes { raw in
                    Result { () throws(HTTP1ErrorResponse) in try parser.parseField(raw) }
                }.get()
            } else {
                line = trimmed(line)
                try parser.parseField(line)
            }
        }
        return try parser.finished()
    }

    /// Checks the request line before the header fields are complete.
    static func check(requestLine bytes: UnsafeRawBufferPointer) throws(HTTP1ErrorResponse) {
        var parser = HTTP1HeadParser()
        try parser.parseRequestLine(
            parser.line(in: bytes, 0, parser.lineEnd(in: bytes, from: 0)))
    }

    // MARK: Lines

    private func lineEnd(in bytes: UnsafeRawBufferPointer, from start: Int) -> Int {
        bytes.position(of: ASCII.lineFeed, from: start) ?? bytes.count
    }

    private func line(
        in bytes: UnsafeRawBufferPointer, _ start: Int, _ end: Int
    ) -> UnsafeRawBufferPointer {
        let end = end > start && bytes[end - 1] == ASCII.carriageReturn ? end - 1 : end
        return UnsafeRawBufferPointer(rebasing: bytes[start..<end])
    }

    /// Joins a folded field, which continues on lines that begin with a blank, with single spaces.
    private func unfold(
        _ bytes: UnsafeRawBufferPointer, first: UnsafeRawBufferPointer, position: inout Int
    ) -> [UInt8] {
        var joined = Array(Self.trimmed(first))
        while position < bytes.count, Self.isBlank(bytes[position]) {
            let end = lineEnd(in: bytes, from: position)
            joined.append(ASCII.space)
            joined.append(contentsOf: Self.trimmed(line(in: bytes, position, end)))
            position = end + 1
        }
        return joined
    }

    static func isBlank(_ byte: UInt8) -> Bool { byte == ASCII.space || byte == ASCII.tab }

    static func trimmed(_ bytes: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
        var start = 0
        var end = bytes.count
        while start < end, isBlank(bytes[start]) { start += 1 }
        while end > start, isBlank(bytes[end - 1]) { end -= 1 }
        return UnsafeRawBufferPointer(rebasing: bytes[start..<end])
    }
}

// MARK: - Request line

extension HTTP1HeadParser {
    mutating func parseRequestLine(
        _ line: UnsafeRawBufferPointer
    ) throws(HTTP1ErrorResponse) {
        guard let methodEnd = line.position(of: ASCII.space),
            let targetEnd = line.position(of: ASCII.space, from: methodEnd + 1)
        else { throw .malformed }
        let method = UnsafeRawBufferPointer(rebasing: line[..<methodEnd])
        let target = UnsafeRawBufferPointer(rebasing: line[(methodEnd + 1)..<targetEnd])
        try parseVersion(UnsafeRawBufferPointer(rebasing: line[(targetEnd + 1)...]))
        guard !method.isEmpty, ASCII.isToken(method) else { throw .malformed }
        head.method = ASCII.text(method)
        try parseTarget(target)
    }

    /// The eight bytes of `HTTP/1.1`, as a big-endian number.
    private static let http11: UInt64 = 0x4854_5450_2F31_2E31

    mutating func parseVersion(
        _ version: UnsafeRawBufferPointer
    ) throws(HTTP1ErrorResponse) {
        guard version.count == 8 else { throw .malformed }
        let word = UInt64(bigEndian: version.loadUnaligned(as: UInt64.self))
        if word == Self.http11 { return }
        guard word & 0xFFFF_FFFF_FF00_FF00 == Self.http11 & 0xFFFF_FFFF_FF00_FF00,
            ASCII.isDigit(version[5]), ASCII.isDigit(version[7])
        else { throw .malformed }
        // Go reports this only after the fields, and no later error replaces it.
        if version[5] != UInt8(ascii: "1") { rejection = .version }
        head.isHTTP10 = version[7] == UInt8(ascii: "0")
    }

    mutating func parseTarget(
        _ target: UnsafeRawBufferPointer
    ) throws(HTTP1ErrorResponse) {
        var isPlain = !target.isEmpty
        for byte in target where byte < 0x21 || byte >= 0x7F {
            guard byte >= 0x80 else { throw .malformed }
            isPlain = false
        }
        guard !target.isEmpty else { throw .malformed }
        if target[0] == ASCII.slash, isPlain {
            head.target = String(decoding: target, as: UTF8.self)
            try checkPath(target)
            return
        }
        if target.count == 1, target[0] == UInt8(ascii: "*") {
            head.target = "*"
            return
        }
        try parseUnusualTarget(target)
    }

    /// Parses the absolute form, the authority of CONNECT, and targets with non-ASCII bytes, which
    /// are percent-encoded.
    mutating func parseUnusualTarget(
        _ target: UnsafeRawBufferPointer
    ) throws(HTTP1ErrorResponse) {
        var rest = target[...]
        if target[0] != ASCII.slash, head.method != "CONNECT" {
            guard let colon = target.firstIndex(of: ASCII.colon), colon > 0,
                target[..<colon].allSatisfy(ASCII.isSchemeByte), ASCII.isLetter(target[0]),
                target[(colon + 1)...].starts(with: "//".utf8)
            else { throw .malformed }
            let start = colon + 3
            let end = target[start...].firstIndex {
                $0 == ASCII.slash || $0 == UInt8(ascii: "?")
            }
            targetHost = String(decoding: target[start..<(end ?? target.count)], as: UTF8.self)
            rest = target[(end ?? target.count)...]
        }
        let text =
            (rest.first == ASCII.slash ? [] : [ASCII.slash]) + PercentCoding.escapedNonASCII(rest)
        head.target = String(decoding: text, as: UTF8.self)
        try text.withUnsafeBytes { raw in
            Result { () throws(HTTP1ErrorResponse) in try checkPath(raw) }
        }.get()
    }

    private func checkPath(_ target: UnsafeRawBufferPointer) throws(HTTP1ErrorResponse) {
        guard target.position(of: UInt8(ascii: "%")) != nil else { return }
        let end = target.firstIndex(of: UInt8(ascii: "?")) ?? target.count
        guard PercentCoding.isValid(path: UnsafeRawBufferPointer(rebasing: target[..<end])) else {
            throw .malformed
        }
    }
}

//  The gateway's HTTP responses other than messages (Protocol/grpc-v3.md 13).

import EtcdHTTPServer
import EtcdNet
import JSON
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// Writes responses in the format of one grpc-gateway generation.
struct GatewayResponse: Sendable {
    /// Whether the format is that of grpc-gateway v1, which etcd uses before 3.6.
    let isFirstGeneration: Bool

    init(of serverVersion: SemanticVersion) { isFirstGeneration = serverVersion < .etcd36 }

    static let jsonType = ("Content-Type", "application/json")
    /// The content type of the gRPC response, which grpc-gateway forwards.
    static let rpcType = ("Grpc-Metadata-Content-Type", "application/grpc")

    static let successHeaders = HTTPHeaders([jsonType, rpcType])
    /// For values that were cut for the console, which a cache must not give to other clients.
    static let excerptHeaders = HTTPHeaders([jsonType, rpcType, ("Cache-Control", "no-store")])
    static let otherHeaders = HTTPHeaders([jsonType])

    /// Responds with an error. For requests whose response has not started.
    func fail(_ status: GRPCStatus, _ responder: any HTTPResponder) {
        var headers = Self.otherHeaders
        var body: [UInt8]
        if isFirstGeneration {
            body = Array("{\"error\":".utf8)
            JSONValue.writeString(Bytes(status.message), into: &body)
            body += [UInt8(ascii: ",")] + Self.json(status).dropFirst()
        } else {
            body = Self.json(status)
            if status.code == .unauthenticated {
                headers.add(name: "WWW-Authenticate", value: status.message)
            }
        }
        responder.respond(
            status: httpStatus(status.code), headers: headers, body: ByteBuffer(bytes: body))
    }

    /// Responds with the error of a stream that has had no message.
    func failStream(_ status: GRPCStatus, _ responder: any HTTPResponder) {
        // The first generation waits for the headers of the stream, and fails there.
        if isFirstGeneration, status == .deadlineExceeded { return fail(status, responder) }
        responder.start(status: httpStatus(status.code), headers: Self.otherHeaders)
        responder.write(finalPart(status))
        responder.finish()
    }

    private static func json(_ status: GRPCStatus) -> [UInt8] {
        var json = Array("{\"code\":\(status.code.rawValue),\"message\":".utf8)
        JSONValue.writeString(Bytes(status.message), into: &json)
        return json + [UInt8(ascii: "}")]
    }

    /// The error at the end of a response that has already started.
    func finalPart(_ status: GRPCStatus) -> ByteBuffer {
        guard isFirstGeneration else {
            return ByteBuffer(
                bytes: Array("{\"error\":".utf8) + Self.json(status) + Array("}\n".utf8))
        }
        let http = httpStatus(status.code)
        var body = Array(
            "{\"error\":{\"grpc_code\":\(status.code.rawValue),\"http_code\":\(http),\"message\":"
                .utf8)
        JSONValue.writeString(Bytes(status.message), into: &body)
        let phrase = HTTPStatus.reason(http)?.description ?? ""
        body += Array(",\"http_status\":\"\(phrase)\"}}".utf8)
        return ByteBuffer(bytes: body)
    }

    /// Responds with 404.
    ///
    /// - Parameter isBelowPrefix: whether the path is below the gateway's prefixes, such as `/v3/`.
    func notFound(_ responder: any HTTPResponder, isBelowPrefix: Bool) {
        if isBelowPrefix, !isFirstGeneration {
            return fail(GRPCStatus(.notFound, "Not Found"), responder)
        }
        Self.text(404, isBelowPrefix ? "Not Found" : "404 page not found", responder)
    }

    func methodNotAllowed(_ responder: any HTTPResponder) {
        let message = "Method Not Allowed"
        guard isFirstGeneration else {
            return fail(GRPCStatus(.unimplemented, message), responder)
        }
        Self.text(405, message, responder)
    }

    func malformedForm(_ problem: String, _ responder: any HTTPResponder) {
        guard isFirstGeneration else {
            return fail(GRPCStatus(.invalidArgument, problem), responder)
        }
        Self.text(400, problem, responder)
    }

    /// Responds to an invalid WebSocket handshake with `status`, which is 400 or 405.
    static func rejectedHandshake(_ status: Int, _ responder: any HTTPResponder) {
        text(
            status, status == 405 ? "Method Not Allowed" : "Bad Request", responder,
            [("Sec-Websocket-Version", WebSocketHandshake.version)])
    }

    private static func text(
        _ status: Int, _ text: String, _ responder: any HTTPResponder,
        _ fields: [(String, String)] = []
    ) {
        let headers = HTTPHeaders(
            [("Content-Type", "text/plain; charset=utf-8")] + fields
                + [("X-Content-Type-Options", "nosniff")])
        responder.respond(
            status: status, headers: headers, body: ByteBuffer(string: text + "\n"))
    }

    /// Redirects a request to the path under which the gateway serves it.
    static func redirect(
        _ head: HTTPRequestHead, to location: String, _ responder: any HTTPResponder
    ) {
        var headers = HTTPHeaders([("Location", location)])
        var body = ByteBuffer()
        if head.method == "GET" || head.method == "HEAD" {
            headers.add(name: "Content-Type", value: "text/html; charset=utf-8")
        }
        if head.method == "GET" {
            body.writeString("<a href=\"\(HTMLText.escaped(location))\">Moved Permanently</a>.\n\n")
        }
        responder.respond(status: 301, headers: headers, body: body)
    }

    func httpStatus(_ code: GRPCStatus.Code) -> Int {
        switch code {
        case .ok: 200
        case .canceled: isFirstGeneration ? 408 : 499
        case .unknown, .internal, .dataLoss: 500
        case .invalidArgument, .failedPrecondition, .outOfRange: 400
        case .deadlineExceeded: 504
        case .notFound: 404
        case .alreadyExists, .aborted: 409
        case .permissionDenied: 403
        case .unauthenticated: 401
        case .resourceExhausted: 429
        case .unimplemented: 501
        case .unavailable: 503
        }
    }
}

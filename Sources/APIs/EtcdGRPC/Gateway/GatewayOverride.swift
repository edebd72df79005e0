//  The method override of a POST request. As in grpc-gateway, it applies to forms only.

import EtcdHTTPServer
import EtcdNet
import NIOCore
import RuntimeCore

import struct NIOHTTP1.HTTPHeaders

/// The value of `X-HTTP-Method-Override`.
struct GatewayOverride {
    /// The requested HTTP method, in upper case.
    let method: String

    /// `nil` if the request has no override.
    init?(_ head: HTTPRequestHead) {
        guard head.method == "POST",
            head.headers.first(name: "content-type") == "application/x-www-form-urlencoded",
            let override = head.headers.first(name: "x-http-method-override"), !override.isEmpty
        else { return nil }
        method = override.uppercased()
    }

    /// Returns Go's error text if the body is a malformed form. The first generation of
    /// grpc-gateway (v1) changes the method before it parses the form, and Go parses a form only
    /// for POST, PUT and PATCH.
    func formError(of body: ByteBuffer, isFirstGeneration: Bool) -> String? {
        if isFirstGeneration, !["POST", "PUT", "PATCH"].contains(method) { return nil }
        return FormFields(Bytes(Array(body.readableBytesView))).error?.description
    }
}

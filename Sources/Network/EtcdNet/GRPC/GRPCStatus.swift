//  The status of a gRPC call: a code and a message. Servers and clients both use it.

import RuntimeCore

/// The status of a call, as defined by gRPC. An error unless the code is `.ok`.
package struct GRPCStatus: Error, Sendable, Hashable, CustomStringConvertible {
    /// gRPC's status codes, by their numbers on the wire.
    package enum Code: Int, Sendable, Hashable, CaseIterable {
        case ok = 0
        case canceled = 1
        case unknown = 2
        case invalidArgument = 3
        case deadlineExceeded = 4
        case notFound = 5
        case alreadyExists = 6
        case permissionDenied = 7
        case resourceExhausted = 8
        case failedPrecondition = 9
        case aborted = 10
        case outOfRange = 11
        case unimplemented = 12
        case `internal` = 13
        case unavailable = 14
        case dataLoss = 15
        case unauthenticated = 16
    }

    package var code: Code
    /// The text of the status. Clients of etcd compare it literally (Protocol/grpc-v3.md 12).
    package var message: String

    package init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }

    package static let ok = GRPCStatus(.ok, "")
    package static let canceled = GRPCStatus(.canceled, "context canceled")
    package static let deadlineExceeded = GRPCStatus(
        .deadlineExceeded, "context deadline exceeded")
    package static let noLeader = GRPCStatus(.unavailable, "etcdserver: no leader")
    /// The status of calls that end because the member shuts down. etcd closes the connection
    /// instead, and its clients report that with this text. The code makes clients retry with
    /// another member.
    package static let memberStops = GRPCStatus(.unavailable, "error reading from server: EOF")

    /// Throws if a response is too long to be sent.
    package static func check(responseBytes: Int) throws(GRPCStatus) {
        guard responseBytes > Limits.maxResponseBytes else { return }
        throw GRPCStatus(
            .resourceExhausted,
            "grpc: trying to send message larger than max "
                + "(\(responseBytes) vs. \(Limits.maxResponseBytes))")
    }

    /// The message without the code, or a text with the code if the message is empty.
    package var description: String {
        message.isEmpty ? "the call failed with status \(code.rawValue)" : message
    }

    /// What Go prints for such an error: `rpc error: code = NotFound desc = …`.
    package var goText: String { "rpc error: code = \(code.name) desc = \(message)" }
}

extension GRPCStatus.Code {
    /// Creates the code for a response that has an HTTP status but no gRPC status.
    package init(httpStatus: Int) {
        switch httpStatus {
        case 400: self = .internal
        case 401: self = .unauthenticated
        case 403: self = .permissionDenied
        case 404: self = .unimplemented
        case 429, 502, 503, 504: self = .unavailable
        default: self = .unknown
        }
    }

    /// The name of the code as Go writes it: `OK`, `Canceled`, `InvalidArgument`.
    package var name: String {
        if self == .ok { return "OK" }
        let text = "\(self)"
        return text.prefix(1).uppercased() + text.dropFirst()
    }
}

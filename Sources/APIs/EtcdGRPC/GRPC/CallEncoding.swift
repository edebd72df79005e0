//  Compression of gRPC messages. As in etcd, requests may use gzip. Responses are not compressed,
//  which gRPC always permits.

import EtcdHTTPServer
import EtcdNet
import RuntimeCore

enum CallEncoding: Equatable {
    case identity
    case gzip

    /// Reads the encoding from the call's header fields.
    init(_ fields: RequestFields) throws(CallRejection) {
        guard let name = fields.text(of: "grpc-encoding") else {
            self = .identity
            return
        }
        switch name {
        case "", "identity": self = .identity
        case "gzip": self = .gzip
        default:
            throw CallRejection(
                200, .unimplemented,
                "grpc: Decompressor is not installed for grpc-encoding \"\(name)\"")
        }
    }

    /// Returns the size that a gzip message states for its content (RFC 1952, ISIZE). It may be
    /// false.
    static func statedBytes(of message: Bytes) -> Int {
        (1...4).reduce(0) { $0 << 8 | ($1 <= message.count ? Int(message[message.count - $1]) : 0) }
    }

    /// Returns the message, decompressed if `flags` says that it is compressed.
    func decoded(_ message: Bytes, flags: UInt8, bytesMax: Int) throws(GRPCStatus) -> Bytes {
        switch (flags, self) {
        case (0, _): return message
        case (1, .identity):
            throw GRPCStatus(
                .internal, "grpc: compressed flag set with identity or empty encoding")
        case (1, .gzip):
            do throws(GzipError) {
                return Bytes(try Gzip.decompressed(message, bytesMax: bytesMax))
            } catch {
                if error == .tooLarge {
                    throw GRPCStatus(
                        .resourceExhausted,
                        "grpc: received message after decompression larger than max \(bytesMax)")
                }
                throw GRPCStatus(
                    .internal, "grpc: failed to decompress the received message: \(error)")
            }
        default:
            throw GRPCStatus(.internal, "grpc: received unexpected payload format \(flags)")
        }
    }
}

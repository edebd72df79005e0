//  The constant header fields of gRPC responses.

import CNGHTTP2

/// The header fields and trailers of most gRPC responses, created once per event loop. libnghttp2
/// refers to them instead of copying them.
final class CallFieldBlocks {
    let head: UnsafeBufferPointer<nghttp2_nv>
    let success: UnsafeBufferPointer<nghttp2_nv>

    init() {
        head = Self.layOut([(":status", "200"), ("content-type", "application/grpc")])
        success = Self.layOut([("grpc-status", "0")])
    }

    deinit {
        head.deallocate()
        success.deallocate()
    }

    /// Allocates libnghttp2's form of `fields`. It points to the static strings, whose addresses
    /// are valid for the lifetime of the process.
    private static func layOut(_ fields: [(StaticString, StaticString)])
        -> UnsafeBufferPointer<nghttp2_nv>
    {
        let memory = UnsafeMutableBufferPointer<nghttp2_nv>.allocate(capacity: fields.count)
        let flags = NGHTTP2_NV_FLAG_NO_COPY_NAME.rawValue | NGHTTP2_NV_FLAG_NO_COPY_VALUE.rawValue
        _ = memory.initialize(
            from: fields.map { name, value in
                nghttp2_nv(
                    name: UnsafeMutablePointer(mutating: name.utf8Start),
                    value: UnsafeMutablePointer(mutating: value.utf8Start),
                    namelen: name.utf8CodeUnitCount, valuelen: value.utf8CodeUnitCount,
                    flags: UInt8(flags))
            })
        return UnsafeBufferPointer(memory)
    }
}

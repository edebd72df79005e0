//  Compression and decompression of gzip (RFC 1952) with zlib.

import CZlib

/// An error of decompression, with the same text as in Go's packages.
package enum GzipError: String, Error, CustomStringConvertible {
    case truncated = "unexpected EOF"
    case invalidHeader = "gzip: invalid header"
    case invalidData = "flate: corrupt input"
    case wrongChecksum = "gzip: invalid checksum"
    case tooLarge = "too large"

    package var description: String { rawValue }

    /// Converts one of zlib's error texts, which are its only way to distinguish errors in the
    /// input.
    fileprivate init(zlib text: String) {
        switch text {
        case "incorrect header check", "unknown compression method", "unknown header flags set",
            "header crc mismatch":
            self = .invalidHeader
        case "incorrect data check", "incorrect length check": self = .wrongChecksum
        default: self = .invalidData
        }
    }
}

package enum Gzip {
    /// The value of zlib's `windowBits` that selects the gzip format with the largest window.
    private static let format = MAX_WBITS + 16

    /// Compresses `input` to one gzip member, at the fastest level.
    package static func compressed(_ input: Bytes) -> [UInt8] {
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        defer { stream.deallocate() }
        stream.initialize(to: z_stream())
        let size = Int32(MemoryLayout<z_stream>.size)
        let opened = deflateInit2_(
            stream, Z_BEST_SPEED, Z_DEFLATED, format, MAX_MEM_LEVEL, Z_DEFAULT_STRATEGY,
            ZLIB_VERSION, size)
        precondition(opened == Z_OK, "out of memory")
        defer { deflateEnd(stream) }
        return input.withUnsafeBytes { input in
            let start = input.bindMemory(to: UInt8.self).baseAddress
            stream.pointee.next_in = UnsafeMutablePointer(mutating: start)
            stream.pointee.avail_in = UInt32(input.count)
            let bound = Int(deflateBound(stream, UInt(input.count)))
            return [UInt8](unsafeUninitializedCapacity: bound) { output, count in
                stream.pointee.next_out = output.baseAddress
                stream.pointee.avail_out = UInt32(bound)
                precondition(deflate(stream, Z_FINISH) == Z_STREAM_END, "output does not fit")
                count = bound - Int(stream.pointee.avail_out)
            }
        }
    }

    /// Decompresses all gzip members of `input`. Throws if the result has more than `bytesMax`
    /// bytes.
    package static func decompressed(_ input: Bytes, bytesMax: Int) throws(GzipError) -> [UInt8] {
        // On the heap, because zlib keeps its address.
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        defer { stream.deallocate() }
        stream.initialize(to: z_stream())
        let size = Int32(MemoryLayout<z_stream>.size)
        precondition(inflateInit2_(stream, format, ZLIB_VERSION, size) == Z_OK, "out of memory")
        defer { inflateEnd(stream) }
        return try input.withUnsafeBytes { input throws(GzipError) in
            let start = input.bindMemory(to: UInt8.self).baseAddress
            stream.pointee.next_in = UnsafeMutablePointer(mutating: start)
            stream.pointee.avail_in = UInt32(input.count)
            return try inflate(stream, bytesMax: bytesMax)
        }
    }

    private static func inflate(
        _ stream: UnsafeMutablePointer<z_stream>, bytesMax: Int
    ) throws(GzipError) -> [UInt8] {
        var output: [UInt8] = []
        var count = 0
        while true {
            if count == output.count {
                // The buffer at most doubles, so that its size depends on the content and not on
                // the bound. One byte beyond the bound shows that the content is too large.
                let more = min(max(count, 4_096), bytesMax - count) + 1
                output.append(contentsOf: repeatElement(0, count: more))
            }
            let result = output.withUnsafeMutableBufferPointer { output in
                stream.pointee.next_out = output.baseAddress! + count
                stream.pointee.avail_out = UInt32(output.count - count)
                let result = CZlib.inflate(stream, Z_NO_FLUSH)
                count = output.count - Int(stream.pointee.avail_out)
                return result
            }
            if count > bytesMax { throw .tooLarge }
            switch result {
            case Z_OK: continue
            case Z_STREAM_END where stream.pointee.avail_in == 0:
                output.removeLast(output.count - count)
                return output
            case Z_STREAM_END: inflateReset(stream)
            case Z_BUF_ERROR: throw .truncated
            default: throw GzipError(zlib: stream.pointee.msg.map { String(cString: $0) } ?? "")
            }
        }
    }
}

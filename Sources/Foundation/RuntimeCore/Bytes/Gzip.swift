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
    ///
    /// - Parameter asZlib: whether to use the header and the checksum of RFC 1950 instead.
    package static func compressed(_ input: Bytes, asZlib: Bool = false) -> [UInt8] {
        let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        defer { stream.deallocate() }
        stream.initialize(to: z_stream())
        let size = Int32(MemoryLayout<z_stream>.size)
        let opened = deflateInit2_(
            stream, Z_BEST_SPEED, Z_DEFLATED, asZlib ? MAX_WBITS : format, MAX_MEM_LEVEL,
            Z_DEFAULT_STRATEGY,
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
        let reader = Reader(input)
        var output: [UInt8] = []
        while let part = try reader.next(min(max(output.count, 4_096), 64 << 10)) {
            if output.count + part.count > bytesMax { throw .tooLarge }
            output += part
        }
        return output
    }

    /// Decompresses all gzip members of its input in parts.
    package final class Reader {
        /// On the heap, because zlib keeps its address.
        private let stream = UnsafeMutablePointer<z_stream>.allocate(capacity: 1)
        /// What has not been read yet; `nil` after the last member.
        private var input: Bytes?

        package init(_ input: Bytes) {
            self.input = input
            stream.initialize(to: z_stream())
            let size = Int32(MemoryLayout<z_stream>.size)
            let opened = inflateInit2_(stream, Gzip.format, ZLIB_VERSION, size)
            precondition(opened == Z_OK, "out of memory")
        }

        deinit {
            inflateEnd(stream)
            stream.deallocate()
        }

        /// Returns at most `limit` further bytes; `nil` at the end.
        package func next(_ limit: Int) throws(GzipError) -> [UInt8]? {
            guard let rest = input else { return nil }
            var result = Z_OK
            let part = [UInt8](unsafeUninitializedCapacity: limit) { output, count in
                rest.withUnsafeBytes { bytes in
                    let start = bytes.bindMemory(to: UInt8.self).baseAddress
                    stream.pointee.next_in = UnsafeMutablePointer(mutating: start)
                    stream.pointee.avail_in = UInt32(bytes.count)
                    stream.pointee.next_out = output.baseAddress
                    stream.pointee.avail_out = UInt32(limit)
                    result = inflate(stream, Z_NO_FLUSH)
                }
                count = limit - Int(stream.pointee.avail_out)
            }
            input = rest.dropFirst(rest.count - Int(stream.pointee.avail_in))
            switch result {
            case Z_OK: break
            case Z_STREAM_END where stream.pointee.avail_in == 0: input = nil
            case Z_STREAM_END: inflateReset(stream)
            case Z_BUF_ERROR: throw .truncated
            default: throw GzipError(zlib: stream.pointee.msg.map { String(cString: $0) } ?? "")
            }
            return part
        }
    }
}

@available(*, unavailable)
extension Gzip.Reader: Sendable {}

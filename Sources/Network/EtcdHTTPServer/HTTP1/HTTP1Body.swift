//  Decodes HTTP/1.1 request bodies with Content-Length or chunked encoding, without copying.

import EtcdNet
import NIOCore
import RuntimeCore

struct HTTP1BodyDecoder {
    enum Step {
        case part(ByteBuffer)
        case needsMore
        case end
    }

    private enum State {
        case fixed(Int)
        case chunkSize
        case chunkData(Int)
        case chunkEnd
        case trailers
        case done
    }

    private var state: State
    private var overhead = 0
    private var trailerBytes = 0

    init(_ body: HTTP1Head.Body) {
        switch body {
        case .none: state = .done
        case .fixed(let length): state = length > 0 ? .fixed(length) : .done
        case .chunked: state = .chunkSize
        }
    }

    /// The remaining length, if known.
    var remaining: Int? {
        switch state {
        case .fixed(let length): length
        case .done: 0
        default: nil
        }
    }

    /// Returns the next part of the body. Do not call it after an error or `.end`.
    mutating func next(from input: inout ByteBuffer) throws(HTTP1ErrorResponse) -> Step {
        while true {
            switch state {
            case .done:
                return .end
            case .fixed(let length):
                guard let part = Self.part(of: &input, atMost: length) else { return .needsMore }
                let left = length - part.readableBytes
                state = left == 0 ? .done : .fixed(left)
                return .part(part)
            case .chunkData(let length):
                guard let part = Self.part(of: &input, atMost: length) else { return .needsMore }
                let left = length - part.readableBytes
                state = left == 0 ? .chunkEnd : .chunkData(left)
                return .part(part)
            case .chunkSize:
                guard let size = try chunkSize(from: &input) else { return .needsMore }
                state = size == 0 ? .trailers : .chunkData(size)
            case .chunkEnd:
                guard input.readableBytes >= 2 else { return .needsMore }
                guard input.readInteger(as: UInt16.self) == 0x0D0A else { throw .malformed }
                state = .chunkSize
            case .trailers:
                guard let line = try self.line(from: &input, atMost: HTTPServerLimits.chunkLineMax)
                else { return .needsMore }
                trailerBytes += line.readableBytes + 2
                guard trailerBytes <= HTTPServerLimits.trailerBytesMax else { throw .tooLarge }
                if line.readableBytes == 0 { state = .done }
            }
        }
    }

    private static func part(of input: inout ByteBuffer, atMost length: Int) -> ByteBuffer? {
        let available = min(length, input.readableBytes)
        return available > 0 ? input.readSlice(length: available) : nil
    }

    private mutating func chunkSize(from input: inout ByteBuffer) throws(HTTP1ErrorResponse) -> Int?
    {
        guard let line = try line(from: &input, atMost: HTTPServerLimits.chunkLineMax) else {
            return nil
        }
        var size = 0
        var digits = 0
        for byte in line.readableBytesView {
            guard let digit = HexDigit.value(of: byte) else {
                // A chunk extension, or blanks before one, is ignored.
                guard digits > 0, byte == UInt8(ascii: ";") || HTTP1HeadParser.isBlank(byte) else {
                    throw .malformed
                }
                break
            }
            digits += 1
            guard digits <= 15 else { throw .malformed }
            size = size << 4 | Int(digit)
        }
        guard digits > 0 else { throw .malformed }
        overhead = max(0, overhead + line.readableBytes + 2 - 16 - 2 * min(size, 1 << 40))
        guard overhead <= HTTPServerLimits.chunkOverheadMax else { throw .malformed }
        return size
    }

    /// Reads a line without its CR LF. A bare LF is rejected, because servers and proxies that
    /// disagree on line ends permit request smuggling.
    private func line(
        from input: inout ByteBuffer, atMost limit: Int
    ) throws(HTTP1ErrorResponse) -> ByteBuffer? {
        let end = input.withUnsafeReadableBytes { $0.position(of: ASCII.lineFeed) }
        guard let end else {
            guard input.readableBytes <= limit else { throw .malformed }
            return nil
        }
        guard end > 0, end <= limit,
            input.getInteger(at: input.readerIndex + end - 1, as: UInt8.self)
                == ASCII.carriageReturn,
            let line = input.readSlice(length: end - 1)
        else { throw .malformed }
        input.moveReaderIndex(forwardBy: 2)
        return line
    }
}

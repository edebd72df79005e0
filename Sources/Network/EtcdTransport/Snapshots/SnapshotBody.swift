//  The body of a snapshot request: the length of the message, the message, and the database.

import EtcdHTTPClient
import EtcdProto
import NIOCore
import NIOPosix
import Raft
import RuntimeCore

/// An image ended before its announced length.
struct DatabaseImageError: Error, CustomStringConvertible {
    let offset: Int
    let imageBytes: Int
    var description: String { "the database ends at \(offset) of \(imageBytes) bytes" }
}

/// Supplies the body of a snapshot upload part by part. Use on the event loop of the upload only.
/// Its files are read on background threads.
final class SnapshotBody: HTTPClientBodySource {
    let length: Int
    /// What remains to be sent of the message, the next piece last.
    private var pieces: [LongBytes] = []
    private let image: (any DatabaseImage)?
    private let imageBytes: Int
    /// The offset of the next read in the image.
    private var offset = 0
    private let background: NIOThreadPool
    private let loop: any EventLoop

    /// - Parameters:
    ///   - message: the Raft message that precedes the database; `nil` to send only the database.
    ///   - image: `nil` to send only the message.
    init(
        _ message: Message?, image: (any DatabaseImage)?, background: NIOThreadPool,
        loop: any EventLoop
    ) {
        if let message {
            var bytes: [UInt8] = []
            bytes.appendBigEndian(UInt64(message.encodedSize))
            var start: [LongBytes] = []
            message.encode(into: &bytes) { bytes, data in
                start = [data, LongBytes(Bytes(exchange(&bytes, with: [])))]
            }
            pieces = [LongBytes(Bytes(bytes))] + start
        }
        self.image = image
        imageBytes = image?.imageBytes ?? 0
        length = pieces.reduce(imageBytes) { $0 + $1.count }
        self.background = background
        self.loop = loop
    }

    func nextPart() -> EventLoopFuture<ByteBuffer?> {
        if let piece = pieces.popLast() {
            let count = min(piece.count, SnapshotLimits.chunkBytes)
            if count < piece.count { pieces.append(piece[count..<piece.count]) }
            return background.runIfActive(eventLoop: loop) {
                try piece.read(limit: count).withUnsafeBytes { ByteBuffer(bytes: $0) }
            }
        }
        guard let image, offset < imageBytes else { return loop.makeSucceededFuture(nil) }
        let first = offset
        let count = min(SnapshotLimits.chunkBytes, imageBytes - first)
        offset += count
        return background.runIfActive(eventLoop: loop) {
            try Self.read(image, at: first, count: count)
        }
    }

    private static func read(_ image: any DatabaseImage, at first: Int, count: Int) throws
        -> ByteBuffer
    {
        var buffer = ByteBuffer()
        try buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { memory in
            var filled = 0
            while filled < count {
                let rest = UnsafeMutableRawBufferPointer(rebasing: memory[filled..<count])
                let number = try image.readImage(at: first + filled, into: rest)
                guard number > 0, number <= rest.count else {
                    throw DatabaseImageError(
                        offset: first + filled, imageBytes: image.imageBytes)
                }
                filled += number
            }
            return filled
        }
        return buffer
    }
}

//  Streams a database to a client: reads it in the background, sends it as fast as the client
//  accepts it, and appends its SHA-256 digest.

import Crypto
import EtcdBackend
import EtcdNet
import EtcdProto
import EtcdStateMachine
import NIOCore
import RuntimeCore

/// Sends one database snapshot. Confined to the call's event loop, except for the reads.
final class DatabaseStream {
    /// Bytes per message, as in etcd.
    private static let blobBytes = 32 << 10
    /// The size of one background read. It is larger than a message, to save thread switches, but
    /// not so large that sending it delays other work on the event loop.
    private static let chunkBytes = 192 << 10

    private let call: ServerCall<SnapshotResponse>
    private let database: BackendSnapshot
    private let pin: DatabasePin
    private let version: String
    private let background: any BackgroundPool
    /// The digest of all chunks read so far; also computed in the background.
    private var digest = SHA256()
    private var offset = 0
    /// A chunk is being read.
    private var isBusy = false
    private var isOver = false
    private let began = NIODeadline.now()
    private let durations: Histogram

    /// - Parameter version: the storage version, which every message contains.
    init(
        _ call: ServerCall<SnapshotResponse>, _ database: BackendSnapshot, version: String,
        _ background: any BackgroundPool, durations: Histogram
    ) {
        self.call = call
        self.database = database
        pin = DatabasePin(for: call.memory)
        self.version = version
        self.background = background
        self.durations = durations
    }

    func start() {
        call.onWritable = { self.readNextChunk() }
        call.onClose = { self.isOver = true }
        readNextChunk()
    }

    /// Reads the next chunk, unless one is in progress or the client does not accept more.
    private func readNextChunk() {
        guard !isBusy, !isOver, call.isOpen, call.isWritable else { return }
        isBusy = true
        let chunkBytes = min(Self.chunkBytes, call.memory.budget.bufferBytes(for: .responses))
        call.withMemory(chunkBytes, .responses) { self.readChunk(bytes: chunkBytes) }
    }

    private func readChunk(bytes: Int) {
        let box = NIOLoopBound(self, eventLoop: call.eventLoop)
        let loop = call.eventLoop
        let database = database
        let offset = offset
        let digest = digest
        let count = min(bytes, database.imageBytes - offset)
        background.submit {
            let chunk = Result {
                var bytes = [UInt8](repeating: 0, count: count)
                try bytes.withUnsafeMutableBytes { buffer in
                    var filled = 0
                    while filled < count {
                        let got = try database.readImage(
                            at: offset + filled,
                            into: UnsafeMutableRawBufferPointer(rebasing: buffer[filled...]))
                        if got == 0 { throw DatabaseStreamError.endsEarly(offset + filled) }
                        filled += got
                    }
                }
                var digest = digest
                bytes.withUnsafeBytes { digest.update(bufferPointer: $0) }
                return (bytes, digest)
            }
            loop.execute { box.value.received(chunk) }
        }
    }

    private func received(_ chunk: Result<([UInt8], SHA256), any Error>) {
        isBusy = false
        guard !isOver, call.isOpen else { return }
        switch chunk {
        case .success((let bytes, let digest)):
            self.digest = digest
            send(Bytes(bytes))
        case .failure(BackendError.corrupt):
            isOver = true
            call.fail(GRPCStatus(ServerError.corrupted))
        case .failure(let error):
            isOver = true
            call.fail(GRPCStatus(.internal, "snapshot: \(error)"))
        }
    }

    private func send(_ chunk: Bytes) {
        var position = 0
        while position < chunk.count {
            let end = min(position + DatabaseStream.blobBytes, chunk.count)
            offset += end - position
            call.send(
                SnapshotResponse(
                    remainingBytes: UInt64(database.imageBytes - offset),
                    blob: chunk[position..<end], version: version))
            position = end
        }
        guard offset >= database.imageBytes else { return readNextChunk() }
        isOver = true
        durations.observe(Double((NIODeadline.now() - began).nanoseconds) / 1e9)
        call.send(SnapshotResponse(blob: Bytes(Array(digest.finalize())), version: version))
        call.finish()
    }
}

private enum DatabaseStreamError: Error, CustomStringConvertible {
    case endsEarly(Int)

    var description: String {
        switch self {
        case .endsEarly(let offset): "the database ends at byte \(offset)"
        }
    }
}

//  Writes a received database to a file. One chunk collects data while the previous one is written.

import NIOCore
import NIOPosix
import RuntimeCore

/// Writes one received database or message to a file. Use on the event loop of its request only.
/// Only background threads access the file.
final class SnapshotWriter {
    private let background: NIOThreadPool
    private let loop: any EventLoop
    private let file: EventLoopFuture<any SnapshotFile>
    /// The last background job; each waits for the previous one.
    private var last: EventLoopFuture<Void>
    private var chunk = ByteBuffer()
    /// The bytes received so far, written or not.
    private(set) var bytes = 0

    init(files: any SnapshotFiles, background: NIOThreadPool, loop: any EventLoop) {
        self.background = background
        self.loop = loop
        file = background.runIfActive(eventLoop: loop) { try files.create() }
        last = file.map { _ in }
    }

    /// Appends `part`. The future completes when the writer accepts more data, and fails if an
    /// earlier write has failed.
    func write(_ part: ByteBuffer) -> EventLoopFuture<Void> {
        bytes += part.readableBytes
        let isFull = chunk.readableBytes + part.readableBytes > SnapshotLimits.chunkBytes
        guard isFull, chunk.readableBytes > 0 else {
            collect(part)
            return loop.makeSucceededVoidFuture()
        }
        let before = last
        let full = chunk
        chunk = ByteBuffer()
        collect(part)
        last = job(after: before) { try $0.append(full) }
        return before
    }

    private func collect(_ part: ByteBuffer) {
        if chunk.readableBytes == 0 {
            chunk.reserveCapacity(max(SnapshotLimits.chunkBytes, part.readableBytes))
        }
        chunk.writeImmutableBuffer(part)
    }

    /// Finishes the file. The future completes when the database is durable under the name for
    /// `index`. Only `discard` may follow.
    func commit(index: UInt64) -> EventLoopFuture<Void> {
        finish { try $0.commit(index: index) }
    }

    /// Finishes the file by `body`, which runs on a background thread. Only `discard` may follow.
    func finish<Value: Sendable>(_ body: @escaping @Sendable (any SnapshotFile) throws -> Value)
        -> EventLoopFuture<Value>
    {
        let rest = exchange(&chunk, with: ByteBuffer())
        let result = job(after: last) { file in
            if rest.readableBytes > 0 { try file.append(rest) }
            return try body(file)
        }
        last = result.map { _ in }
        return result
    }

    /// Deletes the file after its pending writes. No other call may follow.
    func discard() {
        chunk = ByteBuffer()
        let file = file
        let background = background
        last.whenComplete { _ in
            // The file's future has completed by now.
            file.whenSuccess { file in
                background.submit { state in
                    if case .active = state { file.discard() }
                }
            }
        }
    }

    private func job<Value: Sendable>(
        after before: EventLoopFuture<Void>,
        _ body: @escaping @Sendable (any SnapshotFile) throws -> Value
    ) -> EventLoopFuture<Value> {
        let file = file
        let background = background
        let loop = loop
        return before.flatMap { file }.flatMap { file in
            background.runIfActive(eventLoop: loop) { try body(file) }
        }
    }
}

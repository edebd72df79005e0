//  A message that is produced while the client receives it, so that neither its length nor a slow
//  client fills the memory, and no event loop is occupied with it.

import NIOCore
import RuntimeCore

/// The source of the bytes of a long message. Background threads call its methods, but never two
/// threads at the same time.
package protocol MessageParts: Sendable {
    /// Returns the next part. A part should have about `HTTP2Limits.streamHighWater` bytes, so that
    /// the event loop serves other clients between two parts.
    mutating func next() -> [UInt8]
    /// Copies all remaining bytes into memory, and releases the storage that they came from.
    mutating func detach()
}

/// Reads a long message, at most one part ahead of the client. Use on the event loop of its stream
/// only.
final class LongMessage {
    /// How long a message may refer to storage, such as pages of the database, which cannot be
    /// reused meanwhile. After this time the rest of the message is copied into memory.
    static let storageTime = TimeAmount.seconds(10)

    private let stream: GRPCServerStream
    private let pool: any BackgroundPool
    private var parts: any MessageParts
    /// The number of bytes that have not yet been read from `parts`.
    private var bytesLeft: Int
    /// The next part.
    private var ready: [UInt8] = []
    /// Whether a background thread reads a part.
    private var isBusy = false
    private var mustDetach = false
    private var timer: Scheduled<Void>?
    /// The encoded messages that were queued after this message, and wait for its end.
    var followers: [UInt8] = []

    init(
        _ parts: any MessageParts, size: Int, to stream: GRPCServerStream,
        on pool: any BackgroundPool
    ) {
        self.parts = parts
        self.stream = stream
        self.pool = pool
        bytesLeft = size
        timer = stream.eventLoop.assumeIsolated().scheduleTask(in: LongMessage.storageTime) {
            self.mustDetach = true
            self.proceed()
        }
        proceed()
    }

    /// Returns the next part; empty if it has not been read yet.
    func take() -> [UInt8] {
        let part = ready
        ready = []
        proceed()
        return part
    }

    var isComplete: Bool { bytesLeft == 0 && ready.isEmpty }

    private func proceed() {
        let needsPart = ready.isEmpty && bytesLeft > 0
        guard !isBusy, needsPart || mustDetach else { return }
        isBusy = true
        let loop = stream.eventLoop
        let box = NIOLoopBound(self, eventLoop: loop)
        let parts = parts
        let detaches = mustDetach
        mustDetach = false
        pool.submit {
            var parts = parts
            if detaches { parts.detach() }
            let part = needsPart ? parts.next() : []
            precondition(part.isEmpty != needsPart, "a message is shorter than stated")
            let rest = parts
            loop.execute { box.value.received(part, rest: rest) }
        }
    }

    private func received(_ part: [UInt8], rest: any MessageParts) {
        isBusy = false
        // The client may have disconnected.
        guard bytesLeft > 0 else { return }
        precondition(part.count <= bytesLeft, "a message is longer than stated")
        parts = rest
        bytesLeft -= part.count
        if bytesLeft == 0 { timer?.cancel() }
        if !part.isEmpty {
            ready = part
            stream.outputChanged()
        }
        proceed()
    }

    /// Ends the message early, because the client has disconnected.
    func cancel() {
        timer?.cancel()
        bytesLeft = 0
        mustDetach = false
    }
}

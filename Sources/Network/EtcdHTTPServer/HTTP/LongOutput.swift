//  Output that is produced while the client receives it, so that neither its length nor a slow
//  client fills the memory.

package import NIOCore
package import RuntimeCore

/// The source of the bytes of a long message. Any thread may call its methods.
package protocol MessageParts: Sendable {
    var isAtEnd: Bool { get }
    /// The memory that the source retains, without that of shared watch events.
    var memoryBytes: Int { get }
    /// The memory of the shared watch events that the source retains.
    var eventBytes: Int { get }
    /// Whether the source refers to pages of the database.
    var isInPlace: Bool { get }
    /// Returns the next part, which has about `bytes` bytes unless it is the last one.
    mutating func next(bytes: Int) -> [UInt8]
}

/// A message that is encoded already.
extension [UInt8]: MessageParts {
    package var isAtEnd: Bool { isEmpty }
    package var memoryBytes: Int { capacity }
    package var eventBytes: Int { 0 }
    package var isInPlace: Bool { false }
    package mutating func next(bytes: Int) -> [UInt8] { exchange(&self, with: []) }
}

/// A queue of messages that are read at most one part ahead of the client. Their memory counts for
/// the connection until they are read, or until this object is released. Use on `loop` only.
package final class LongOutput {
    private struct Message {
        var parts: any MessageParts
        let pool: (any BackgroundPool)?
        let charges: [MemoryCharge]
        let pin: DatabasePin?
    }

    /// The size of a part that is read on the event loop: that of one HTTP/2 frame.
    private static let inlineBytes = 16 << 10

    private let memory: ClientMemory
    private let loop: any EventLoop
    private let onPart: () -> Void
    private var messages = CircularBuffer<Message>(initialCapacity: 2)
    /// The part that a background thread has read, and the memory for it.
    private var ready: [UInt8]?
    private let readAhead: MemoryCharge
    private var isReading = false

    /// - Parameter onPart: called when a background thread has read a part.
    package init(for memory: ClientMemory, on loop: any EventLoop, onPart: @escaping () -> Void) {
        self.memory = memory
        self.loop = loop
        self.onPart = onPart
        readAhead = MemoryCharge(0, .responses, to: memory)
    }

    package var isComplete: Bool { messages.isEmpty && ready == nil }

    /// Whether `take` would return a part.
    var hasPart: Bool { !isReading && !isComplete }

    /// Queues a message.
    ///
    /// - Parameter pool: reads its parts; `nil` if that is quick enough for the event loop.
    package func append(_ parts: any MessageParts, on pool: (any BackgroundPool)? = nil) {
        let charges = [
            MemoryCharge(parts.memoryBytes, .responses, to: memory),
            MemoryCharge(parts.eventBytes, .events, to: memory, isShared: true),
        ]
        let pin = parts.isInPlace ? DatabasePin(for: memory) : nil
        messages.append(Message(parts: parts, pool: pool, charges: charges, pin: pin))
        readInBackground()
    }

    /// Returns the next part; `nil` if it has not been read yet, or at the end.
    package func take() -> [UInt8]? {
        guard hasPart else { return nil }
        defer { readInBackground() }
        if let part = ready.take() { return part }
        let part = messages.modify(messages.startIndex) { $0.parts.next(bytes: Self.inlineBytes) }
        if messages.first?.parts.isAtEnd == true { messages.removeFirst() }
        return part
    }

    private func readInBackground() {
        guard !isReading, ready == nil, let message = messages.first, let pool = message.pool else {
            return
        }
        isReading = true
        let bytes = memory.budget.bufferBytes(for: .responses)
        readAhead.resize(to: bytes)
        let received = NIOLoopBound<([UInt8], any MessageParts) -> Void>(
            { [weak self] in self?.received($0, rest: $1) }, eventLoop: loop)
        pool.submit { [parts = message.parts, loop] in
            var rest = parts
            let part = rest.next(bytes: bytes)
            loop.execute { [rest] in received.value(part, rest) }
        }
    }

    private func received(_ part: [UInt8], rest: any MessageParts) {
        isReading = false
        ready = part
        if rest.isAtEnd {
            messages.removeFirst()
        } else {
            messages[messages.startIndex].parts = rest
        }
        onPart()
    }
}

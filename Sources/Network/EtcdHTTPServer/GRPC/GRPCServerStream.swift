//  An incoming gRPC call: receives messages, sends messages and a status.

import EtcdNet
package import RuntimeCore

/// The HTTP/2 stream of one incoming gRPC call. Use on the event loop of its connection only.
/// Either call `send` any number of times and then `finish` once, or call only `reject`. Later
/// calls are ignored.
package final class GRPCServerStream: HTTP2Stream {
    /// Receives the messages of the request. Retained until the response has ended or the stream is
    /// closed.
    package var receiver: (any GRPCServerStreamDelegate)?
    /// The longest accepted message.
    package var messageBytesMax = 4 << 20
    /// The suffix of the content type `application/grpc+…`, if there is one.
    package var contentSubtype: String?
    /// Bytes of messages that the receiver retains until the request has ended. They count against
    /// the memory budget until the call has ended.
    package var keptBytes = 0
    /// The bytes that count against the client's limit for requests in execution.
    private var executingBytes = 0

    // Input.
    private var framing = LengthPrefixedMessageReader()
    private var isHeld = false
    private var isFeeding = false
    private var isMalformed = false
    /// Input that arrived after `holdInput`, and has not been returned to the client's flow-control
    /// window. It is a slice, so that delivering its start does not copy the rest.
    private var heldInput = ArraySlice<UInt8>()
    private var hasReportedEnd = false

    // Output: length-prefixed messages, of which `sentBytes` bytes are sent.
    private var output: [UInt8] = []
    private var sentBytes = 0
    private var hasHead = false
    private var isFinished = false
    private var wasFull = false
    /// The output that follows `output`, while a message is being sent in parts.
    private var longOutput: LongOutput?
    /// Trailers with the status; `nil` for OK.
    private var trailers: HTTP2FieldBlock?

    /// Output that has been sent is removed from the buffer when it has reached this size.
    private static let sentBytesKept = 16 << 10
    /// The largest buffer that an idle stream keeps for its next message. It is small, because
    /// there may be very many idle streams.
    private static let idleBytesKept = 1_024

    package var connection: ConnectionInfo? { session?.info }
    package var isOpen: Bool { session != nil && !isFinished }

    package var isWritable: Bool {
        guard isOpen else { return false }
        if longOutput == nil, output.count - sentBytes < memory.highWater {
            return true
        }
        wasFull = true
        return false
    }

    // MARK: Sending

    /// Sends the message that `write` appends: exactly `size` bytes, less than 4 GiB.
    package func send(size: Int, _ write: (inout [UInt8]) -> Void) {
        guard isOpen else { return }
        if let longOutput {
            var message: [UInt8] = []
            Self.append(to: &message, size: size, write)
            return longOutput.append(message)
        }
        Self.append(to: &output, size: size, write)
        messageAdded()
    }

    private static func append(
        to output: inout [UInt8], size: Int, _ write: (inout [UInt8]) -> Void
    ) {
        let end = output.count + LengthPrefixedMessageReader.headBytes + size
        if output.isEmpty { output.reserveCapacity(end) }
        appendHead(size: size, to: &output)
        write(&output)
        precondition(output.count == end, "a message of another size than stated")
    }

    private static func appendHead(size: Int, to output: inout [UInt8]) {
        output.append(addingCapacity: LengthPrefixedMessageReader.headBytes) { head in
            head.append(0)
            withUnsafeBytes(of: UInt32(size).bigEndian) { for byte in $0 { head.append(byte) } }
        }
    }

    private func messageAdded() {
        outputBytes = output.capacity
        if hasHead {
            outputChanged()
        } else {
            hasHead = true
            session?.submitCallHead(self)
        }
    }

    /// Sends a message of `size` bytes, less than 4 GiB, that is produced while the client receives
    /// it. Meanwhile, the stream is not writable.
    ///
    /// - Parameter pool: see `LongOutput.append`.
    package func send(size: Int, _ parts: any MessageParts, on pool: (any BackgroundPool)?) {
        guard isOpen else { return }
        if let longOutput {
            var head: [UInt8] = []
            Self.appendHead(size: size, to: &head)
            longOutput.append(head)
        } else {
            Self.appendHead(size: size, to: &output)
            longOutput = LongOutput(for: memory.client, on: eventLoop) { [weak self] in
                self?.outputChanged()
            }
        }
        longOutput?.append(parts, on: pool)
        messageAdded()
    }

    /// Replaces the output, which has been sent, by the next part of `longOutput`. Returns false if
    /// there is none.
    private func takePart() -> Bool {
        guard let part = longOutput?.take() else { return false }
        output = part
        sentBytes = 0
        if longOutput?.isComplete == true { longOutput = nil }
        return true
    }

    /// Ends the call with success.
    package func finish() {
        guard let session, !isFinished else { return }
        end()
        if hasHead { outputChanged() } else { session.submitCallEnd(self, statusBlock(0, "")) }
    }

    /// Ends the call with an error.
    package func finish(status: Int, message: String) {
        guard let session, !isFinished else { return }
        end()
        if hasHead {
            var block = HTTP2FieldBlock()
            block.addStatus(status, message)
            trailers = block
            outputChanged()
        } else {
            session.submitCallEnd(self, statusBlock(status, message))
        }
    }

    /// Rejects a request that is no valid call, with an HTTP status and a gRPC status.
    package func reject(httpStatus: Int, status: Int, message: String) {
        guard let session, !isFinished, !hasHead else { return }
        end()
        session.submitCallEnd(self, statusBlock(status, message, httpStatus: httpStatus))
    }

    /// The fields of a Trailers-Only response.
    private func statusBlock(_ status: Int, _ message: String, httpStatus: Int = 200)
        -> HTTP2FieldBlock
    {
        var block = HTTP2FieldBlock()
        block.add(name: ":status", value: String(httpStatus))
        block.add(name: "content-type", value: contentType)
        block.addStatus(status, message)
        return block
    }

    var contentType: String {
        contentSubtype.map { "application/grpc+\($0)" } ?? "application/grpc"
    }

    /// Exempts the request from the limits that make other requests wait. A call that may wait
    /// indefinitely must do this. Otherwise it could block the very request that it waits for.
    package func beginWaiting() {
        endExecution()
        releaseReservation()
    }

    private func endExecution() {
        if executingBytes > 0 { memory.client.addExecuting(-exchange(&executingBytes, with: 0)) }
    }

    private func end() {
        isFinished = true
        endExecution()
        receiver = nil
        // Held and later input is discarded.
        dropHeldInput()
        keptBytes = 0
        if !framing.isBetweenMessages { framing = LengthPrefixedMessageReader() }
        release()
    }

    override func supply(_ frame: UnsafeMutableRawBufferPointer) -> Supply {
        defer { outputBytes = output.capacity }
        var count = 0
        while count < frame.count, sentBytes < output.count || takePart() {
            let copied = output.withUnsafeBytes { bytes in
                let part = UnsafeRawBufferPointer(
                    rebasing: bytes[sentBytes...].prefix(frame.count - count))
                UnsafeMutableRawBufferPointer(rebasing: frame[count...]).copyMemory(from: part)
                return part.count
            }
            sentBytes += copied
            count += copied
        }
        let isAllSent = sentBytes == output.count
        if isAllSent, isFinished, longOutput == nil { return .bytes(count, isLast: true) }
        discardSentBytes(isAllSent)
        if wasFull, longOutput == nil, output.count - sentBytes <= memory.highWater / 4 {
            wasFull = false
            session?.becameWritable(self)
        }
        return count == 0 ? .nothingYet : .bytes(count, isLast: false)
    }

    private func discardSentBytes(_ isAllSent: Bool) {
        if isAllSent {
            output.removeAll(keepingCapacity: output.capacity <= Self.idleBytesKept)
            sentBytes = 0
        } else if !isFinished, longOutput == nil,
            sentBytes >= max(Self.sentBytesKept, output.count / 2)
        {
            // Removing the sent bytes copies the rest, which pays only if more may be appended.
            output.removeFirst(sentBytes)
            sentBytes = 0
        }
    }

    override func submitTrailers(_ session: HTTP2Session) -> Bool {
        if let trailers {
            session.submitTrailers(self, trailers)
        } else {
            session.submitSuccess(self)
        }
        return true
    }

    override var hasUnsentOutput: Bool { sentBytes < output.count || longOutput?.hasPart == true }

    override func becameWritable() { receiver?.streamBecameWritable() }

    // MARK: Receiving

    /// Stops delivering messages until `resumeInput` is called. The client's flow-control window is
    /// not extended meanwhile.
    package func holdInput() { isHeld = true }

    package func resumeInput() {
        guard isHeld else { return }
        isHeld = false
        // If `feed` is running, it continues with the rest and its caller reports the end.
        guard let session, !isFinished, !isFeeding else { return }
        let input = exchange(&heldInput, with: [])
        if !input.isEmpty {
            let held = input.withUnsafeBytes { feed($0) }
            let rest = input.suffix(held)
            // A slice retains the delivered bytes, which flow control no longer limits.
            heldInput = rest.startIndex > held ? ArraySlice(Array(rest)) : rest
            countRequest()
            session.flushSoon()
        }
        reportEnd()
    }

    override func received(_ bytes: UnsafeRawBufferPointer) {
        if isFinished || isMalformed {
            session?.consume(bytes.count, id)
        } else {
            let held = isHeld ? bytes.count : feed(bytes)
            guard held > 0 else { return }
            heldInput.append(contentsOf: bytes.suffix(held))
            countRequest()
        }
    }

    /// Delivers the messages that end in `bytes`, and extends the flow-control window by the used
    /// bytes. Returns how many bytes at the end must be held.
    private func feed(_ bytes: UnsafeRawBufferPointer) -> Int {
        guard let session else { return 0 }
        isFeeding = true
        defer { isFeeding = false }
        var rest = bytes
        while !rest.isEmpty, !isHeld, !isFinished, !isMalformed {
            switch framing.next(rest, messageBytesMax: messageBytesMax) {
            case .needsMore:
                rest = UnsafeRawBufferPointer(rebasing: rest[rest.endIndex...])
            case .message(let message, let flags, let used):
                rest = UnsafeRawBufferPointer(rebasing: rest[used...])
                session.work += 1
                receiver?.received(message, flags: flags)
            case .tooLarge(let size):
                malformed(.tooLarge(size))
            }
        }
        setHeldBytes(framing.heldBytes + keptBytes, of: framing.expectedBytes + keptBytes)
        if hasReservation { framing.reserveWholeMessage() }
        let held = isHeld && !isFinished ? rest.count : 0
        consume(bytes.count - held)
        return held
    }

    private func malformed(_ error: GRPCFramingError) {
        isMalformed = true
        receiver?.receivedMalformed(error)
    }

    override func requestEnded() { reportEnd() }

    private func reportEnd() {
        guard requestHasEnded, !isHeld, !hasReportedEnd, !isMalformed, !isFinished else { return }
        hasReportedEnd = true
        if framing.isBetweenMessages {
            if keptBytes != collectedBytes { setHeldBytes(keptBytes, of: keptBytes) }
            executingBytes = exchange(&keptBytes, with: 0)
            memory.client.addExecuting(executingBytes)
            serveRequest()
            receiver?.requestEnded()
        } else {
            malformed(.truncated)
        }
    }

    private func dropHeldInput() {
        guard !heldInput.isEmpty else { return }
        session?.consume(heldInput.count, id)
        heldInput = []
    }

    override var abandonedBytes: Int { heldInput.count }

    override func closed() {
        let interrupted = receiver.take()
        isFinished = true
        endExecution()
        output = []
        longOutput = nil
        framing = LengthPrefixedMessageReader()
        heldInput = []
        interrupted?.streamClosed()
    }
}

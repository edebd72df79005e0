//  An outgoing gRPC call: sends messages, receives messages and a status.

package import EtcdNet
import NIOCore
package import RuntimeCore

/// Receives the messages and the status of one call. Called on the event loop of its connection.
package protocol GRPCClientCallDelegate: AnyObject {
    func received(_ message: Bytes)
    /// Receives the status of the call. Called exactly once, after all messages.
    func ended(_ status: GRPCStatus)
}

/// One outgoing gRPC call. Use on the event loop of its connection, which retains the call until it
/// ends. After that, its methods have no effect.
package final class GRPCClientCall {
    /// HTTP/2's REFUSED_STREAM. libnghttp2 also reports it for streams beyond a GOAWAY.
    private static let refusedStream: UInt32 = 7

    private weak var connection: GRPCClientConnection?
    private let id: Int32
    private var receiver: (any GRPCClientCallDelegate)?
    private let messageBytesMax: Int

    // Input.
    private var framing = LengthPrefixedMessageReader()
    private var isPaused = false
    /// Received bytes not yet returned to the flow-control window.
    private var unconsumedBytes = 0
    /// The account of long messages; `nil` if they never wait.
    var memory: ClientMemory?
    /// Whether the messages go to one client, and count until the next one begins. Other long
    /// messages are watch events, which count here only while they arrive.
    var isForwarded = false
    private var reservation: MemoryReservation?
    /// Whether `reservation` is for the message that is arriving.
    private var hasReserved = false
    private var wideWindow: MemoryBudget.WideWindow?
    private var receivedBytes = 0
    private var httpStatus = 0
    private var grpcStatus: Int?
    private var grpcMessage = ""
    private var contentType = ""

    // Output: length-prefixed messages, of which `sentBytes` bytes are sent.
    private var output: [UInt8] = []
    private var sentBytes = 0
    private var isHalfClosed = false
    private(set) var isWaitingForOutput = false
    var timer: Scheduled<Void>?

    init(
        _ connection: GRPCClientConnection, id: Int32, messageBytesMax: Int,
        receiver: any GRPCClientCallDelegate
    ) {
        self.connection = connection
        self.id = id
        self.messageBytesMax = messageBytesMax
        self.receiver = receiver
    }

    package var isOpen: Bool { receiver != nil }

    /// False if the server cannot have acted on the call: no request has left this process, or the
    /// server has refused the stream (RFC 9113, 8.7).
    package private(set) var mayHaveEffect = false
    /// Whether the call has ended because a response was longer than this client accepts.
    package private(set) var hasRejectedResponse = false

    // MARK: Sending

    /// Sends the message that `write` appends.
    package func send(_ write: (inout [UInt8]) -> Void) {
        guard isOpen, !isHalfClosed else { return }
        let start = output.count
        for _ in 0..<LengthPrefixedMessageReader.headBytes { output.append(0) }
        write(&output)
        let length = UInt32(output.count - start - LengthPrefixedMessageReader.headBytes)
        for place in 1...4 {
            output[start + place] = UInt8(truncatingIfNeeded: length >> (32 - 8 * UInt32(place)))
        }
        outputChanged()
    }

    /// Ends the request (END_STREAM).
    package func halfClose() {
        guard isOpen, !isHalfClosed else { return }
        isHalfClosed = true
        outputChanged()
    }

    private func outputChanged() {
        let wasWaiting = isWaitingForOutput
        isWaitingForOutput = false
        connection?.outputChanged(id, resumes: wasWaiting)
    }

    /// Moves output into `frame`; `nil` if there is none yet.
    func supply(_ frame: UnsafeMutableRawBufferPointer) -> (count: Int, isLast: Bool)? {
        let count = min(output.count - sentBytes, frame.count)
        output.withUnsafeBytes { bytes in
            frame.copyMemory(
                from: UnsafeRawBufferPointer(rebasing: bytes[sentBytes..<(sentBytes + count)]))
        }
        sentBytes += count
        if count > 0 { mayHaveEffect = true }
        let isAllSent = sentBytes == output.count
        if isAllSent {
            output.removeAll(keepingCapacity: true)
            sentBytes = 0
        }
        if count == 0, !isHalfClosed {
            isWaitingForOutput = true
            return nil
        }
        return (count, isAllSent && isHalfClosed)
    }

    // MARK: Receiving

    /// Stops extending the server's flow-control window, so that it can send only what the window
    /// still permits.
    package func pause() { isPaused = true }

    /// Extends the server's flow-control window by all bytes received so far.
    package func resume() {
        isPaused = false
        extendWindow()
    }

    private func extendWindow() {
        guard unconsumedBytes > 0, reservation?.isWaiting != true, let connection else { return }
        connection.consume(unconsumedBytes, id)
        unconsumedBytes = 0
    }

    func received(_ bytes: UnsafeRawBufferPointer) {
        unconsumedBytes += bytes.count
        var rest = bytes
        while isOpen, !rest.isEmpty {
            switch framing.next(rest, messageBytesMax: messageBytesMax) {
            case .needsMore:
                rest = UnsafeRawBufferPointer(rebasing: rest[rest.endIndex...])
            case .message(let message, let flags, let used):
                rest = UnsafeRawBufferPointer(rebasing: rest[used...])
                if flags != 0 {
                    abort(GRPCStatus(.internal, "grpc: received a compressed message"))
                } else if !isForwarded || reservation?.isWaiting == true {
                    reservation.take().handOver { receiver?.received(message) }
                } else {
                    receiver?.received(message)
                }
                hasReserved = false
            case .tooLarge(let size):
                hasRejectedResponse = true
                abort(
                    GRPCStatus(
                        .resourceExhausted,
                        "grpc: received message larger than max (\(size) vs. \(messageBytesMax))"))
            }
        }
        receivedBytes += bytes.count
        reserveMemory()
        proceed()
    }

    /// Reserves memory for a message that is longer than the narrow window. Flow control holds back
    /// the rest of the message while that has to wait.
    private func reserveMemory() {
        guard let memory, let connection, !hasReserved,
            framing.expectedBytes > HTTP2Library.narrowWindow
        else { return }
        // Ordinary events must not wait for slow watchers, because all watches share a call. A huge
        // revision waits until the previous one has been sent.
        let isHuge = memory.budget.isHuge(framing.expectedBytes)
        let kind: MemoryBudget.Kind = isForwarded ? .responses : isHuge ? .events : .requests
        hasReserved = true
        reservation = nil
        reservation = MemoryReservation(
            framing.expectedBytes, kind, for: memory, on: connection.loop
        ) { [weak self] in self?.proceed() }
    }

    /// Lets the server send more. A call that receives much gets the wide window.
    private func proceed() {
        guard !isPaused, reservation?.isWaiting != true else { return }
        if hasReserved { framing.reserveWholeMessage() }
        if let budget = memory?.budget, wideWindow == nil, isOpen, let connection,
            receivedBytes > MemoryBudget.smallBytes
        {
            wideWindow = HTTP2Library.wideWindow(roundTrip: connection.roundTrip, in: budget)
            if let wideWindow { connection.widenWindow(of: id, to: wideWindow.bytes) }
        }
        extendWindow()
    }

    func field(_ name: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) {
        func text() -> String { String(decoding: value, as: UTF8.self) }
        if name.equals(":status") {
            httpStatus = Int(text()) ?? 0
        } else if name.equals("content-type") {
            contentType = text()
        } else if name.equals("grpc-status") {
            grpcStatus = Int(text()) ?? GRPCStatus.Code.unknown.rawValue
        } else if name.equals("grpc-message") {
            let decoded = try? PercentCoding.decode(Bytes(Array(value)), plusIsSpace: false)
            grpcMessage = decoded?.text ?? text()
        }
    }

    // MARK: Ends

    /// Cancels the call; the receiver's `ended` gets `status`.
    package func abort(_ status: GRPCStatus = .canceled) {
        guard isOpen else { return }
        connection?.reset(id)
        end(status)
    }

    /// Ends the call because its stream has closed. `reset` is the HTTP/2 error code, or 0 for a
    /// regular end.
    func closed(reset: UInt32, connectionStatus: GRPCStatus?) {
        if reset == GRPCClientCall.refusedStream, httpStatus == 0 { mayHaveEffect = false }
        let status: GRPCStatus
        if let grpcStatus {
            status = GRPCStatus(GRPCStatus.Code(rawValue: grpcStatus) ?? .unknown, grpcMessage)
        } else if let connectionStatus {
            status = connectionStatus
        } else if httpStatus != 0, httpStatus != 200 {
            status = GRPCStatus(
                GRPCStatus.Code(httpStatus: httpStatus),
                "unexpected HTTP status code received from server: \(httpStatus)")
        } else if httpStatus == 200, !contentType.hasPrefix("application/grpc") {
            status = GRPCStatus(
                .unknown,
                "unexpected content-type \"\(contentType)\" received from server: no gRPC server")
        } else {
            status = GRPCClientCall.status(ofReset: reset)
        }
        end(status)
    }

    private static func status(ofReset code: UInt32) -> GRPCStatus {
        let text = "stream terminated by RST_STREAM with error code: \(code)"
        switch code {
        case 0:
            return GRPCStatus(.internal, "server closed the stream without sending trailers")
        case refusedStream: return GRPCStatus(.unavailable, text)
        case 8: return GRPCStatus(.canceled, text)
        case 11: return GRPCStatus(.resourceExhausted, text)
        default: return GRPCStatus(.internal, text)
        }
    }

    private func end(_ status: GRPCStatus) {
        guard let receiver else { return }
        self.receiver = nil
        timer?.cancel()
        timer = nil
        output = []
        sentBytes = 0
        isPaused = false
        extendWindow()
        connection = nil
        wideWindow = nil
        let reservation = reservation.take()
        let framing = exchange(&framing, with: LengthPrefixedMessageReader())
        if status.code == .ok, !framing.isBetweenMessages {
            receiver.ended(GRPCStatus(.internal, "the stream ended inside a message"))
        } else {
            // The receiver of a unary call takes over the response only now.
            reservation.handOver { receiver.ended(status) }
        }
    }
}

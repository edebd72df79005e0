//  The frames of an HTTP/2 connection. Responds to settings and pings by itself.

import Glibc

enum FrameKind: UInt8 {
    case data = 0
    case headers = 1
    case reset = 3
    case settings = 4
    case ping = 6
    case goAway = 7
    case window = 8
}

/// A received frame. Its payload is valid until the handler returns.
struct Frame {
    var kind: FrameKind?
    var flags: UInt8
    var stream: Int
    var payload: UnsafeRawBufferPointer

    var endsStream: Bool { flags & 1 != 0 && (kind == .data || kind == .headers) }
}

final class Wire {
    private static let windowSize = 1 << 30
    /// The largest frame that every server accepts.
    static let frameSize = 1 << 14

    let socket: Socket
    private(set) var output = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
    /// The send window of the connection.
    var credit = 65535
    /// The initial send window of a stream.
    private(set) var streamWindow = 65535
    /// Whether the server's settings have arrived.
    private(set) var isEstablished = false
    /// Whether the server has begun a graceful shutdown. Open streams continue.
    private(set) var isDraining = false
    private var received = 0
    private var input: [UInt8]
    private var inputCount = 0

    init(_ socket: Socket) {
        self.socket = socket
        input = [UInt8](repeating: 0, count: socket.settings.bufferSize)
        var settings: [UInt8] = [0, 4]
        appendNumber(Wire.windowSize, bytes: 4, to: &settings)
        queue(.settings, on: 0, settings[...])
        giveCredit(Wire.windowSize, on: 0)
    }

    func queue(_ kind: FrameKind, flags: UInt8 = 0, on stream: Int, _ payload: ArraySlice<UInt8>) {
        appendNumber(
            payload.count << 16 | Int(kind.rawValue) << 8 | Int(flags), bytes: 5, to: &output)
        appendNumber(stream, bytes: 4, to: &output)
        output += payload
    }

    /// Adds `count` bytes to those `received` on a stream, and reopens its window when half of it
    /// is used. Stream 0 is the connection.
    func consume(_ count: Int, on stream: Int, received: inout Int) {
        received += count
        guard received > Wire.windowSize / 2 else { return }
        giveCredit(received, on: stream)
        received = 0
    }

    private func giveCredit(_ count: Int, on stream: Int) {
        var increment: [UInt8] = []
        appendNumber(count, bytes: 4, to: &increment)
        queue(.window, on: stream, increment[...])
    }

    /// Sends as much of `output` as the socket accepts.
    func flush() throws {
        var at = 0
        while at < output.count {
            let sent = try output[at...].withUnsafeBytes(socket.send)
            if sent == 0 { break }
            at += sent
        }
        output.removeFirst(at)
    }

    /// Reads available frames. The handler receives those of streams.
    func read(_ handle: (Frame) throws -> Void) throws {
        try input.withUnsafeMutableBytes { buffer in
            let bytes = UnsafeRawBufferPointer(buffer)
            repeat {
                let count = try socket.receive(into: .init(rebasing: buffer[inputCount...]))
                if count == 0 { return }
                inputCount += count
                var at = 0
                while inputCount - at >= 9 {
                    let end = at + 9 + number(bytes, at) >> 8
                    guard end <= inputCount else { break }
                    let frame = Frame(
                        kind: FrameKind(rawValue: bytes[at + 3]), flags: bytes[at + 4],
                        stream: number(bytes, at + 5), payload: .init(rebasing: bytes[at + 9..<end])
                    )
                    if frame.kind == .data { consume(end - at - 9, on: 0, received: &received) }
                    try frame.stream == 0 ? control(frame) : handle(frame)
                    at = end
                }
                if at > 0 { buffer.copyMemory(from: .init(rebasing: bytes[at..<inputCount])) }
                inputCount -= at
            } while socket.hasBufferedInput
        }
    }

    private func control(_ frame: Frame) throws {
        switch frame.kind {
        case .window:
            credit += number(frame.payload, 0)
        case .settings where frame.flags & 1 == 0:
            for at in stride(from: 0, to: frame.payload.count - 5, by: 6)
            where frame.payload[at + 1] == 4 {
                streamWindow = number(frame.payload, at + 2)
            }
            queue(.settings, flags: 1, on: 0, [])
            isEstablished = true
        case .ping where frame.flags & 1 == 0:
            queue(.ping, flags: 1, on: 0, ArraySlice(frame.payload))
        case .goAway where number(frame.payload, 4) == 0:
            isDraining = true
        case .goAway:
            throw Failure(text: "the server sent GOAWAY with code \(number(frame.payload, 4))")
        default:
            break
        }
    }
}

/// Returns four bytes from `at` on, big-endian.
func number(_ bytes: UnsafeRawBufferPointer, _ at: Int) -> Int {
    Int(UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: at, as: UInt32.self)))
}

func appendNumber(_ value: Int, bytes: Int, to target: inout [UInt8]) {
    for position in stride(from: bytes - 1, through: 0, by: -1) {
        target.append(UInt8(truncatingIfNeeded: value >> (8 * position)))
    }
}

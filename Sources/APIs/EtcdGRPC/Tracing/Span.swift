//  A timed operation of a trace, and its form in the OpenTelemetry protocol (OTLP).

import Protobuf
import RuntimeCore

struct Span {
    /// The kinds of spans, with their numbers in OTLP.
    enum Kind: UInt64 {
        case `internal` = 1
        case server = 2
    }

    enum Value: Hashable {
        case text(String)
        case number(Int64)
        case flag(Bool)

        /// Returns a key of a client as a text value. Invalid UTF-8 is repaired, because a
        /// collector would otherwise reject the whole batch of spans.
        static func key(_ bytes: Bytes) -> Value {
            .text(bytes.prefix(Limits.spanTextBytesMax).text)
        }
    }

    typealias Attributes = [(name: String, value: Value)]

    let name: String
    let kind: Kind
    let context: TraceContext
    /// The parent, which is the client's span or the server's span of the same call.
    let parent: TraceContext?
    let startNanoseconds: Int64
    var attributes: Attributes
    var events: [(name: String, nanoseconds: Int64)] = []
}

extension Span {
    private static let knowsParent: UInt32 = 0x100
    private static let hasRemoteParent: UInt32 = 0x200
    private static let errorStatus: UInt64 = 2

    /// Encodes the span as OTLP's message `Span`.
    ///
    /// - Parameter error: the message of an error that the server has caused.
    func encoded(endNanoseconds: Int64, error: String? = nil) -> [UInt8] {
        var output: [UInt8] = []
        output.appendField(1, bigEndian: context.traceID)
        output.appendField(2, bigEndian: context.spanID)
        if let parent { output.appendField(4, bigEndian: parent.spanID) }
        output.appendField(5, name)
        output.appendField(6, kind.rawValue)
        output.appendField(7, fixed: UInt64(clamping: startNanoseconds))
        output.appendField(8, fixed: UInt64(clamping: endNanoseconds))
        output.append(attributes, as: 9)
        for event in events {
            output.appendMessage(11) { message in
                message.appendField(1, fixed: UInt64(clamping: event.nanoseconds))
                message.appendField(2, event.name)
            }
        }
        output.appendMessage(15) { message in
            guard let error else { return }
            message.appendField(2, error)
            message.appendField(3, Span.errorStatus)
        }
        var flags = UInt32(context.flags) | Span.knowsParent
        if kind == .server, parent != nil { flags |= Span.hasRemoteParent }
        output.appendField(16, fixed: flags)
        return output
    }
}

extension [UInt8] {
    /// Appends attributes as OTLP's message `KeyValue`.
    mutating func append(_ attributes: Span.Attributes, as number: Int) {
        for (name, value) in attributes {
            appendMessage(number) { message in
                message.appendField(1, name)
                message.appendMessage(2) { content in
                    switch value {
                    case .text(let text): content.appendField(1, text)
                    case .flag(let flag): content.appendField(2, flag)
                    case .number(let number): content.appendField(3, signed: number)
                    }
                }
            }
        }
    }

    mutating func appendMessage(_ number: Int, _ write: (inout [UInt8]) -> Void) {
        var message: [UInt8] = []
        write(&message)
        appendHeader(number, count: message.count)
        self += message
    }

    /// Appends a field of type `fixed64` or `fixed32`.
    fileprivate mutating func appendField<Number: FixedWidthInteger>(
        _ number: Int, fixed value: Number
    ) {
        appendVarint(UInt64(number) << 3 | (Number.bitWidth == 64 ? 1 : 5))
        Swift.withUnsafeBytes(of: value.littleEndian) { append(contentsOf: $0) }
    }

    /// Appends a trace ID or span ID as a field of type `bytes`.
    fileprivate mutating func appendField<Number: FixedWidthInteger>(
        _ number: Int, bigEndian value: Number
    ) {
        appendHeader(number, count: Number.bitWidth / 8)
        Swift.withUnsafeBytes(of: value.bigEndian) { append(contentsOf: $0) }
    }
}

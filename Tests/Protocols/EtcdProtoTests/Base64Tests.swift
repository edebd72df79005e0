//  Base64 in groups equals base64 bit by bit.

import Protobuf
import RuntimeCore
import TestSupport
import Testing

@Suite(.oneAtATime) struct Base64Tests {
    private static let digits = Array(
        "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)

    private func plainEncoding(_ bytes: [UInt8]) -> [UInt8] {
        let text = stride(from: 0, to: 8 * bytes.count, by: 6).map { start in
            let value = (start..<start + 6).reduce(0) { value, bit in
                2 * value + (bit / 8 < bytes.count ? Int(bytes[bit / 8]) >> (7 - bit % 8) & 1 : 0)
            }
            return Self.digits[value]
        }
        return text + repeatElement(0x3D, count: -text.count & 3)
    }

    @Test func randomTexts() {
        var random = RandomSource(seed: 1)
        for _ in 0..<400 {
            let bytes = random.mixedText().prefix(300)
            let text = plainEncoding(bytes.array)
            var output: [UInt8] = [1]
            bytes.withUnsafeBytes { ProtobufJSON.appendBase64($0, to: &output) }
            #expect(output == [1] + text)
            let forURLs = text.filter { $0 != 0x3D }.map { [0x2B: 0x2D, 0x2F: 0x5F][$0] ?? $0 }
            for valid in [text, forURLs] {
                #expect(ProtobufJSON.readBase64(Bytes(valid)) == bytes)
                #expect(ProtobufJSON.readProtoBase64(Bytes(valid)) == bytes)
            }
            var broken = text
            let place = random.below(text.count + 1)
            broken.insert(0x0A, at: place)
            #expect(ProtobufJSON.readBase64(Bytes(broken)) == bytes)
            #expect((ProtobufJSON.readProtoBase64(Bytes(broken)) == nil) == text.contains(0x3D))
            broken[place] = [0x20, 0x2A, 0x80, 0xFF][random.below(4)]
            #expect(ProtobufJSON.readBase64(Bytes(broken)) == nil)
        }
    }
}

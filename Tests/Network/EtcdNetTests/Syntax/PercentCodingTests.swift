//  Percent-encoding in runs equals that of single bytes.

import RuntimeCore
import TestSupport
import Testing

@testable import EtcdNet

@Suite(.oneAtATime) struct PercentCodingTests {
    private func plainEncoding(_ text: Bytes, keeping kept: (UInt8) -> Bool) -> [UInt8] {
        text.array.flatMap {
            kept($0) ? [$0] : Array("%\(String($0, radix: 16, width: 2).uppercased())".utf8)
        }
    }

    private func plainDecoding(_ text: [UInt8], plusIsSpace: Bool) -> Result<Bytes, TargetError> {
        var (rest, decoded) = (text[...], [UInt8]())
        while let byte = rest.first {
            let part = rest.prefix(byte == 0x25 ? 3 : 1)
            let digits = part.dropFirst().compactMap {
                UInt8(String(Unicode.Scalar($0)), radix: 16)
            }
            if byte == 0x25, digits.count < 2 { return .failure(.escape(part)) }
            decoded.append(
                byte == 0x25
                    ? digits[0] * 16 + digits[1] : byte == 0x2B && plusIsSpace ? 0x20 : byte)
            rest = rest.dropFirst(part.count)
        }
        return .success(Bytes(decoded))
    }

    @Test func encoding() {
        var random = RandomSource(seed: 1)
        let unreserved = Set(
            "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~".utf8)
        let ofPaths = unreserved.union("$&+,/:;=@".utf8)
        for _ in 0..<200 {
            let text = random.mixedText()
            #expect(
                Array(PercentCoding.encode(form: text).utf8)
                    == plainEncoding(text, keeping: unreserved.contains))
            #expect(
                Array(PercentCoding.encode(path: text).utf8)
                    == plainEncoding(text, keeping: ofPaths.contains))
            #expect(PercentCoding.escapedNonASCII(text.array) == plainEncoding(text) { $0 < 0x80 })
            #expect(
                PercentCoding.encode(grpcMessage: text.text).array
                    == plainEncoding(Bytes(text.text)) { $0 >= 0x20 && $0 < 0x7F && $0 != 0x25 })
        }
    }

    @Test(arguments: [false, true])
    func decoding(plusIsSpace: Bool) {
        var random = RandomSource(seed: 2)
        for _ in 0..<400 {
            var text = plainEncoding(random.mixedText()) { _ in !random.oneIn(4) }
            if random.oneIn(2) { text = Array(Bytes(text).text.lowercased().utf8) }
            text = Array(text.dropLast(random.below(3)))
            let expected = plainDecoding(text, plusIsSpace: plusIsSpace)
            let slice = Bytes(text + "00".utf8).prefix(text.count)
            let found = Result { () throws(TargetError) in
                try PercentCoding.decode(slice, plusIsSpace: plusIsSpace)
            }
            #expect(found == expected)
            #expect(slice.withUnsafeBytes(PercentCoding.isValid) == ((try? expected.get()) != nil))
        }
    }
}

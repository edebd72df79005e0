//  The parts of git's patch format for values that cannot be written as lines.

import RuntimeCore

enum BinaryPatch {
    private static let digits: [UInt8] = Array(
        "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz!#$%&()*+-;<=>?@^_`{|}~".utf8
    )
    private static let lineBytes = 52

    /// Returns the line with the object names of both values, by which git checks the result.
    ///
    /// - Parameters:
    ///   - old: `nil` if the key is created.
    ///   - new: `nil` if the key is deleted.
    static func index(from old: Bytes?, to new: Bytes?, for git: Git) -> OutputText {
        let names = [old, new].map {
            $0.map(git.objectName) ?? String(repeating: "0", count: git.usesSHA256 ? 64 : 40)
        }
        return "index \(names[0])..\(names[1])\n"
    }

    /// Returns both values, compressed and in base 85, so that the patch can also be reversed.
    static func content(from old: Bytes, to new: Bytes) -> OutputText {
        var text = Array("GIT binary patch\n".utf8)
        for value in [new, old] {
            text += "literal \(value.count)\n".utf8
            var rest = Gzip.compressed(value, asZlib: true)[...]
            while !rest.isEmpty {
                var line = rest.prefix(lineBytes)
                rest = rest.dropFirst(lineBytes)
                // The letters A to z stand for the lengths 1 to 52.
                text.append(digits[9 + line.count])
                while !line.isEmpty {
                    var group: UInt32 = 0
                    for _ in 0..<4 { group = group << 8 | UInt32(line.popFirst() ?? 0) }
                    var divisor: UInt32 = 85 * 85 * 85 * 85
                    while divisor > 0 {
                        text.append(digits[Int(group / divisor % 85)])
                        divisor /= 85
                    }
                }
                text.append(UInt8(ascii: "\n"))
            }
            text.append(UInt8(ascii: "\n"))
        }
        return "\(Bytes(text))"
    }
}

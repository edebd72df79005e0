//  Converts IP addresses between text and bytes.

import Glibc

package enum IPText {
    /// Parses an IP address, and returns its 4 or 16 bytes. An IPv4-mapped IPv6 address has 4
    /// bytes. Returns `nil` if `text` is not an IP address.
    package static func bytes(_ text: String) -> [UInt8]? {
        var v4 = [UInt8](repeating: 0, count: 4)
        if inet_pton(AF_INET, text, &v4) == 1 { return v4 }
        var v6 = [UInt8](repeating: 0, count: 16)
        let plain = text.split(separator: "%", maxSplits: 1).first.map(String.init) ?? text
        guard inet_pton(AF_INET6, plain, &v6) == 1 else { return nil }
        return unmapped(v6)
    }

    package static func unmapped(_ bytes: [UInt8]) -> [UInt8] {
        let isMapped =
            bytes.count == 16 && bytes[..<10].allSatisfy { $0 == 0 } && bytes[10] == 255
            && bytes[11] == 255
        return isMapped ? Array(bytes[12...]) : bytes
    }

    package static func text(_ bytes: [UInt8]) -> String {
        let bytes = unmapped(bytes)
        guard bytes.count == 4 || bytes.count == 16 else {
            return "?" + bytes.map { String($0, radix: 16) }.joined()
        }
        var buffer = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        let family = bytes.count == 4 ? AF_INET : AF_INET6
        guard inet_ntop(family, bytes, &buffer, socklen_t(buffer.count)) != nil else { return "" }
        return String(
            decoding: buffer.prefix { $0 != 0 }.map { UInt8(truncatingIfNeeded: $0) }, as: UTF8.self
        )
    }
}

//  Generates passwords and tokens.

import RuntimeCore

package enum RandomText {
    /// Returns 128 random bits in hexadecimal.
    package static func make() -> String {
        var source = SystemRandomNumberGenerator()
        return (0..<2).map { _ in String(source.next(), radix: 16, width: 16) }.joined()
    }
}

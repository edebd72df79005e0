//  Arguments with arbitrary bytes: keys and values need not be valid UTF-8.

import Glibc
import RuntimeCore

extension ExactText {
    /// Returns the last `count` arguments of this process, as the system passed them.
    static func ofProcess(last count: Int) -> [String] {
        let all = Int(CommandLine.argc)
        return (all - count..<all).compactMap { position in
            CommandLine.unsafeArgv[position].map { argument in
                text(
                    UnsafeBufferPointer(start: argument, count: strlen(argument))
                        .map { UInt8(truncatingIfNeeded: $0) })
            }
        }
    }
}

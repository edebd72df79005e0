//  How much input a tool can hold in its memory.

import Glibc
import RuntimeCore
import RuntimePosix

/// The limit of an input that is read whole. Beyond it, a tool would be killed, or would crash.
package struct InputLimit: Sendable {
    /// For the source of an import. The tool holds its text, its values and those that they
    /// replace, and then both again for `--resume`.
    package static let source = InputLimit(copies: 6, keyBytes: 900)
    /// For the keys that are read from a cluster, and for the file of `--resume`.
    package static let copy = InputLimit(copies: 3, keyBytes: 350)

    /// The memory of this process. A limit of the address space counts by two fifths, because the
    /// allocator reserves more than it uses.
    private static let memory: Int = [RLIMIT_AS, RLIMIT_DATA].reduce(AvailableMemory.bytes()) {
        var limit = rlimit()
        let isKnown = getrlimit(__rlimit_resource_t($1.rawValue), &limit) == 0
        return isKnown ? min($0, Int(clamping: limit.rlim_cur) / 5 * 2) : $0
    }

    /// The memory for each byte of the input.
    private let copies: Int
    /// The memory for each key, in tables.
    private let keyBytes: Int

    /// The size of the largest input.
    package var bytesMax: Int { min(24 << 30, Self.memory) / copies }

    /// Returns how many keys an input of this size may have; negative if it is too large.
    package func keysMax(in bytes: Int) -> Int {
        bytes > bytesMax ? -1 : (Self.memory - copies * bytes) / keyBytes
    }

    package func error(_ name: String) -> ToolError {
        ToolError(
            "\(name) is too large: with the memory of this process, the limit is "
                + "\(SizeText.text(bytesMax)), and less for many small keys")
    }
}

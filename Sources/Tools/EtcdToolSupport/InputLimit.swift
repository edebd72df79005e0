//  How much input a tool can hold in its memory.

import Glibc
import RuntimeCore
import RuntimePosix

/// The limit of an input that is read whole. Beyond it, a tool would be killed, or would crash.
package enum InputLimit {
    /// The memory for each byte of an import: its text, the value, the one that it replaces, and
    /// both again in the file for `--resume`.
    private static let copies = 5
    /// The memory for a key in the tables of an import.
    private static let keyBytes = 900

    /// The memory of this process. A limit of the address space counts by half, because the
    /// allocator reserves more than it uses.
    private static let memory: Int = [RLIMIT_AS, RLIMIT_DATA].reduce(AvailableMemory.bytes()) {
        var limit = rlimit()
        let isKnown = getrlimit(__rlimit_resource_t($1.rawValue), &limit) == 0
        return isKnown ? min($0, Int(clamping: limit.rlim_cur) / 2) : $0
    }

    /// The size of the largest input.
    package static var bytesMax: Int { min(4 << 30, memory / copies) }

    /// Returns how many keys an input of this size may have.
    package static func keysMax(in bytes: Int) -> Int { (memory - copies * bytes) / keyBytes }

    package static func error(_ name: String) -> ToolError {
        ToolError(
            "\(name) is too large: with the memory of this process, the limit is "
                + "\(SizeText.text(bytesMax)), and less for many small keys. Nothing was changed.")
    }
}

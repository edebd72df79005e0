//  Keeps passwords, tokens and values out of core dumps, unless the operator needs one.

import Glibc
import SystemPackage

package enum CoreDump {
    /// The value for `/proc/self/coredump_filter` that dumps only the ELF headers, which contain
    /// the build ID, and no other memory.
    private static let filter = "0x10"

    /// Allows core dumps up to the hard limit of their size.
    ///
    /// - Returns: false if that limit allows none.
    package static func enable() -> Bool {
        var limit = rlimit()
        _ = getrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &limit)
        limit.rlim_cur = limit.rlim_max
        return setrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &limit) == 0
            && limit.rlim_max > 1
    }

    /// Disables core dumps by their size limit, and excludes memory from them in case a collector
    /// ignores that limit. Excluding memory alone would not suffice: a dump also has the vector
    /// registers, which keep up to 64 bytes of the data that a thread has copied.
    ///
    /// - Returns: false if the kernel does not allow memory to be excluded from dumps.
    package static func disable() -> Bool {
        // Linux ignores a limit of 0 if a program collects the dumps, but not one of 1.
        var limit = rlimit(rlim_cur: 1, rlim_max: 1)
        _ = setrlimit(__rlimit_resource_t(RLIMIT_CORE.rawValue), &limit)
        do {
            let file = try FileDescriptor.open("/proc/self/coredump_filter", .writeOnly)
            return try file.closeAfter { try file.writeAll(filter.utf8) } == filter.utf8.count
        } catch {
            return false
        }
    }
}

//  The memory that this process may use.

import Glibc
package import RuntimeCore

package enum AvailableMemory {
    /// Returns the memory of the machine, or the limit of the process's control groups if that is
    /// less. The page cache of the process's files counts against both.
    package static func bytes() -> Int {
        let machine = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        return min(machine > 0 ? machine : .max, ControlGroups.ofThisProcess.memoryBytes ?? .max)
    }

    package static func shares() -> MemoryShares { MemoryShares(memoryBytes: bytes()) }
}

//  The memory that this process may use.

import Glibc
package import RuntimeCore

/// The lowest limit that Linux sets for the memory of a process. The page cache of the process's
/// files counts against it.
package struct AvailableMemory: Sendable, Equatable {
    /// The limit of this process. It is read once, so that all shares divide the same size.
    package static let current = AvailableMemory(
        machineBytes: sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)),
        groups: .ofThisProcess)

    package let bytes: Int
    /// The kind of the limit, such as `memory.high`; `machine` if the process has none.
    package let source: String
    /// The file that has the limit; `nil` for the memory of the machine.
    package var path: String?

    package static func bytes() -> Int { current.bytes }

    package static func shares(with features: MemoryShares.Features = []) -> MemoryShares {
        MemoryShares(memoryBytes: current.bytes, features: features)
    }
}

extension AvailableMemory {
    /// - Parameter machineBytes: the memory that the kernel reports; not positive if it is unknown.
    init(machineBytes: Int, groups: ControlGroups) {
        var limits = [Self(bytes: machineBytes > 0 ? machineBytes : .max, source: "machine")]
        limits += groups.memoryLimits
        // In a container of LXC, the limit may be that of a group which the process cannot see.
        // lxcfs then shows it in this file, and in no system call.
        let path = "/proc/meminfo"
        if let kibibytes = groups.number(after: "MemTotal:", in: path), kibibytes <= .max >> 10 {
            limits.append(Self(bytes: kibibytes << 10, source: path, path: path))
        }
        // Of equal limits, this takes the first.
        self = limits.min { $0.bytes < $1.bytes } ?? limits[0]
    }
}

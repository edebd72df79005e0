//  The number of processors for which the process sizes its event loops and thread pools.

import CLinux
import Glibc
import RuntimeCore

package struct Processors: Sendable {
    /// Larger numbers are reduced to this one, because each event loop takes memory and
    /// descriptors even while it is idle.
    package static let countMax = 128
    /// The threads of a member besides its event loops: roles, the first of each pool, the log's,
    /// and the Swift runtime's.
    package static let fixedThreads = 17
    /// An event loop, and a thread in each of the four pools that grow.
    private static let threadsPerProcessor = 5
    /// With this many for each, the event loops take a sixteenth of those for connections.
    private static let descriptorsPerProcessor = 48

    /// As at the first use, which must follow `FileDescriptors.raiseLimit`. Later changes of the
    /// affinity or the quota have no effect.
    package static let current = Processors(
        setting: getenv("GOMAXPROCS").map { String(cString: $0) } ?? "", allowed: affinityCount(),
        quota: ControlGroups.ofThisProcess.processors, descriptors: FileDescriptors.limit,
        threads: ThreadCheck.available)

    /// The processors on which the process may run.
    package let allowed: Int
    /// The number that the setting, or else the affinity and the quota, ask for; 1 to `countMax`.
    package let wanted: Int
    /// `wanted`, or as many as the limits of threads and descriptors suit, but not less than two.
    /// Otherwise any client could make the pools use up the threads, and even a stop needs one.
    package let count: Int
    /// The value of `GOMAXPROCS` if it is not a positive number. It is ignored, as in Go.
    package let invalidSetting: String?

    /// - Parameters:
    ///   - setting: the value of `GOMAXPROCS`, or empty. As in Go, it overrides affinity and quota.
    ///   - quota: the limit of the control groups.
    ///   - threads: returns how many of the requested number of threads the host allows.
    init(setting: String, allowed: Int, quota: Int?, descriptors: Int, threads: (Int) -> Int) {
        let chosen = Int(setting).flatMap { $0 > 0 ? $0 : nil }
        self.allowed = allowed
        invalidSetting = chosen == nil && !setting.isEmpty ? setting : nil
        wanted = min(chosen ?? min(allowed, quota ?? .max), Self.countMax)
        guard wanted > 2 else {
            count = wanted
            return
        }
        let spareThreads =
            threads(Self.fixedThreads + wanted * Self.threadsPerProcessor) - Self.fixedThreads
        let spareDescriptors = descriptors - Limits.reservedDescriptors
        let suitable = min(
            spareThreads / Self.threadsPerProcessor, spareDescriptors / Self.descriptorsPerProcessor
        )
        count = max(2, min(wanted, suitable))
    }

    /// Honours `taskset`, systemd's `CPUAffinity=` and the cpuset of a container.
    private static func affinityCount() -> Int {
        // One bit for each of the 8 192 processors that Linux supports.
        var mask = [UInt8](repeating: 0, count: 1_024)
        guard sched_getaffinity(0, UInt(mask.count), &mask) == 0 else {
            return max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        }
        return mask.reduce(0) { $0 + $1.nonzeroBitCount }
    }
}

//  The number of processors for which the process sizes its event loops and thread pools.

import CLinux
import Glibc
import RuntimeCore

/// The number of processors for which the process sizes its event loops and thread pools.
package struct Processors: Sendable {
    /// The most processors that the process uses, because each event loop takes memory and
    /// descriptors even while it is idle.
    package static let countMax = 128
    /// The number of a member's threads besides the event loops of its clients: the two event loops
    /// for peers, the roles, the first thread of each pool, the writers of log messages, and the
    /// threads of the Swift runtime.
    package static let fixedThreads = 19
    /// The threads for each processor: an event loop, and one thread in each of the four pools that
    /// grow.
    private static let threadsPerProcessor = 5
    /// The file descriptors that must be available for each processor. With this many, the event
    /// loops themselves take a sixteenth of the descriptors for connections.
    private static let descriptorsPerProcessor = 48

    /// The numbers for this process, computed at the first use, which must follow
    /// `FileDescriptors.raiseLimit`. Later changes of the CPU affinity or the quota have no effect.
    package static let current = Processors(
        setting: getenv("GOMAXPROCS").map { String(cString: $0) } ?? "", allowed: affinityCount(),
        quota: ControlGroups.ofThisProcess.processors, descriptors: FileDescriptors.limit,
        threads: ThreadCheck.available)

    /// The number of processors that the CPU affinity of the process allows.
    package let allowed: Int
    /// The number that `GOMAXPROCS`, or else the affinity and the quota, ask for; 1 to `countMax`.
    package let wanted: Int
    /// The number of processors to use. It is `wanted`, reduced to what the limits of threads and
    /// descriptors allow, but not below two. Without that reduction, any client could make the
    /// pools use up all threads, and the member could then not even stop, because stopping needs a
    /// thread.
    package let count: Int
    /// The value of `GOMAXPROCS` if it is not a positive number. It is ignored, as in Go.
    package let invalidSetting: String?

    /// Computes the number of processors from the settings and the limits of the host.
    ///
    /// - Parameters:
    ///   - setting: the value of `GOMAXPROCS`, or empty. As in Go, it overrides affinity and quota.
    ///   - quota: the CPU limit of the control groups, in processors.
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

    /// Returns the number of processors in the CPU affinity, which `taskset`, systemd's
    /// `CPUAffinity=` and the cpuset of a container restrict.
    private static func affinityCount() -> Int {
        // One bit for each of the 8 192 processors that Linux supports.
        var mask = [UInt8](repeating: 0, count: 1_024)
        guard sched_getaffinity(0, UInt(mask.count), &mask) == 0 else {
            return max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        }
        return mask.reduce(0) { $0 + $1.nonzeroBitCount }
    }
}

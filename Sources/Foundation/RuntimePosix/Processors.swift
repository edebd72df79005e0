//  The number of processors for which the process sizes its event loops and thread pools.

import CLinux
import Glibc

package struct Processors: Sendable, Equatable {
    /// Larger numbers are reduced to this one, because each event loop takes memory and
    /// descriptors even while it is idle.
    package static let countMax = 128

    /// As at the first use; later changes of the affinity or the quota have no effect.
    package static let current = Processors(
        setting: getenv("GOMAXPROCS").map { String(cString: $0) } ?? "", allowed: affinityCount(),
        quota: ControlGroups.ofThisProcess.processors)

    /// The processors on which the process may run.
    package let allowed: Int
    /// From 1 to `countMax`.
    package let count: Int
    /// The value of `GOMAXPROCS` if it is not a positive number. It is ignored, as in Go.
    package let invalidSetting: String?

    /// - Parameters:
    ///   - setting: the value of `GOMAXPROCS`, or empty. As in Go, it overrides the other two.
    ///   - quota: the limit of the control groups.
    init(setting: String, allowed: Int, quota: Int?) {
        let chosen = Int(setting).flatMap { $0 > 0 ? $0 : nil }
        self.allowed = allowed
        count = min(chosen ?? min(allowed, quota ?? .max), Self.countMax)
        invalidSetting = chosen == nil && !setting.isEmpty ? setting : nil
    }

    /// Honours `taskset`, systemd's `CPUAffinity=` and the cpuset of a container.
    static func affinityCount() -> Int {
        // One bit for each of the 8 192 processors that Linux supports.
        var mask = [UInt8](repeating: 0, count: 1_024)
        guard sched_getaffinity(0, UInt(mask.count), &mask) == 0 else {
            return max(1, sysconf(Int32(_SC_NPROCESSORS_ONLN)))
        }
        return mask.reduce(0) { $0 + $1.nonzeroBitCount }
    }
}

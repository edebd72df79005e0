//  The limits that Linux's control groups set for this process, in both of their versions.

import RuntimeCore

/// The control groups of a process. A limit of a group also applies to the groups below it, as that
/// of a systemd slice does to its services.
struct ControlGroups {
    /// Returns the content of a file; `nil` if it cannot be read.
    let read: (_ path: String) -> String?

    static var ofThisProcess: ControlGroups {
        ControlGroups { path in
            let file = try? PosixFileSystem().open(path, .read, permissions: 0)
            let content = try? file?.read(at: 0, count: 1 << 16)
            return content.map { String(decoding: $0, as: UTF8.self) }
        }
    }

    /// The lowest limit of the memory, in bytes; `nil` if there is none.
    var memoryBytes: Int? {
        directories(of: "memory").compactMap { directory in
            (numbers("\(directory)/memory.max") + numbers("\(directory)/memory.limit_in_bytes"))
                .first
        }.min()
    }

    /// The lowest quota of CPU time, in processors and rounded up; `nil` if there is none.
    var processors: Int? {
        directories(of: "cpu").compactMap { directory in
            // Version 2 has the quota and its period in one file.
            let times = ["cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"]
                .flatMap { numbers("\(directory)/\($0)") }
            return times.count == 2 ? (times[0] - 1) / times[1] + 1 : nil
        }.min()
    }

    /// Returns the positive numbers in a file. This skips `max` and -1, which both mean no limit.
    private func numbers(_ path: String) -> [Int] {
        (read(path) ?? "").split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
            .filter { $0 > 0 }
    }

    /// Returns the directories of the process's control groups and of all their ancestors. In a
    /// container only the root may exist, which then is the container's own group.
    private func directories(of controller: Substring) -> [String] {
        (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [String] in
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3,
                fields[1].isEmpty || fields[1].split(separator: ",").contains(controller)
            else { return [] }
            let root = fields[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            let names = fields[2].split(separator: "/")
            return (0...names.count).map { depth in
                names.prefix(depth).reduce(root) { "\($0)/\($1)" }
            }
        }
    }
}

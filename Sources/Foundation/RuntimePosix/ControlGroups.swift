//  The limits that Linux's control groups set for this process, in both of their versions.

import RuntimeCore

/// The control groups of a process. A limit of a group also applies to the groups below it, as that
/// of a systemd slice does to its services.
struct ControlGroups {
    /// Returns the content of a file; `nil` if it cannot be read.
    let read: (_ path: String) -> String?

    static var ofThisProcess: ControlGroups {
        ControlGroups { path in
            (try? PosixFileSystem().readToEnd(path)).map { String(decoding: $0, as: UTF8.self) }
        }
    }

    /// The limits of the memory. Beyond `memory.high` the kernel kills nobody, but slows the
    /// process down so much that it cannot serve.
    var memoryLimits: [AvailableMemory] {
        var limits: [AvailableMemory] = []
        let directories = directories(of: "memory")
        for directory in directories {
            for name in ["memory.max", "memory.high", "memory.limit_in_bytes"] {
                let path = "\(directory)/\(name)"
                guard let bytes = numbers(path).first else { continue }
                limits.append(AvailableMemory(bytes: bytes, source: name, path: path))
            }
        }
        // Version 1 also tells the limit of the ancestors that a container cannot see.
        for path in directories.map({ "\($0)/memory.stat" }) {
            let name = "hierarchical_memory_limit"
            guard let bytes = number(after: name, in: path) else { continue }
            limits.append(AvailableMemory(bytes: bytes, source: name, path: path))
        }
        return limits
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

    /// Returns the positive number in the line of a file that begins with the word `name`.
    func number(after name: String, in path: String) -> Int? {
        let words = lines(path).first { $0.count > 1 && $0[0] == name }
        return words.flatMap { Int($0[1]) }.flatMap { $0 > 0 ? $0 : nil }
    }

    /// Returns the words of each line of a file.
    private func lines(_ path: String) -> [[Substring]] {
        (read(path) ?? "").split(separator: "\n").map { $0.split { $0 == " " || $0 == "\t" } }
    }

    /// Returns the directories of the process's control groups and of all their ancestors. In a
    /// container only the root may exist, which then is the container's own group.
    private func directories(of controller: Substring) -> [String] {
        (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [String] in
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3,
                fields[1].isEmpty || fields[1].split(separator: ",").contains(controller)
            else { return [] }
            let isVersion2 = fields[1].isEmpty
            let group = fields[2].split(separator: "/")
            var mounts = mounts(of: isVersion2 ? nil : controller).filter {
                group.starts(with: $0.root)
            }
            // The list of mounts may be hidden, or may name the groups as another namespace does.
            let usual = isVersion2 ? [""] : ["/\(controller)", "/\(fields[1])"]
            for path in usual.map({ "/sys/fs/cgroup\($0)" })
            where !mounts.contains(where: { $0.path == path }) {
                mounts.append((path: path, root: []))
            }
            return mounts.flatMap { mount -> [String] in
                let names = group.dropFirst(mount.root.count)
                return (0...names.count).map { depth in
                    names.prefix(depth).reduce(mount.path) { "\($0)/\($1)" }
                }
            }
        }
    }

    /// Returns where a hierarchy is mounted, and the names that lead to the group at that place.
    ///
    /// - Parameter controller: one of the hierarchy's controllers; `nil` for version 2.
    private func mounts(of controller: Substring?) -> [(path: String, root: [Substring])] {
        func unescaped(_ word: Substring) -> String {
            String(word).replacing("\\040", with: " ").replacing("\\134", with: "\\")
        }
        // After the dash come the type, the source, and the options (proc_pid_mountinfo(5)).
        return lines("/proc/self/mountinfo").compactMap { words in
            guard let dash = words.firstIndex(of: "-"), dash > 4, dash + 2 < words.count,
                words[dash + 1] == (controller == nil ? "cgroup2" : "cgroup"),
                controller.map({ words[words.count - 1].split(separator: ",").contains($0) })
                    ?? true
            else { return nil }
            return (path: unescaped(words[4]), root: unescaped(words[3]).split(separator: "/"))
        }
    }
}

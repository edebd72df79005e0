//  The sum of the shares, and the limit that they divide.

import RuntimeCore
import TestSupport
import Testing

@testable import RuntimePosix

@Suite("Memory shares", .oneAtATime)
struct MemorySharesTests {
    @Test("the shares add up for every size, with any features and any stored data")
    func sum() {
        var random = RandomSource(seed: 1)
        let sizes = (0..<2_000).map { _ in Int(random.next() >> UInt64(1 + random.below(63))) }
        for bytes in sizes + [0, 128 << 20, .max] {
            let shares = MemoryShares(
                memoryBytes: bytes, features: .init(rawValue: UInt8(random.below(32))))
            let stored = shares.storedBytes / 100 * random.below(101)
            #expect(shares.totalBytes(beside: stored) <= bytes)
            #expect(shares.storedBytes == MemoryShares(memoryBytes: bytes).storedBytes)
            #expect(shares.clientBudget(beside: stored) <= shares.clientBudget(beside: 0))
            #expect(shares.clientBudget(beside: 0) <= bytes / 4)
        }
    }

    @Test("with 128 MiB and all features, no holder needs more than its share")
    func smallest() {
        let shares = MemoryShares(memoryBytes: 128 << 20, features: .all)
        #expect(shares.storedBytes == 56 << 20 && shares.transferBytes == 3 << 20)
        #expect(shares.backupBytes > 5 << 20, "a part for S3")
        #expect(shares.followersBytes >= 6 * shares.appendMessageBytes)
        let budget = MemoryBudget(shares)
        budget.giveWay(toStored: .max, in: shares)
        #expect(budget.limit == shares.clientBudget(beside: .max))
        #expect(budget.requestBytesMax(copies: 1) > Limits.requestBytesMax)
    }

    @Test("a large machine has the largest buffers, and its clients pay for no feature")
    func large() {
        let shares = MemoryShares(memoryBytes: 8 << 30, features: .all)
        #expect(shares.clientBudget(beside: .max) == shares.storedBytes / 6)
        #expect(shares.followersBytes >= 8 * Limits.inflightBytesMax)
        #expect(shares.appendMessageBytes == Limits.appendMessageBytesMax)
        #expect(shares.walWriteBytes == Limits.walGroupBytesMax)
        #expect(shares.archiveBufferBytes(beside: .max) == Limits.archiveBufferBytesMax)
    }

    /// Returns the limit on a machine with 1 GiB. Relative paths begin at `/sys/fs/cgroup`.
    private func limit(_ membership: String, _ files: [String: String]) -> String {
        let groups = ControlGroups { path in
            path == "/proc/self/cgroup"
                ? membership
                : files.first { [$0.key, "/sys/fs/cgroup/\($0.key)"].contains(path) }?.value
        }
        let limit = AvailableMemory(machineBytes: 1 << 30, groups: groups)
        return "\(limit.bytes) \(limit.source)"
    }

    private static let machine = "1073741824 machine"
    private static let none = "9223372036854771712\n"

    @Test(
        "the lowest limit applies, in control groups of both versions",
        arguments: [
            ("0::/a.slice/b\n", ["a.slice/b/memory.max": "8\n"], "8 memory.max"),
            (
                "0::/a.slice/b\n", ["a.slice/b/memory.max": "max\n", "a.slice/memory.max": "7\n"],
                "7 memory.max"
            ),
            ("0::/a/b\n", ["a/b/memory.max": "9\n", "a/memory.high": "7\n"], "7 memory.high"),
            ("0::/a\n", ["a/memory.max": "6\n", "a/memory.high": "7\n"], "6 memory.max"),
            ("0::/a\n", ["a/memory.high": "max\n", "a/memory.low": "7\n"], machine),
            ("0::/a\n", ["a/memory.max": "2000000000\n"], machine),
            ("0::/outside/of/the/container\n", ["memory.max": "5\n"], "5 memory.max"),
            (
                "5:cpu:/c\n4:memory:/a:b\n", ["memory/a:b/memory.limit_in_bytes": "9\n"],
                "9 memory.limit_in_bytes"
            ),
            (
                "4:cpu,memory:/a\n", ["cpu,memory/a/memory.limit_in_bytes": "9\n"],
                "9 memory.limit_in_bytes"
            ),
            (
                "4:memory:/pod/a\n",
                [
                    "memory/memory.limit_in_bytes": none,
                    "memory/memory.stat":
                        "rss 1\nhierarchical_memory_limit 9\nhierarchical_memsw_limit 8\n",
                ], "9 hierarchical_memory_limit"
            ),
            ("4:memory:/\n", ["memory/memory.stat": "hierarchical_memory_limit " + none], machine),
            ("5:cpu:/c\n4:memory:/a\n", ["memory/c/memory.limit_in_bytes": "9\n"], machine),
            ("", ["memory.max": "5\n"], machine),
            ("", ["/proc/meminfo": "MemTotal:     2 kB\nMemFree: 1 kB\n"], "2048 /proc/meminfo"),
            ("", ["/proc/meminfo": "MemTotal:  1048576 kB\n"], machine),
            ("", ["/proc/meminfo": "MemTotal: 9223372036854775807 kB\n"], machine),
            ("", ["/proc/meminfo": "MemTotal: 0 kB\nMemTotal:\n"], machine),
        ] as [(String, [String: String], String)])
    func sources(membership: String, files: [String: String], expected: String) {
        #expect(limit(membership, files) == expected)
    }

    @Test(
        "a group is found wherever its hierarchy is mounted",
        arguments: [
            // A service in a container that has only its own group.
            (
                "4:memory:/docker/1/unit",
                "/docker/1 /sys/fs/cgroup/memory rw - cgroup c rw,memory",
                "memory/unit/memory.limit_in_bytes"
            ),
            (
                #"0::/lxc\x2d1/unit"#, #"/lxc\134x2d1 /sys/fs/cgroup rw shared:9 - cgroup2 c rw"#,
                "unit/memory.max"
            ),
            (
                "2:cpu,memory:/a", #"/ /my\040groups rw - cgroup none rw,cpu,memory"#,
                "/my groups/a/memory.limit_in_bytes"
            ),
            ("0::/a", "/ /sys/fs/cgroup/unified rw - cgroup2 c rw", "unified/a/memory.high"),
            ("0::/", "/../.. /sys/fs/cgroup rw - cgroup2 c rw", "memory.max"),
        ])
    func mounts(membership: String, mount: String, path: String) {
        let mounts = "1 0 8:1 / / rw - ext4 /dev/a rw\n- cgroup2\n2 1 0:9 \(mount)\n"
        #expect(limit(membership, ["/proc/self/mountinfo": mounts, path: "7\n"]).hasPrefix("7 "))
    }
}

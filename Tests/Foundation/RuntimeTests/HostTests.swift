//  Properties of the host: name services, threads, memory and processors.

import RuntimeCore
import TestSupport
import Testing

@testable import RuntimePosix

@Suite("Host", .oneAtATime)
struct HostTests {
    @Test(
        "names are resolved by files and DNS, in the host's order",
        arguments: [
            ("", "files dns"),
            ("passwd: files\nhosts: files dns\n", "files dns"),
            ("hosts: dns files", "dns files"),
            ("hosts:\tfiles mdns4_minimal [NOTFOUND=return] dns mymachines", "files dns"),
            ("hosts: files myhostname resolve [!UNAVAIL=return SUCCESS=merge] dns", "files dns"),
            ("hosts: db files # dns", "files"),
            ("#hosts: dns\n  hosts : dns\n", "dns"),
            ("hosts: resolve sss\n", "files dns"),
        ])
    func nameSources(configuration: String, sources: String) {
        #expect(NameService.sources(configuration) == sources)
    }

    /// Control groups with these files below `/sys/fs/cgroup`.
    private func groups(_ membership: String, _ files: [String: String]) -> ControlGroups {
        ControlGroups { path in
            path == "/proc/self/cgroup"
                ? membership : files.first { "/sys/fs/cgroup/\($0.key)" == path }?.value
        }
    }

    @Test(
        "the lowest quota of CPU time applies, rounded up to whole processors",
        arguments: [
            ("0::/\n", ["cpu.max": "400000 100000\n"], 4),
            ("0::/\n", ["cpu.max": "250000 100000\n"], 3),
            ("0::/\n", ["cpu.max": "1000 100000\n"], 1),
            ("0::/\n", ["cpu.max": "max 100000\n"], nil),
            ("0::/\n", ["cpu.max": "100000 0\n"], nil),
            ("0::/a/b\n", ["a/b/cpu.max": "800000 100000\n", "a/cpu.max": "100000 50000\n"], 2),
            (
                "3:cpuset:/x\n2:cpu,cpuacct:/a\n",
                ["cpu/a/cpu.cfs_quota_us": "300000\n", "cpu/a/cpu.cfs_period_us": "100000\n"], 3
            ),
            (
                "2:cpu:/\n", ["cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n"],
                nil
            ),
        ] as [(String, [String: String], Int?)])
    func quota(membership: String, files: [String: String], processors: Int?) {
        #expect(groups(membership, files).processors == processors)
    }

    @Test(
        "GOMAXPROCS overrides affinity and quota, unless it is invalid",
        arguments: [
            ("", 16, nil, 16), ("", 16, 4, 4), ("", 2, 4, 2), ("", 384, nil, 128),
            ("3", 16, nil, 3), ("16", 2, 1, 16), ("100000", 2, nil, 128),
            ("0", 8, nil, 8), ("-1", 8, 4, 4), ("$(nproc)", 8, nil, 8), ("1.5", 8, nil, 8),
        ] as [(String, Int, Int?, Int)])
    func processors(setting: String, allowed: Int, quota: Int?, count: Int) {
        let processors = Processors(
            setting: setting, allowed: allowed, quota: quota, descriptors: .max, threads: { $0 })
        #expect(processors.count == count)
        let isInvalid = ["0", "-1", "$(nproc)", "1.5"].contains(setting)
        #expect(processors.invalidSetting == (isInvalid ? setting : nil))
    }

    @Test(
        "low limits of threads and descriptors reduce the processors, but not below two",
        arguments: [
            (64, 1_000, 65_536, 64), (64, 100, 65_536, 16), (64, 29, 65_536, 2), (64, 0, 65_536, 2),
            (64, 1_000, 1_024, 18), (16, 1_000, 170, 2), (1, 0, 0, 1),
        ])
    func limits(wanted: Int, threads: Int, descriptors: Int, count: Int) {
        let processors = Processors(
            setting: "", allowed: wanted, quota: nil, descriptors: descriptors,
            threads: { min($0, threads) })
        #expect(processors.wanted == wanted && processors.count == count)
    }

    @Test("this machine has a plausible amount of memory")
    func ownMemory() {
        #expect((1 << 26...1 << 50).contains(AvailableMemory.bytes()))
    }

    @Test("concurrent threads can be started")
    func threads() {
        #expect(ThreadCheck.problem(starting: 3) == nil)
    }
}

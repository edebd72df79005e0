//  Information of the operating system about this process: descriptors, memory, CPU time.

import EtcdLogging
import Glibc
package import RuntimeCore
import RuntimePosix

/// The fields of `/proc/self/stat` and `/proc/self/net/netstat` for metrics.
package struct ProcessStatistics {
    var cpuSeconds = 0.0
    var startSeconds = 0.0
    var virtualBytes = 0.0
    var residentBytes = 0.0
    /// The traffic of the whole network namespace, not only of this process.
    var receivedBytes = 0.0
    var sentBytes = 0.0

    init() {
        (receivedBytes, sentBytes) = Self.networkBytes
        guard let text = Self.read("/proc/self/stat"), let end = text.lastIndex(of: ")") else {
            return
        }
        // The index counts from the field after the name, which is field 3 of proc(5).
        let fields = text[text.index(after: end)...].split(separator: " ").map { Double($0) ?? 0 }
        guard fields.count > 21 else { return }
        let ticks = Double(sysconf(Int32(_SC_CLK_TCK)))
        cpuSeconds = (fields[11] + fields[12]) / ticks
        virtualBytes = fields[20]
        residentBytes = fields[21] * Double(sysconf(Int32(_SC_PAGESIZE)))
        startSeconds = Self.bootTime + fields[19] / ticks
    }

    private static var networkBytes: (received: Double, sent: Double) {
        // A line with the names of all counters, and one with their values.
        let lines = (read("/proc/self/net/netstat") ?? "").utf8.split(separator: UInt8(ascii: "\n"))
            .filter { $0.starts(with: "IpExt:".utf8) }.map { Substring($0).split(separator: " ") }
        guard lines.count == 2 else { return (0, 0) }
        let counters = zip(lines[0], lines[1])
        func value(_ name: String) -> Double {
            counters.first { $0.0 == name }.flatMap { Double($0.1) } ?? 0
        }
        return (value("InOctets"), value("OutOctets"))
    }

    /// The boot time of the machine, in whole Unix seconds. It comes from the clocks, because the
    /// systemd unit hides `/proc/stat`. It follows a step of the clock, as that file does, but not
    /// the jitter of the two readings, so that the reported start time stays constant.
    private static var bootTime: Double {
        func seconds(_ clock: clockid_t) -> Double {
            var time = timespec()
            clock_gettime(clock, &time)
            return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
        }
        let measured = seconds(CLOCK_REALTIME) - seconds(CLOCK_BOOTTIME)
        return lastBootTime.withLock { last in
            if abs(measured - last) > 0.5 { last = measured }
            return last.rounded(.down)
        }
    }

    private static let lastBootTime = Locked(0.0)

    private static func read(_ path: String) -> String? {
        (try? PosixFileSystem().readToEnd(path)).map { String(decoding: $0, as: UTF8.self) }
    }

    private static var memoryLimit: Double {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_AS.rawValue), &limit) == 0 else { return 0 }
        return Double(limit.rlim_cur)
    }

    /// Writes the `process_` and `os_` families, the memory limit, and the count of dropped log
    /// lines. Reads `/proc`.
    package static func write(into text: inout MetricsText) {
        let now = ProcessStatistics()
        let used = Double(FileDescriptors.used)
        let limit = Double(FileDescriptors.limit)
        text.counter(
            "etcd_swift_log_lines_dropped_total",
            "Log lines that a destination did not accept in time.", QueuedLog.droppedTotal)
        let memory = AvailableMemory.current
        text.family(
            "etcd_swift_memory_limit_bytes", "The memory that the process divides into shares.",
            type: "gauge", [("source=\"\(memory.source)\"", Double(memory.bytes))])
        text.gauge("os_fd_limit", "The file descriptor limit.", limit)
        text.gauge("os_fd_used", "The number of used file descriptors.", used)
        text.family(
            "process_cpu_seconds_total", "Total user and system CPU time spent in seconds.",
            type: "counter", [("", now.cpuSeconds)])
        text.gauge("process_max_fds", "Maximum number of open file descriptors.", limit)
        text.family(
            "process_network_receive_bytes_total",
            "Number of bytes received by the process over the network.", type: "counter",
            [("", now.receivedBytes)])
        text.family(
            "process_network_transmit_bytes_total",
            "Number of bytes sent by the process over the network.", type: "counter",
            [("", now.sentBytes)])
        text.gauge("process_open_fds", "Number of open file descriptors.", used)
        text.gauge(
            "process_resident_memory_bytes", "Resident memory size in bytes.", now.residentBytes)
        text.gauge(
            "process_start_time_seconds", "Start time of the process since unix epoch in seconds.",
            now.startSeconds)
        text.gauge(
            "process_virtual_memory_bytes", "Virtual memory size in bytes.", now.virtualBytes)
        text.gauge(
            "process_virtual_memory_max_bytes",
            "Maximum amount of virtual memory available in bytes.", memoryLimit)
    }
}

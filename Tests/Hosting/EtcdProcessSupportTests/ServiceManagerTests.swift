//  The protocols of systemd, with sockets and variables of the tests.

import Glibc
import Logging
import RuntimeCore
import RuntimePosix
import TestSupport
import Testing

@testable import EtcdLogging
@testable import EtcdProcessSupport
@testable import Systemd

/// A unix datagram socket in a temporary directory.
private struct DatagramReceiver {
    private let directory = TemporaryDirectory()
    var path: String { directory.path + "/socket" }
    private let descriptor: Int32

    init() throws {
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: Array(path.utf8)) }
        let length = socklen_t(MemoryLayout<sockaddr_un>.size)
        let bound = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, length) }
        }
        try #require(bound == 0)
    }

    /// Returns the next message, without waiting for it.
    func receive() -> String {
        var buffer = [UInt8](repeating: 0, count: 1 << 18)
        let count = recv(descriptor, &buffer, buffer.count, Int32(MSG_DONTWAIT))
        return String(decoding: buffer.prefix(max(0, count)), as: UTF8.self)
    }

    func close() { Glibc.close(descriptor) }
}

/// The two implementations of systemd's protocols, which must behave alike.
enum SystemdImplementation: CaseIterable {
    case library, builtIn

    /// Calls `body` while this process has the variables.
    func with<Value>(
        _ variables: [String: String], _ body: (any SystemdInterface) async throws -> Value
    )
        async rethrows -> Value
    {
        for (name, value) in variables { setenv(name, value, 1) }
        defer { for name in variables.keys { unsetenv(name) } }
        return try await body(self == .library ? LibSystemd() : BuiltInSystemd())
    }
}

@Suite("systemd", .oneAtATime)
struct ServiceManagerTests {
    @Test(
        "systemd is notified of readiness and receives keep-alives",
        arguments: SystemdImplementation.allCases)
    func keepAlives(_ implementation: SystemdImplementation) async throws {
        let receiver = try DatagramReceiver()
        defer { receiver.close() }
        try await implementation.with(["NOTIFY_SOCKET": receiver.path, "WATCHDOG_USEC": "2000"]) {
            let systemd = ServiceManager($0)
            systemd.ready(status: "serving")
            #expect(receiver.receive() == "READY=1\nSTATUS=serving")
            let sending = Task { await systemd.sendKeepAlives() }
            for _ in 0..<2 { try await waitUntil { receiver.receive() == "WATCHDOG=1" } }
            sending.cancel()
            // A full socket would block the last keep-alive.
            while !receiver.receive().isEmpty {}
            await sending.value
        }
    }

    @Test("only a valid watchdog of this process counts", arguments: SystemdImplementation.allCases)
    func watchdog(_ implementation: SystemdImplementation) async {
        func timeout(_ microseconds: String, pid: pid_t) async -> UInt64? {
            await implementation.with(["WATCHDOG_USEC": microseconds, "WATCHDOG_PID": "\(pid)"]) {
                $0.watchdogMicroseconds
            }
        }
        #expect(await timeout("2000", pid: getpid()) == 2_000)
        #expect(await timeout("2000", pid: getppid()) == nil)
        for invalid in ["0", "-1", "soon", ""] {
            #expect(await timeout(invalid, pid: getpid()) == nil)
        }
    }

    @Test("sockets for this process are taken once", arguments: SystemdImplementation.allCases)
    func sockets(_ implementation: SystemdImplementation) async {
        // The descriptors 3 and 4 must be open; it does not matter for what.
        let opened = (0..<2).map { _ in open("/dev/null", O_RDONLY) }
        defer { for descriptor in opened { close(descriptor) } }
        func names(_ variables: [String: String]) async -> [String] {
            let own = ["LISTEN_PID": "\(getpid())", "LISTEN_FDS": "2"]
            return await implementation.with(own.merging(variables) { $1 }) { systemd in
                _ = fcntl(3, F_SETFD, 0)
                let sockets = systemd.takeSockets()
                #expect(sockets.isEmpty || sockets.map(\.descriptor) == [3, 4])
                #expect(sockets.allSatisfy { fcntl($0.descriptor, F_GETFD) == FD_CLOEXEC })
                #expect(getenv("LISTEN_FDS") == nil && systemd.takeSockets().isEmpty)
                return sockets.map(\.name)
            }
        }
        #expect(await names(["LISTEN_FDNAMES": "client"]).isEmpty)
        #expect(await names(["LISTEN_PID": "\(getppid())"]).isEmpty)
        for invalid in ["-1", "many", "60000", "2147483647"] {
            #expect(await names(["LISTEN_FDS": invalid]).isEmpty)
        }
        #expect(await names(["LISTEN_FDNAMES": "client:peer"]) == ["client", "peer"])
        #expect(await names([:]) == ["unknown", "unknown"])
    }

    @Test("the journal receives priority and text, including line breaks")
    func journal() throws {
        let receiver = try DatagramReceiver()
        defer { receiver.close() }
        let journal = JournalLog(socket: receiver.path)
        #expect(journal.exists)
        journal.write(Array("one\ntwo\n".utf8), level: .warning)
        let length = "\u{7}\0\0\0\0\0\0\0"
        #expect(
            receiver.receive()
                == "PRIORITY=4\nSYSLOG_IDENTIFIER=etcd-swift\nMESSAGE\n\(length)one\ntwo\n")
        #expect(!JournalLog(socket: receiver.path + "-missing").exists)
    }

    @Test("a datagram that cannot be sent is reported")
    func failures() {
        #expect(UnixDatagram.send([1], to: "/tmp/etcd-no-such-socket") == ENOENT)
        #expect(UnixDatagram.send([1], to: String(repeating: "x", count: 200)) == EINVAL)
    }

    @Test("a text that is too long for a datagram becomes several entries")
    func longText() throws {
        let receiver = try DatagramReceiver()
        defer { receiver.close() }
        let text = [UInt8](repeating: UInt8(ascii: "x"), count: 300_000)
        JournalLog(socket: receiver.path).write(text, level: .info)
        let received = [receiver.receive(), receiver.receive()].map { $0.count { $0 == "x" } }
        #expect(received == [150_000, 150_000])
    }
}

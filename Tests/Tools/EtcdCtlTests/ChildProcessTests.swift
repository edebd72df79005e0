//  The end of a command whose task is cancelled.

import Glibc
import TestSupport
import Testing

@testable import EtcdCtl

/// A shell script whose processes append their IDs, or other words, to the file `$LOG`.
private struct Script {
    let task: Task<ChildProcess.Failure?, Never>
    private let path = "/tmp/child-process-test-\(UInt64.random(in: 0 ... .max))"

    init(_ text: String, grace: Duration) {
        task = Task { [path] in
            do throws(ChildProcess.Failure) {
                try await ChildProcess.run(
                    ["sh", "-c", text], environment: ["LOG=\(path)"], grace: grace)
                return nil
            } catch {
                return error
            }
        }
    }

    var lines: [String] {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 { return [] }
        defer { close(file) }
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = max(0, read(file, &bytes, 4096))
        return String(decoding: bytes[..<count], as: UTF8.self).split(separator: "\n")
            .map { String($0) }
    }

    var running: [pid_t] { lines.compactMap { pid_t($0) }.filter { kill($0, 0) == 0 } }

    func wait(lines count: Int) async throws {
        while lines.count < count { try await Task.sleep(for: .milliseconds(5)) }
    }

    func cancel() async -> ChildProcess.Failure? {
        task.cancel()
        return await task.value
    }

    func remove() {
        for process in running { kill(process, SIGKILL) }
        unlink(path)
    }
}

@Suite("child processes", .oneAtATime, .timeLimit(.minutes(1)))
struct ChildProcessTests {
    private static let sleeper = "sh -c 'echo $$ >>$LOG; exec sleep 600'"

    @Test("SIGTERM reaches background children, orphans and stopped processes")
    func descendants() async throws {
        let sleeper = Self.sleeper
        let script = Script(
            "\(sleeper) & (\(sleeper) &); \(sleeper); echo next >>$LOG",
            grace: .seconds(600))
        defer { script.remove() }
        try await script.wait(lines: 3)
        kill(try #require(script.running.first), SIGSTOP)
        let failure = await script.cancel()
        #expect(failure?.description == "signal: terminated")
        #expect(failure?.exitCode == 255)
        #expect(script.running == [])
        #expect(!script.lines.contains("next"))
    }

    @Test("SIGKILL ends processes that ignore SIGTERM, also after the command itself has ended")
    func ignored() async throws {
        let script = Script(
            "(trap '' TERM; \(Self.sleeper); \(Self.sleeper)) & wait", grace: .milliseconds(50))
        defer { script.remove() }
        try await script.wait(lines: 1)
        #expect(await script.cancel() != nil)
        #expect(script.running == [])
    }

    @Test(
        "a command that starts another process group is ended with it",
        arguments: ["setsid", "timeout 600"])
    func ownGroup(wrapper: String) async throws {
        let script = Script("exec \(wrapper) \(Self.sleeper)", grace: .seconds(600))
        defer { script.remove() }
        try await script.wait(lines: 1)
        #expect(await script.cancel() != nil)
        #expect(script.running == [])
    }

    @Test("a command may clean up during the grace period, and fails even with exit code 0")
    func cleanup() async throws {
        let script = Script(
            "trap 'sleep 0.1 && echo clean >>$LOG; exit 0' TERM; \(Self.sleeper) & wait",
            grace: .seconds(600))
        defer { script.remove() }
        try await script.wait(lines: 1)
        #expect(await script.cancel()?.description == "context canceled")
        #expect(script.lines.last == "clean")
    }

    @Test("other commands, and what a finished command has left, keep running")
    func others() async throws {
        let finished = Script("\(Self.sleeper) >/dev/null 2>&1 &", grace: .zero)
        let (other, cancelled) = (
            Script(Self.sleeper, grace: .zero), Script(Self.sleeper, grace: .zero)
        )
        defer { for script in [finished, other, cancelled] { script.remove() } }
        #expect(await finished.task.value == nil)
        for script in [finished, other, cancelled] { try await script.wait(lines: 1) }
        #expect(await cancelled.cancel() != nil)
        #expect([finished, other, cancelled].map(\.running.count) == [1, 1, 0])
    }

    @Test("a task that is already cancelled starts nothing")
    func cancelledBefore() async {
        let hasRun = await Task { () -> Bool? in
            withUnsafeCurrentTask { $0?.cancel() }
            do throws(ChildProcess.Failure) {
                try await ChildProcess.run(["true"], environment: [])
                return nil
            } catch {
                return error.hasRun
            }
        }.value
        #expect(hasRun == false)
    }
}

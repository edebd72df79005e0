//  Runs the commands that `watch`, `exec-watch` and `lock` are given.

import CProcess
import EtcdToolSupport
import Glibc
import NIOCore
import RuntimeCore
import RuntimePosix

/// Runs another program. As with etcd's tools, the program reads from `/dev/null`. It shares this
/// process's output, terminal and inherited file descriptors.
enum ChildProcess {
    /// Why a process was not successful, with Go's text.
    struct Failure: Error, CustomStringConvertible {
        let description: String
        /// The exit code of the process. It is 255 if a signal ended the process, and 1 if there is
        /// no exit code for another reason.
        var exitCode = ToolExit.failure
        /// Whether the process was started.
        var hasRun = false
    }

    /// Notes the file descriptors that child processes inherit. A command that starts any must call
    /// it before it opens a file or a socket.
    static func noteInheritedDescriptors() { process_note_inherited_descriptors() }

    static func prepareSignals() {
        // If SIGCHLD is ignored, the system discards the exit status of child processes.
        signal(SIGCHLD, SIG_DFL)
        // Go ignores these. They may be sent to the process group, and meant for the command.
        for number in [SIGUSR1, SIGUSR2, SIGALRM] { signal(number, SIG_IGN) }
    }

    /// Runs a command that must not outlive a lock, and waits for its end.
    ///
    /// If the calling task is cancelled, the latest deadline passes, or this process ends, even by
    /// SIGKILL, the command's process group receives SIGTERM at once and SIGKILL after `grace`. The
    /// function then throws once that group is empty. If the command exits by itself, any processes
    /// that it has left behind keep running. The command receives no signals that are sent to the
    /// process group of this process. If the command prompts on the terminal while this process is
    /// in the background, it also receives SIGTERM and then SIGKILL.
    ///
    /// - Parameters:
    ///   - command: the program, searched in `PATH`, and its arguments.
    ///   - environment: further variables as `NAME=value`. As with etcd's `lock`, they do not
    ///     replace those of this process.
    ///   - deadlines: each deadline replaces the previous one. The command starts once the first
    ///     has been received. Another process enforces them, even while this process is stopped or
    ///     blocked.
    static func run(
        _ command: [String], environment: [OutputText], grace: Duration = .seconds(1),
        deadlines: AsyncStream<NIODeadline>? = nil
    ) async throws(Failure) {
        if Task.isCancelled { throw Failure(description: "context canceled") }
        try await run(
            command, variables: environment.map(\.bytes) + ownVariables,
            graceMilliseconds: Int32(clamping: max(0, Int64(grace / .milliseconds(1)))),
            deadlines: deadlines)
    }

    /// Runs a command that may outlive this process, and waits for its end. Ignores cancellation.
    ///
    /// - Parameter environment: variables as `NAME=value`, which replace those of this process.
    static func runUnsupervised(
        _ command: [String], environment: [OutputText]
    ) async throws(Failure) {
        try await run(
            command, variables: ownVariables + environment.map(\.bytes), graceMilliseconds: -1)
    }

    /// - Parameter variables: if several have the same name, the last one is used.
    private static func run(
        _ command: [String], variables: [[UInt8]], graceMilliseconds: Int32,
        deadlines: AsyncStream<NIODeadline>? = nil
    ) async throws(Failure) {
        let path = try find(command.first ?? "")
        func failure(_ code: Int32) -> Failure {
            Failure(description: "fork/exec \(path): \(goText(strerror(code)))")
        }
        if variables.contains(where: { $0.contains(0) }) { throw failure(EINVAL) }
        var names: Set<ArraySlice<UInt8>> = []
        let unique = variables.reversed().filter { variable in
            names.insert(variable.prefix { $0 != UInt8(ascii: "=") }).inserted
        }
        var ends: [Int32] = [-1, -1]
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
        guard socketpair(AF_UNIX, kind, 0, &ends) == 0 else { throw failure(errno) }
        let channel = ends[0]
        defer { close(channel) }
        if let first = await deadlines?.first(where: { _ in true }) { send(first, to: channel) }
        let words = ([path] + command).map { copy(ExactText.bytes($0).array) }
        let settings = unique.reversed().map { copy($0) }
        let child = process_start(
            words[0], Array(words.dropFirst()) + [nil], settings + [nil], ends[1],
            graceMilliseconds)
        for text in words + settings { free(text) }
        close(ends[1])
        if child < 0 { throw failure(-child) }

        let extensions = Task {
            guard let deadlines else { return }
            for await deadline in deadlines { send(deadline, to: channel) }
        }
        var status = await withTaskCancellationHandler {
            await Waiter.status(of: child)
        } onCancel: {
            shutdown(channel, Int32(SHUT_WR))
        }
        extensions.cancel()
        await extensions.value
        // A report replaces the status of the process that has sent it.
        _ = recv(channel, &status, MemoryLayout<Int32>.size, Int32(MSG_DONTWAIT))
        if status == -ECANCELED { throw Failure(description: "context canceled", hasRun: true) }
        if status == -ETIMEDOUT {
            throw Failure(
                description: "the lease of the lock was not renewed in time", hasRun: true)
        }
        if status == -ENOTTY {
            throw Failure(
                description: "the command needs the terminal, but etcdctl is in the background",
                hasRun: true)
        }
        if status < 0 { throw failure(-status) }
        if status != 0 { throw Failure(waitStatus: status) }
    }

    private static func send(_ deadline: NIODeadline, to channel: Int32) {
        var milliseconds = Int64(deadline.uptimeNanoseconds / 1_000_000)
        _ = Glibc.send(
            channel, &milliseconds, MemoryLayout<Int64>.size, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
    }

    /// Returns the path of a program. Like Go, rejects one that a relative entry of `PATH` finds.
    private static func find(_ name: String) throws(Failure) -> String {
        if name.isEmpty { throw Failure(description: "exec: no command") }
        if name.contains("/") { return name }
        let list = getenv("PATH").map { String(cString: $0) } ?? ""
        for directory in list.split(separator: ":", omittingEmptySubsequences: list.isEmpty) {
            let path = "\(directory.isEmpty ? "." : directory)/\(name)"
            var info = stat()
            guard stat(path, &info) == 0, info.st_mode & S_IFMT != S_IFDIR, access(path, X_OK) == 0
            else { continue }
            if path.hasPrefix("/") { return path }
            throw Failure(
                description:
                    "exec: \"\(name)\": cannot run executable found relative to current directory")
        }
        throw Failure(description: "exec: \"\(name)\": executable file not found in $PATH")
    }

    private static var ownVariables: [[UInt8]] {
        var variables: [[UInt8]] = []
        var next = environ
        while let variable = next.pointee {
            variables.append(
                Array(UnsafeRawBufferPointer(start: variable, count: strlen(variable))))
            next += 1
        }
        return variables
    }

    private static func copy(_ text: [UInt8]) -> UnsafeMutablePointer<CChar>? {
        (text + [0]).withUnsafeBufferPointer { bytes in
            bytes.withMemoryRebound(to: CChar.self) { strdup($0.baseAddress!) }
        }
    }

    /// Returns a message of the C library as Go writes it: with a lower-case first letter, unless
    /// it starts with an acronym.
    fileprivate static func goText(_ original: UnsafeMutablePointer<CChar>) -> String {
        let text = String(cString: original)
        guard text.dropFirst().first?.isLowercase == true else { return text }
        return text.prefix(1).lowercased() + text.dropFirst()
    }
}

extension ChildProcess.Failure {
    fileprivate init(waitStatus status: Int32) {
        let signal = status & 0x7F
        let code = status >> 8 & 0xFF
        if signal == 0 {
            self.init(description: "exit status \(code)", exitCode: code, hasRun: true)
        } else {
            let name = signal < 32 ? ChildProcess.goText(strsignal(signal)) : "signal \(signal)"
            let core = status & 0x80 == 0 ? "" : " (core dumped)"
            self.init(description: "signal: \(name)\(core)", exitCode: 255, hasRun: true)
        }
    }
}

/// Waits for a process on a thread of its own, because long commands would exhaust a thread pool.
private enum Waiter {
    /// Returns the wait status, or the negative errno.
    static func status(of child: pid_t) async -> Int32 {
        await withCheckedContinuation { continuation in
            let finish: @Sendable () -> Void = { continuation.resume(returning: wait(for: child)) }
            if !PosixThread.detach(name: "waiter", finish) { finish() }
        }
    }

    private static func wait(for child: pid_t) -> Int32 {
        var status: Int32 = 0
        while waitpid(child, &status, 0) < 0 {
            if errno != EINTR { return -errno }
        }
        return status
    }
}

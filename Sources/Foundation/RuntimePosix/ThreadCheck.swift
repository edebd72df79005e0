//  Checks that the host lets this process create enough threads.

import Glibc

package enum ThreadCheck {
    /// Starts `count` concurrent threads and ends them. Without this check the Swift runtime would
    /// retry indefinitely, without a message, if it could not start a thread of its own.
    ///
    /// - Returns: why a thread could not be started, with the likely cause; `nil` if all were.
    package static func problem(starting count: Int) -> String? {
        let code = attempt(count).code
        return code == 0 ? nil : problem(code)
    }

    /// Returns how many further threads can run at once. It finds out by starting up to `most`
    /// threads and ending them.
    static func available(upTo most: Int) -> Int { attempt(most).started }

    private static func attempt(_ count: Int) -> (started: Int, code: Int32) {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { return (0, errno) }
        let readEnd = ends[0]
        let writeEnd = ends[1]
        var threads: [pthread_t] = []
        var code: Int32 = 0
        while code == 0, threads.count < count {
            var thread = pthread_t()
            // Every thread stays until the pipe is closed.
            code = pthread_create(
                &thread, nil,
                { argument in
                    var byte: UInt8 = 0
                    _ = read(Int32(Int(bitPattern: argument)), &byte, 1)
                    return nil
                }, UnsafeMutableRawPointer(bitPattern: Int(readEnd)))
            if code == 0 { threads.append(thread) }
        }
        close(writeEnd)
        for thread in threads { pthread_join(thread, nil) }
        close(readEnd)
        return (threads.count, code)
    }

    private static func problem(_ code: Int32) -> String {
        let reason = String(cString: strerror(code))
        return code == EAGAIN
            ? "cannot start a thread: \(reason); raise the limit of processes "
                + "(ulimit -u, systemd's TasksMax=, docker's --pids-limit) or of memory"
            : "cannot start a thread: \(reason); a seccomp profile may forbid the system call clone"
    }
}

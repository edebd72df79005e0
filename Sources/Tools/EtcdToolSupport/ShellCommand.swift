//  Runs another program, and collects what it prints.

import Glibc
package import RuntimeCore

/// A command that has ended.
package struct ShellCommand: Sendable {
    /// The exit code of a command that could not be started.
    package static let notFound: Int32 = 127

    /// What the command has written to its standard output.
    package private(set) var bytes = Bytes.empty
    /// What it has written to its standard error.
    package private(set) var errors = Bytes.empty
    /// The exit code; -1 if a signal has ended the command.
    package private(set) var exitCode = notFound

    package var output: String { bytes.text }
    package var hasSucceeded: Bool { exitCode == 0 }

    /// Runs a program with arguments, which stay text. `output` includes its standard error.
    package init(_ words: [String]) {
        self.init(line: "exec \"$@\" 2>&1", arguments: words.map { Bytes($0) })
    }

    /// Runs a line with `sh`.
    ///
    /// - Parameter arguments: the values of `$1` and the following variables.
    package init(line: String, arguments: [Bytes] = [], input: Bytes = .empty) {
        // Unlike a pipe, a socket can be written to without the risk of SIGPIPE.
        var (own, theirs): ([Int32], [Int32]) = ([], [])
        defer { for descriptor in own + theirs { close(descriptor) } }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for stream in [STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO] {
            var ends: [Int32] = [-1, -1]
            let kind = Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue)
            guard socketpair(AF_UNIX, kind, 0, &ends) == 0 else {
                fail(errno)
                return
            }
            own.append(ends[0])
            theirs.append(ends[1])
            posix_spawn_file_actions_adddup2(&actions, ends[1], stream)
        }
        let words = (["sh", "-c", line, "sh"].map { Bytes($0) } + arguments).map { word in
            strdup(word.array.map { CChar(truncatingIfNeeded: $0) } + [0])
        }
        defer { for word in words { free(word) } }
        // If SIGCHLD is ignored, the system discards the exit status.
        signal(SIGCHLD, SIG_DFL)
        var child: pid_t = 0
        let code = posix_spawn(&child, "/bin/sh", &actions, nil, words + [nil], environ)
        guard code == 0 else {
            fail(code)
            return
        }
        while let descriptor = theirs.popLast() { close(descriptor) }
        exchange(input, through: own)
        var status: Int32 = -1
        while waitpid(child, &status, 0) < 0, errno == EINTR {}
        exitCode = status & 0x7F == 0 ? status >> 8 & 0xFF : -1
    }

    private mutating func fail(_ code: Int32) {
        errors = Bytes(String(cString: strerror(code)))
        exitCode = code == ENOENT ? Self.notFound : -1
    }

    /// Sends the input while it reads both outputs to their ends, so that neither side blocks.
    private mutating func exchange(_ input: Bytes, through sockets: [Int32]) {
        var streams = zip(sockets, [POLLOUT, POLLIN, POLLIN]).map {
            pollfd(fd: $0, events: Int16($1), revents: 0)
        }
        var rest = input
        var received: [[UInt8]] = [[], [], []]
        var part = [UInt8](repeating: 0, count: 64 << 10)
        while streams.contains(where: { $0.fd >= 0 }) {
            guard poll(&streams, 3, -1) > 0 else { continue }
            if streams[0].revents != 0 {
                let count = rest.withUnsafeBytes {
                    send(sockets[0], $0.baseAddress, $0.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
                }
                rest = count < 0 && errno != EAGAIN ? .empty : rest.dropFirst(max(0, count))
                if rest.isEmpty {
                    shutdown(sockets[0], Int32(SHUT_WR))
                    streams[0].fd = -1
                }
            }
            for place in 1...2 where streams[place].revents != 0 {
                let count = read(sockets[place], &part, part.count)
                if count <= 0 { streams[place].fd = -1 } else { received[place] += part[..<count] }
            }
        }
        bytes = Bytes(received[1])
        errors = Bytes(received[2])
    }
}

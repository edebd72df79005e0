//  Destinations of log lines: a descriptor, the systemd journal, or a rotated file.

import Glibc
import Logging
import RuntimePosix

/// A place to which complete log lines are written. Callable from any thread.
protocol LogDestination: Sendable {
    func write(_ line: [UInt8], level: Logger.Level)
    /// Whether the destination is a regular file. A write to it cannot block on a slow reader, as a
    /// write to a pipe or terminal can.
    var isRegularFile: Bool { get }
}

extension LogDestination {
    var isRegularFile: Bool { false }
}

/// A log destination that writes to an open file descriptor, and never closes it.
struct DescriptorLog: LogDestination {
    let descriptor: Int32

    var isRegularFile: Bool {
        var info = stat()
        return fstat(descriptor, &info) == 0 && info.st_mode & S_IFMT == S_IFREG
    }

    func write(_ line: [UInt8], level: Logger.Level) {
        FileDescriptors.write(line, to: descriptor)
    }
}

/// A log destination that writes to the systemd journal by its native protocol. The log level
/// becomes the journal's priority.
struct JournalLog: LogDestination {
    var socket = "/run/systemd/journal/socket"

    /// Whether a journal accepts messages on this host.
    var exists: Bool { access(socket, W_OK) == 0 }

    func write(_ line: [UInt8], level: Logger.Level) {
        let text = line.last == UInt8(ascii: "\n") ? line.dropLast() : line[...]
        if !send(text, priority: JournalLog.priority(level)) {
            FileDescriptors.write(line, to: STDERR_FILENO)
        }
    }

    /// Sends a text to the journal, and returns whether the journal has accepted it. A text that is
    /// too long for one datagram becomes several entries.
    private func send(_ text: ArraySlice<UInt8>, priority: Int) -> Bool {
        var message = Array("PRIORITY=\(priority)\nSYSLOG_IDENTIFIER=etcd-swift\nMESSAGE\n".utf8)
        // Send the length before the text, because a line break would otherwise end the field.
        withUnsafeBytes(of: UInt64(text.count).littleEndian) { message += $0 }
        message += text
        message.append(UInt8(ascii: "\n"))
        let failure = UnixDatagram.send(message, to: socket)
        guard failure == EMSGSIZE, text.count > 1 else { return failure == 0 }
        let middle = text.startIndex + text.count / 2
        return send(text[..<middle], priority: priority)
            && send(text[middle...], priority: priority)
    }

    private static func priority(_ level: Logger.Level) -> Int {
        switch level {
        case .trace, .debug: 7
        case .info, .notice: 6
        case .warning: 4
        case .error: 3
        case .critical: 2
        }
    }
}

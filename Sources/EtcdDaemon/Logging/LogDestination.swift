//  Destinations of log lines: a descriptor, the systemd journal, or a rotated file.

import Glibc
import Logging
import RuntimePosix
import Synchronization

/// Takes complete lines, from any thread.
protocol LogDestination: Sendable {
    func write(_ line: [UInt8], level: Logger.Level)
}

/// An open descriptor, which this type does not close.
struct DescriptorLog: LogDestination {
    let descriptor: Int32

    func write(_ line: [UInt8], level: Logger.Level) {
        _ = DescriptorLog.write(line, to: descriptor)
    }

    /// Returns the number of bytes written. After an error it is smaller than the line, which must
    /// not stop the database.
    ///
    /// - Parameter start: the number of bytes that an earlier call has written.
    static func write(_ line: [UInt8], to descriptor: Int32, from start: Int = 0) -> Int {
        var offset = start
        while offset < line.count {
            let written = line[offset...].withUnsafeBytes {
                Glibc.write(descriptor, $0.baseAddress, $0.count)
            }
            if written < 0, errno == EINTR { continue }
            if written <= 0 { break }
            offset += written
        }
        return offset
    }
}

/// The systemd journal, by its native protocol, with the level as priority.
struct JournalLog: LogDestination {
    var socket = "/run/systemd/journal/socket"

    /// Whether a journal accepts messages on this host.
    var exists: Bool { access(socket, W_OK) == 0 }

    func write(_ line: [UInt8], level: Logger.Level) {
        let text = line.last == UInt8(ascii: "\n") ? line.dropLast() : line[...]
        if !send(text, priority: JournalLog.priority(level)) {
            _ = DescriptorLog.write(line, to: STDERR_FILENO)
        }
    }

    /// Returns whether the journal has accepted the text. A text that exceeds a datagram becomes
    /// several entries.
    private func send(_ text: ArraySlice<UInt8>, priority: Int) -> Bool {
        var message = Array("PRIORITY=\(priority)\nSYSLOG_IDENTIFIER=etcd-swift\nMESSAGE\n".utf8)
        // With its length, because a line break would otherwise end the field.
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

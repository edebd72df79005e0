//  The descriptors of this process: their limit, and unbuffered output for logs and messages.

import Glibc
package import RuntimeCore

package enum FileDescriptors {
    /// Raises the soft limit to the hard one, because every connection needs a descriptor.
    package static func raiseLimit() {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        _ = setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
    }

    /// The soft limit of open file descriptors; 0 if it cannot be read.
    package static var limit: Int {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return 0 }
        return Int(clamping: limit.rlim_cur)
    }

    /// The number of open descriptors.
    package static var used: Int {
        guard let directory = opendir("/proc/self/fd") else { return 0 }
        defer { closedir(directory) }
        var count = 0
        while readdir(directory) != nil { count += 1 }
        // Without `.`, `..` and the descriptor of the directory itself.
        return max(0, count - 3)
    }

    /// Opens a log file or a named pipe without blocking. Creates a missing file with mode 0600.
    package static func openForAppending(_ path: String) throws(FileError) -> Int32 {
        let flags = O_CREAT | O_APPEND | O_CLOEXEC
        var descriptor = Glibc.open(path, flags | O_WRONLY | O_NONBLOCK, 0o600)
        // A named pipe that has no reader yet: only this mode does not wait for one.
        if descriptor < 0, errno == ENXIO { descriptor = Glibc.open(path, flags | O_RDWR, 0o600) }
        guard descriptor >= 0 else {
            throw lastError("open", path)
        }
        return descriptor
    }

    /// Writes all bytes, and blocks as long as the reader takes.
    ///
    /// - Returns: the number of bytes written. After an error it is smaller, and `errno` is set.
    @discardableResult
    package static func write(_ bytes: [UInt8], to descriptor: Int32) -> Int {
        var offset = 0
        while offset < bytes.count {
            let written = bytes[offset...].withUnsafeBytes {
                Glibc.write(descriptor, $0.baseAddress, $0.count)
            }
            if written < 0, errno == EINTR { continue }
            if written < 0, errno == EAGAIN {
                // The parent process has made the descriptor non-blocking.
                var room = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&room, 1, -1)
                continue
            }
            if written <= 0 { break }
            offset += written
        }
        return offset
    }

    /// Writes all of a text in UTF-8, and ignores errors.
    package static func write(_ text: String, to descriptor: Int32) {
        write(Array(text.utf8), to: descriptor)
    }
}

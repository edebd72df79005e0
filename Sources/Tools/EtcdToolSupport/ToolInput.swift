//  Reads standard input: values, lines and answers.

import CommandLineParser
import Glibc
package import RuntimeCore

package enum ToolInput {
    /// Reads a file or standard input to its end. Blocks the calling thread.
    ///
    /// - Parameters:
    ///   - path: `-` for standard input.
    ///   - check: gets the first MiB of a longer input, and may refuse it.
    /// - Throws: also if the input exceeds the limit.
    package static func all(
        of path: String = "-", within limit: InputLimit = .source,
        check: (Bytes) throws(ToolError) -> Void = { _ in }
    ) throws(ToolError) -> [UInt8] {
        let name: String = path == "-" ? "standard input" : path
        let file: Int32 = path == "-" ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 { throw ToolError("open \(path): \(String(cString: strerror(errno)))") }
        defer { if path != "-" { close(file) } }
        var info = stat()
        let size: Int = fstat(file, &info) == 0 ? info.st_size : 0
        if size > limit.bytesMax { throw limit.error(name) }
        var input: [UInt8] = []
        input.reserveCapacity(size)
        var part = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count: Int
            do throws(ValueError) { count = try read(into: &part, from: file, name) } catch {
                throw ToolError("\(error)")
            }
            if count == 0 { return input }
            input += part.prefix(count)
            if input.count > limit.bytesMax { throw limit.error(name) }
            if (input.count - count..<input.count).contains(1 << 20) { try check(Bytes(input)) }
        }
    }

    /// Reads a line, and returns it without the line feed, which the last line may lack.
    ///
    /// - Returns: `nil` at the end of the input, or if it cannot be read.
    package static func line() -> [UInt8]? {
        guard let line = try? lineWithEnding(), !line.isEmpty else { return nil }
        return line.last == UInt8(ascii: "\n") ? line.dropLast() : line
    }

    /// Reads a line with its line feed; the result is empty at the end of the input. It reads byte
    /// by byte, so that a child process can read the rest of the input.
    static func lineWithEnding() throws(ValueError) -> [UInt8] {
        var line: [UInt8] = []
        var byte: [UInt8] = [0]
        while line.last != UInt8(ascii: "\n"), try read(into: &byte) > 0 { line += byte }
        return line
    }

    /// Returns whether input or its end arrives within the time; -1 waits without a limit.
    @discardableResult
    static func waitForInput(milliseconds: Int32) -> Bool {
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        while true {
            let count = poll(&input, 1, milliseconds)
            if count >= 0 || errno != EINTR { return count > 0 }
        }
    }

    /// Returns the number of bytes that were read; 0 at the end of the input.
    private static func read(
        into buffer: inout [UInt8], from file: Int32 = STDIN_FILENO,
        _ name: String = "standard input"
    ) throws(ValueError) -> Int {
        while true {
            let count = Glibc.read(file, &buffer, buffer.count)
            if count >= 0 { return count }
            switch errno {
            case EINTR: continue
            // The parent process has made the input non-blocking.
            case EAGAIN: waitForInput(milliseconds: -1)
            case let code:
                let reason = ToolError.lowered(String(cString: strerror(code)))
                throw ValueError("read \(name): \(reason)")
            }
        }
    }

    /// Asks a question on standard error, and throws unless the answer is yes.
    package static func confirm(_ question: String) throws(ToolError) {
        ToolOutput.writeError("\(question) [y/N] ")
        let answer = String(decoding: line() ?? [], as: UTF8.self)
        guard ["y", "yes"].contains(answer.trimmingBlanks.lowercased()) else {
            throw ToolError("nothing was changed; answer y, or give --yes")
        }
    }
}

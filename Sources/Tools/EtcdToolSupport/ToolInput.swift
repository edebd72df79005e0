//  Reads standard input: values, lines and answers.

import CommandLineParser
import Glibc

package enum ToolInput {
    /// Reads standard input to its end. Blocks the calling thread.
    package static func all() -> [UInt8] {
        var input: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 64 << 10)
        while let count = try? read(into: &part), count > 0 { input += part.prefix(count) }
        return input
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
    private static func read(into buffer: inout [UInt8]) throws(ValueError) -> Int {
        while true {
            let count = Glibc.read(STDIN_FILENO, &buffer, buffer.count)
            if count >= 0 { return count }
            switch errno {
            case EINTR: continue
            // The parent process has made the input non-blocking.
            case EAGAIN: waitForInput(milliseconds: -1)
            case let code:
                let reason = ToolError.lowered(String(cString: strerror(code)))
                throw ValueError("read standard input: \(reason)")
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

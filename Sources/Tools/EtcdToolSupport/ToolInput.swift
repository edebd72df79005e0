//  Reads standard input: values, lines, passwords.

import CommandLineParser
import Glibc

package enum ToolInput {
    /// Reads standard input to its end. Blocks the calling thread.
    package static func all() -> [UInt8] {
        var input: [UInt8] = []
        var part = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = read(STDIN_FILENO, &part, part.count)
            if count < 0, errno == EINTR { continue }
            if count <= 0 { return input }
            input += part.prefix(count)
        }
    }

    /// Reads a line, and returns it without the line break. It reads byte by byte, so that a child
    /// process can read the rest of the input.
    ///
    /// - Returns: `nil` at the end of the input; text after the last line break is lost.
    package static func line() -> [UInt8]? {
        let (line, isComplete) = partialLine()
        return isComplete ? line : nil
    }

    private static func partialLine() -> (line: [UInt8], isComplete: Bool) {
        var line: [UInt8] = []
        var byte: UInt8 = 0
        while true {
            let count = read(STDIN_FILENO, &byte, 1)
            if count < 0, errno == EINTR { continue }
            if count <= 0 { return (line, false) }
            if byte == UInt8(ascii: "\n") { return (line, true) }
            line.append(byte)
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

    /// Writes `prompt`, and reads a line with the terminal's echo turned off.
    package static func password(_ prompt: String) -> String {
        ToolOutput.write(prompt)
        var saved = termios()
        let isTerminal = tcgetattr(STDIN_FILENO, &saved) == 0
        if isTerminal {
            var silent = saved
            silent.c_lflag &= ~tcflag_t(ECHO)
            tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent)
        }
        let line = String(decoding: partialLine().line, as: UTF8.self)
        if isTerminal { tcsetattr(STDIN_FILENO, TCSAFLUSH, &saved) }
        ToolOutput.write("\n")
        return line.trimmingBlanks
    }
}

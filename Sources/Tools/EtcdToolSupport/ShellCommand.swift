//  Runs another program, and collects what it prints.

import Glibc
import RuntimeCore

/// A command that has ended.
package struct ShellCommand: Sendable {
    /// What the command has written to its standard output.
    package let output: String
    package let hasSucceeded: Bool

    /// Runs a line with `sh`. The caller must quote all text from outside.
    package init(line: String) {
        guard let pipe = popen(line, "re") else {
            output = String(cString: strerror(errno))
            hasSucceeded = false
            return
        }
        output = String(decoding: Array(AnyIterator { UInt8(exactly: fgetc(pipe)) }), as: UTF8.self)
        hasSucceeded = pclose(pipe) == 0
    }

    /// Runs a program with arguments, which stay text. `output` includes its standard error.
    package init(_ words: [String]) {
        let quoted = words.map { "'" + $0.replacing("'", with: "'\\''") + "'" }
        self.init(line: "exec 2>&1 </dev/null; " + quoted.joined(separator: " "))
    }
}

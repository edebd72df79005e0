//  The passwords of the tools: from prompts, standard input, arguments and variables.

import CommandLineParser
import EtcdConfig
import Glibc

/// Functions that read a password with `PasswordText`, and report its errors as invalid arguments.
package enum PasswordInput {
    /// The advice after a password with blanks was rejected.
    package static let blanksAdvice =
        "The password contains a blank. If etcd's etcdctl has set it from standard input, only "
        + "its first word, or the text without the blanks around it, may be valid.\n"
    /// How long a pipe that stays open may take to deliver a further line.
    private static let furtherLineMilliseconds: Int32 = 500
    /// The number of further lines that are checked. The input may be endless, as that of `yes` is.
    private static let furtherLinesMax = 100

    /// Returns the password of an argument or a variable.
    package static func given(_ text: String) throws(ToolError) -> String {
        try checked { () throws(ValueError) in try PasswordText.read(value: text) }
    }

    /// Reads a line of standard input without a prompt.
    package static func line() throws(ToolError) -> String {
        let password = try nextLine()
        if password.contains(where: \.isWhitespace) {
            ToolOutput.writeError(
                "The blanks are part of the password. etcd's etcdctl uses only the first word.\n")
        }
        return password
    }

    /// Writes `prompt`, and reads a line with the terminal's echo turned off.
    package static func prompt(_ prompt: String) throws(ToolError) -> String {
        var saved = termios()
        let isTerminal = tcgetattr(STDIN_FILENO, &saved) == 0
        if isTerminal {
            var silent = saved
            silent.c_lflag &= ~tcflag_t(ECHO)
            // TCSAFLUSH would drop the characters that were typed or pasted early.
            tcsetattr(STDIN_FILENO, TCSANOW, &silent)
        }
        ToolOutput.writePrompt(prompt)
        let result = Result { () throws(ToolError) in try nextLine() }
        if isTerminal { tcsetattr(STDIN_FILENO, TCSANOW, &saved) }
        ToolOutput.writePrompt("\n")
        let password = try result.get()
        if password != password.trimmingBlanks {
            ToolOutput.writeError(
                "The blanks around the password are part of it. etcd's etcdctl removes them.\n")
        }
        return password
    }

    /// Throws if standard input has further lines that may belong to a new password. Call it after
    /// the command's last prompt.
    package static func requireEnd(after password: String) throws(ToolError) {
        let wait = isatty(STDIN_FILENO) == 1 ? 0 : furtherLineMilliseconds
        try checked { () throws(ValueError) in
            for _ in 0..<furtherLinesMax {
                guard ToolInput.waitForInput(milliseconds: wait) else { return }
                let line = try ToolInput.lineWithEnding()
                if line.isEmpty { return }
                try PasswordText.check(rest: line[...], after: password)
            }
        }
    }

    private static func nextLine() throws(ToolError) -> String {
        try checked { () throws(ValueError) in
            try PasswordText.read(line: try ToolInput.lineWithEnding()[...])
        }
    }

    private static func checked<Value>(
        _ body: () throws(ValueError) -> Value
    ) throws(ToolError) -> Value {
        do {
            return try body()
        } catch {
            throw ToolError("cannot use the password: \(error)", exitCode: ToolExit.badArguments)
        }
    }
}

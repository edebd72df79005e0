//  Writes results to standard output, and progress messages to standard error.

import EtcdConfig
import Glibc
import JSON
import RuntimeCore
import RuntimePosix

package enum ToolOutput {
    /// The escape sequence that moves the cursor to the start of the line and erases the line.
    private static let clear = "\r\u{1B}[K"
    /// Whether the terminal currently shows a progress line.
    private static let showsProgress = Locked(false)
    /// Where a prompt goes. That of etcdctl goes to standard output.
    private static let promptDescriptor = Locked(STDOUT_FILENO)
    /// The text for standard error that is held back; `nil` if it is written at once.
    private static let notes = Locked<String?>(nil)

    /// Keeps prompts out of standard output, because that is saved to a file.
    ///
    /// - Parameter holdingNotes: whether to hold back all other text until `takeNotes`, and to show
    ///   no progress, if standard error is the same stream. That is so under `docker exec -t`.
    package static func reserveOutput(holdingNotes: Bool) {
        promptDescriptor.withLock { $0 = STDERR_FILENO }
        var output = stat()
        var errors = stat()
        guard holdingNotes, fstat(STDOUT_FILENO, &output) == 0, fstat(STDERR_FILENO, &errors) == 0,
            output.st_dev == errors.st_dev, output.st_ino == errors.st_ino
        else { return }
        notes.withLock { $0 = "" }
    }

    package static var holdsNotes: Bool { notes.withLock { $0 != nil } }

    /// Returns the text that was held back. Later text is written at once.
    package static func takeNotes() -> String { notes.withLock { $0.take() } ?? "" }

    static func writePrompt(_ text: String) {
        write(Array(text.utf8), to: promptDescriptor.withLock { $0 })
    }

    package static func write(_ text: String) { write(Array(text.utf8)) }

    package static func write(_ bytes: [UInt8]) { write(bytes, to: STDOUT_FILENO) }

    /// Writes to standard output, and throws if that fails, for example on a full disk.
    package static func writeWhole(_ bytes: [UInt8]) throws(ToolError) {
        showProgress(nil)
        if send(bytes, to: STDOUT_FILENO) { return }
        throw ToolError("cannot write the output: \(String(cString: strerror(errno)))")
    }

    /// Writes to standard error, with age keys and the user and password of every URL masked.
    package static func writeError(_ text: String) {
        let masked = Secrets.hidden(in: Secrets.hidingAgeKeys(in: text))
        if notes.withLock({ $0?.append(masked) }) != nil { return }
        write(Array(masked.utf8), to: STDERR_FILENO)
    }

    /// Writes a progress message in the format of etcd's console log, without time and caller.
    package static func note(
        _ message: String, _ fields: KeyValuePairs<String, String> = [:], level: String = "info"
    ) {
        let suffix = fields.isEmpty ? "" : "\t{\(members(fields, blank: " "))}"
        writeError("\(level)\t\(message)\(suffix)\n")
    }

    /// Writes a message in the format of etcd's JSON log, for tools that log in this format.
    package static func log(
        _ level: String, _ message: String, _ fields: KeyValuePairs<String, String> = [:]
    ) {
        let time = CivilDate(SystemClock().now().wall).text(decimals: 6)
        let start = members(["level": level, "ts": time, "msg": message], blank: "")
        writeError("{\(start)\(fields.isEmpty ? "" : ",")\(members(fields, blank: ""))}\n")
    }

    /// Returns the fields as members of a JSON object, without the braces.
    private static func members(
        _ fields: KeyValuePairs<String, String>, blank: String
    ) -> String {
        fields.map { field in
            var text: [UInt8] = []
            JSONValue.writeString(Bytes(field.key), into: &text)
            text += ":\(blank)".utf8
            JSONValue.writeString(Bytes(field.value), into: &text)
            return String(decoding: text, as: UTF8.self)
        }.joined(separator: ",\(blank)")
    }

    /// Shows `line` as the progress line; `nil` erases it. A text that is wider than the terminal
    /// is cut off, because a wrapped line could not be erased.
    static func showProgress(_ line: String?) {
        if holdsNotes { return }
        showsProgress.withLock { isShown in
            if let line {
                send(Array("\(clear)\u{1B}[?7l\(line)\u{1B}[?7h".utf8), to: STDERR_FILENO)
            } else if isShown {
                send(Array(clear.utf8), to: STDERR_FILENO)
            }
            isShown = line != nil
        }
    }

    private static func write(_ bytes: [UInt8], to descriptor: Int32) {
        showProgress(nil)
        send(bytes, to: descriptor)
    }

    /// Writes all bytes. Returns false after an error such as a full disk. If standard output is a
    /// closed pipe, ends this process with SIGPIPE, as other Unix tools do.
    @discardableResult
    private static func send(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
        var bytes = bytes[...]
        while !bytes.isEmpty {
            let count = bytes.withUnsafeBytes { Glibc.write(descriptor, $0.baseAddress, $0.count) }
            if count < 0 {
                if errno == EINTR { continue }
                if errno == EPIPE, descriptor == STDOUT_FILENO {
                    signal(SIGPIPE, SIG_DFL)
                    raise(SIGPIPE)
                }
                return false
            }
            bytes = bytes.dropFirst(count)
        }
        return true
    }
}

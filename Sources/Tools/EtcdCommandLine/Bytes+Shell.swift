//  Keys in the commands that a tool suggests.

package import RuntimeCore

extension Bytes {
    /// This key for a shell, in quotes if necessary. Control characters are replaced.
    package var shellText: String {
        let text = String(text.map { ($0.asciiValue ?? 32) < 32 ? "?" : $0 })
        let isPlain = text.utf8.allSatisfy { byte in
            (0x30...0x39).contains(byte) || (0x41...0x5A).contains(byte)
                || (0x61...0x7A).contains(byte) || "/._-:@,".utf8.contains(byte)
        }
        if isPlain, !text.isEmpty { return text }
        return "'" + text.replacing("'", with: "'\\''") + "'"
    }
}

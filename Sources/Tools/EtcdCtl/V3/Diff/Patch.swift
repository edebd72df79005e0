//  The change of one key in the patch format of git.

import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// A unified diff from the present value of a key to its new one. It has no control codes.
struct Patch {
    private static let contextLines = 3
    /// Longer hunks with zero bytes are not worth reading.
    private static let binaryBytesMax = 4 << 10

    /// A value with more lines or bytes is treated as binary. Each line takes 200 bytes of memory.
    private static let textMax = (lines: 1 << 20, bytes: 16 << 20)

    let change: UndoChange
    /// The numbers of the lines that differ.
    let counts: (removed: Int, added: Int)
    private let isTooLong: Bool
    private let lines: LineDiff
    /// The name of the key's file.
    private let path: Bytes
    private let git: Git

    /// - Parameters:
    ///   - prefix: the start of the key, which is not part of the file's name.
    ///   - git: its folder takes the place of the prefix.
    init(_ change: UndoChange, below prefix: Bytes, in git: Git) {
        self.git = git
        self.change = change
        let values: [Bytes] = [change.present?.value ?? .empty, change.value ?? .empty]
        let lengths = values.map { value in
            value.count <= Self.textMax.lines ? 0 : value.withUnsafeBytes { $0.count { $0 == 10 } }
        }
        isTooLong = zip(values, lengths).contains {
            $0.count > Self.textMax.bytes || $1 > Self.textMax.lines
        }
        lines = LineDiff(from: isTooLong ? .empty : values[0], to: isTooLong ? .empty : values[1])
        counts = isTooLong ? (lengths[0], lengths[1]) : (lines.removedCount, lines.addedCount)
        let isAbsolute = prefix.isEmpty && change.key.hasPrefix([KeyPath.slash])
        path = change.key.dropFirst(isAbsolute ? 1 : prefix.count)
    }

    /// Returns the patch. Comments, which `git apply` skips, tell what the format cannot.
    ///
    /// - Parameter isForTerminal: whether to escape all that a reader would not see. Otherwise,
    ///   `git apply` gets the exact bytes.
    func text(isForTerminal: Bool) -> OutputText {
        let old: Bytes? = change.present?.value
        let new: Bytes? = change.value
        var text = OutputText()
        if change.present?.lease ?? 0 != 0 {
            text.add(line: "# \(quoted: change.key) loses its lease or TTL for good.")
        }
        if old == new { return text }
        let values: [Bytes] = [old ?? .empty, new ?? .empty]
        var hunks = self.hunks()
        let isBinary =
            isTooLong
            || hunks.reduce(0) { $0 + $1.count } > Self.binaryBytesMax
                && hunks.contains { $0.firstIndex(of: 0) != nil }
        let isEncoded = !isForTerminal && (isTooLong || !hunks.allSatisfy(Self.isHarmless))
        // git would reject the whole patch because of one such path.
        let isFile = KeyPath.flaw(of: path) == nil && !Git.rejects(path)
        if isBinary {
            text.add("# \(quoted: change.key) is \(isTooLong ? "too long" : "binary"), ")
            text.add("and is \(change.verb): ")
            text.add(line: "\(values[0].count) -> \(values[1].count) bytes, which are not shown.")
            hunks = []
        } else if isEncoded || !isFile {
            let reason: String = isFile ? "has control codes" : "cannot be a file"
            text.add(line: "# \(quoted: change.key) \(reason), and is \(change.verb).")
            for line in hunks { text.add(line: "# \(Self.escaped(line))") }
            hunks = []
        }
        guard isFile else { return text }
        text.add(line: "diff --git \(name("a/")) \(name("b/"))")
        if old == nil { text.add(line: "new file mode 100644") }
        if new == nil { text.add(line: "deleted file mode 100644") }
        if isEncoded || lines.edits.isEmpty {
            text.add(BinaryPatch.index(from: old, to: new, for: git))
        }
        if isEncoded { text.add(BinaryPatch.content(from: values[0], to: values[1])) }
        if hunks.isEmpty { return text }
        text.add(line: "--- \(old == nil ? "/dev/null" : name("a/"))")
        text.add(line: "+++ \(new == nil ? "/dev/null" : name("b/"))")
        for line in hunks {
            text.add(line: isForTerminal ? Self.escaped(line) : line, isHex: false)
        }
        return text
    }

    /// Returns the lines of all hunks, without line feeds.
    private func hunks() -> [Bytes] {
        var result: [Bytes] = []
        func add(_ sign: Unicode.Scalar, _ part: ArraySlice<Bytes>) {
            for line in part {
                var text: [UInt8] = [UInt8(ascii: sign)]
                text.append(contentsOf: line)
                let isWhole = text.last == UInt8(ascii: "\n")
                if isWhole { text.removeLast() }
                result.append(Bytes(text))
                if !isWhole { result.append(Bytes("\\ No newline at end of file")) }
            }
        }
        func range(_ lines: Range<Int>) -> String {
            "\(lines.lowerBound + (lines.isEmpty ? 0 : 1))"
                + (lines.count == 1 ? "" : ",\(lines.count)")
        }
        var rest = lines.edits[...]
        while let first = rest.first {
            let close = zip(rest, rest.dropFirst()).prefix {
                $1.old.lowerBound - $0.old.upperBound <= 2 * Self.contextLines
            }
            let edits = rest.prefix(close.count + 1)
            let last = close.last?.1 ?? first
            rest = rest.dropFirst(edits.count)
            let before = min(Self.contextLines, first.old.lowerBound)
            let after = min(Self.contextLines, lines.old.count - last.old.upperBound)
            let old = first.old.lowerBound - before..<last.old.upperBound + after
            let new = first.new.lowerBound - before..<last.new.upperBound + after
            result.append(Bytes("@@ -\(range(old)) +\(range(new)) @@"))
            var next = old.lowerBound
            for edit in edits {
                add(" ", lines.old[next..<edit.old.lowerBound])
                add("-", lines.old[edit.old])
                add("+", lines.new[edit.new])
                next = edit.old.upperBound
            }
            add(" ", lines.old[next..<old.upperBound])
        }
        return result
    }

    // MARK: Control codes

    /// Returns whether a line can neither control a terminal, nor reorder or cover text. It may
    /// have tabs, a carriage return at its end, and text in an encoding such as GBK.
    private static func isHarmless(_ line: Bytes) -> Bool {
        line.withUnsafeBytes { whole in
            let text = UnsafeRawBufferPointer(rebasing: whole.dropLast(whole.last == 13 ? 1 : 0))
            var isHarmless = !text.contains { $0 < 32 && $0 != 9 || $0 == 127 }
            UTF8Text.split(text) { scalar in
                scalar < 0xA0 || 0x202A...0x202E ~= scalar || 0x2066...0x2069 ~= scalar
            } _: { _, irregular in
                if case .invalid(0xA0...)? = irregular { return }
                if irregular != nil { isHarmless = false }
            }
            return isHarmless
        }
    }

    private static func escaped(_ line: Bytes) -> Bytes {
        var text: [UInt8] = []
        GoString.escapeInvisible(line, into: &text)
        return Bytes(text)
    }

    /// Returns the path after `side`, quoted as git does it if it has unusual characters.
    private func name(_ side: String) -> OutputText {
        let path = git.folder + self.path
        let isVisible = Self.escaped(path) == path
        var text = Array(side.utf8)
        var isQuoted = false
        for byte in path.array {
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"): text += [UInt8(ascii: "\\"), byte]
            case 32..<127: text.append(byte)
            case 128... where isVisible: text.append(byte)
            default: text += "\\\(String(byte, radix: 8, width: 3))".utf8
            }
            if byte == UInt8(ascii: " ") { isQuoted = true }
        }
        if text.count > side.utf8.count + path.count { isQuoted = true }
        return isQuoted ? "\"\(Bytes(text))\"" : "\(Bytes(text))"
    }
}

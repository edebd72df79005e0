//  What `diff` prints, and what `import` and `undo` show before their question.

import EtcdToolSupport
import Glibc
import RuntimeCore

/// The patches of all changes, or of as many as a person will read.
struct Preview {
    private static let linesMax = 1_000
    private static let bytesMax = 256 << 10
    /// After so many patches have turned out too long, the room is taken to be used up.
    private static let missesMax = 100

    private(set) var text = OutputText()

    /// - Parameters:
    ///   - prefix: the start of all keys, which is not part of the names of their files.
    ///   - git: its folder takes the place of the prefix in these names.
    ///   - isWhole: if false, a patch that does not fit is left out and counted.
    init(
        _ changes: [UndoChange], below prefix: Bytes, in git: Git = Git(), isWhole: Bool,
        isForTerminal: Bool = isatty(STDOUT_FILENO) == 1
    ) {
        let progress = ProgressLine("comparing the values", of: changes.count, unit: "keys")
        defer { progress.finish() }
        var linesLeft = Self.linesMax
        var misses = 0
        var omitted = (keys: 0, added: 0, removed: 0)
        var names = OutputText()
        for (place, change) in changes.enumerated() {
            progress.advance(to: place, of: changes.count)
            let patch = Patch(change, below: prefix, in: git)
            if isWhole {
                text.add(patch.text(isForTerminal: isForTerminal))
                continue
            }
            let added = patch.counts.added
            let removed = patch.counts.removed
            // Most patches have at least four lines of headers.
            if added + removed + 4 <= linesLeft, misses < Self.missesMax {
                let part = patch.text(isForTerminal: isForTerminal)
                let count = part.bytes.count { $0 == UInt8(ascii: "\n") }
                if count <= linesLeft, text.bytes.count + part.bytes.count <= Self.bytesMax {
                    text.add(part)
                    linesLeft -= count
                    continue
                }
                misses += 1
            }
            if omitted.keys < UndoPlan.linesMax {
                names.add(
                    line: "#   \(quoted: change.key) is \(change.verb): +\(added) -\(removed)")
            }
            omitted = (omitted.keys + 1, omitted.added + added, omitted.removed + removed)
        }
        if omitted.keys == 0 { return }
        text.add("# Not shown: \(omitted.keys) of \(changes.count) keys, with \(omitted.added) ")
        text.add(line: "added and \(omitted.removed) removed lines. --dry-run shows all.")
        text.add(names)
        if omitted.keys > UndoPlan.linesMax {
            text.add(line: "#   and \(omitted.keys - UndoPlan.linesMax) more")
        }
    }
}

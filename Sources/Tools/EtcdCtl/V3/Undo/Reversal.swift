//  `undo --revision`: reverts some revisions, as `git revert` reverts commits.

import CommandLineParser
import EtcdProto
import EtcdToolSupport
import RuntimeCore

/// The target state of an undo that reverts some revisions and keeps all other changes.
struct Reversal: Sendable {
    /// The keys that the revisions have changed, as they were before.
    private(set) var wanted: KeySet
    let start: UndoPlan.Start

    /// - Parameters:
    ///   - old: the keys just before the revisions.
    ///   - events: those of the revisions and all later ones, in their order.
    /// - Returns: `nil` if the revisions have no events.
    init?(of revisions: ClosedRange<Int64>, old: KeySet, events: [Event]) {
        var touched: Set<Bytes> = []
        var found: Set<Bytes> = []
        for event in events {
            guard let key = event.kv?.key else { continue }
            let isTakenBack = revisions.contains(event.revision)
            if isTakenBack { touched.insert(key) }
            if isTakenBack, event.type == .delete {
                found.remove(key)
            } else if touched.contains(key) {
                found.insert(key)
            }
        }
        if touched.isEmpty { return nil }
        wanted = KeySet(revision: old.revision)
        for key in touched { wanted.pairs[key] = old.pairs[key] }
        wanted.absent = touched.filter { old.pairs[$0] == nil }
        start = UndoPlan.Start(revision: revisions.upperBound, found: found)
    }

    /// Parses `5`, `5..9`, or `5-9` as `history` lists a series.
    static func revisions(_ text: String) throws(ToolError) -> ClosedRange<Int64> {
        let parts = text.replacing("..", with: "-")
            .split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count <= 2, let first = Int64(parts[0]),
            let last = Int64(parts[parts.count - 1]), 0 < first, first <= last
        else {
            throw .arguments(
                "--revision \"\(text)\" is not a revision such as 42, or the first and the last "
                    + "one of a range such as 42..50. For a time, use --to.")
        }
        return first...last
    }

    /// Returns the command line that takes back some revisions.
    ///
    /// - Parameter flags: those that select the keys, each after a blank.
    static func command(
        _ revisions: ClosedRange<Int64>, key: Bytes, flags: String, _ invocation: ToolInvocation
    ) -> String {
        let options = "--revision \(text(of: revisions))"
        return key.text.hasPrefix("-") || ["true", "false"].contains(key.text.lowercased())
            ? invocation.suggestion("undo\(flags) \(options)") + " -- \(key.shellText)"
            : invocation.suggestion("undo\(flags) \(key.shellText) \(options)")
    }

    /// Such as `revision 5` or `revisions 5..9`.
    static func name(of revisions: ClosedRange<Int64>) -> String {
        (revisions.count == 1 ? "revision " : "revisions ") + text(of: revisions)
    }

    /// The value of `--revision`.
    static func text(of revisions: ClosedRange<Int64>) -> String {
        "\(revisions.lowerBound)" + (revisions.count == 1 ? "" : "..\(revisions.upperBound)")
    }
}

//  The changes of many keys, summed up for `history`.

import EtcdProto
import RuntimeCore

/// One line of `history` for a prefix: the keys that a revision, or a series of similar revisions,
/// has created, changed or deleted.
struct ChangeSummary: Sendable {
    enum Kind: String, CaseIterable {
        case deleted, changed, created

        init(_ event: Event) {
            self = event.type == .delete ? .deleted : event.kv?.version == 1 ? .created : .changed
        }
    }

    /// A series of more revisions than this is summarized in one line.
    private static let seriesMax = 50
    /// The longest pause between two revisions of one series.
    static let pauseMillisecondsMax: Int64 = 2_000
    private static let namesMax = 3

    let kind: Kind
    /// Whether all of the keys were written with a lease, which may explain a later deletion.
    let hasLeases: Bool
    let first: RevisionTime
    private(set) var lastRevision: Int64
    /// The keys, sorted and without duplicates.
    private(set) var keys: [Bytes]

    /// Returns one summary for each revision and kind of change. A long series of similar
    /// revisions, as a script writes them, becomes a single summary for each author.
    ///
    /// - Parameters:
    ///   - events: in the order of their revisions.
    ///   - times: the time of each revision for which it is known.
    static func all(of events: [Event], times: [Int64: RevisionTime]) -> [ChangeSummary] {
        var series: [[ChangeSummary]] = []
        var rest = events[...]
        while let revision = rest.first?.revision {
            let part = rest.prefix { $0.revision == revision }
            rest = rest.dropFirst(part.count)
            for kind in Kind.allCases {
                let pairs = part.filter { Kind($0) == kind }.compactMap(\.kv)
                let keys = pairs.map(\.key).sorted()
                if keys.isEmpty { continue }
                let change = ChangeSummary(
                    kind: kind, hasLeases: pairs.allSatisfy { $0.lease != 0 },
                    first: times[revision] ?? RevisionTime(revision: revision, time: 0),
                    lastRevision: revision, keys: keys)
                if series.last?.last?.isContinued(by: change) != true { series.append([]) }
                series[series.count - 1].append(change)
            }
        }
        return series.flatMap { changes in
            Dictionary(grouping: changes, by: \.first.author).values.flatMap(summed)
                .sorted { $0.first.revision < $1.first.revision }
        }
    }

    /// Sums up the changes of one author in a series, if they are many.
    private static func summed(_ changes: [ChangeSummary]) -> [ChangeSummary] {
        guard changes.count > seriesMax, var sum = changes.first else { return changes }
        sum.lastRevision = changes[changes.count - 1].lastRevision
        sum.keys = Set(changes.flatMap(\.keys)).sorted()
        return [sum]
    }

    /// Returns whether `next` belongs to the same series. A different number of keys ends a series,
    /// so that a large change is never hidden among small ones.
    private func isContinued(by next: ChangeSummary) -> Bool {
        kind == next.kind && hasLeases == next.hasLeases && keys.count == next.keys.count
            && (first.time == 0 || next.first.time - first.time <= Self.pauseMillisecondsMax)
    }

    /// The revision or the range of revisions, such as `5` or `5-1804`.
    var revisionText: String {
        "\(first.revision)" + (lastRevision > first.revision ? "-\(lastRevision)" : "")
    }

    /// The description of the change, such as `2 keys deleted: "a", "b"`.
    var text: OutputText {
        let shown = keys.count > Self.namesMax ? [keys[0], keys[keys.count - 1]] : keys
        let names = shown.map { key -> OutputText in "\(quoted: key)" }
        let separator: String = keys.count > Self.namesMax ? " ... " : ", "
        let noun: String = keys.count == 1 ? "key" : "keys"
        let verb: String = kind.rawValue + (hasLeases ? " with a lease" : "")
        return "\(keys.count) \(noun) \(verb): \(names, separator: separator)"
    }
}

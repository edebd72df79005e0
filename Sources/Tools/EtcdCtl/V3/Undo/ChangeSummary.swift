//  The changes of many keys, summed up for `history`.

import EtcdProto
import RuntimeCore

/// What one revision, or a series of similar ones, has done to some keys.
struct ChangeSummary: Sendable {
    enum Kind: String, CaseIterable {
        case deleted, changed, created

        init(_ event: Event) {
            self = event.type == .delete ? .deleted : event.kv?.version == 1 ? .created : .changed
        }
    }

    /// The most revisions of a series that are listed one by one.
    private static let seriesMax = 50
    /// A longer pause ends a series.
    static let pauseMillisecondsMax: Int64 = 2_000
    private static let namesMax = 3

    let kind: Kind
    /// Whether all keys have got a lease, which may explain a later deletion.
    let hasLeases: Bool
    let first: RevisionTime
    private(set) var lastRevision: Int64
    /// In their order, without repetitions.
    private(set) var keys: [Bytes]

    /// Returns an entry for each revision and kind, or for each long series such as a script makes.
    ///
    /// - Parameters:
    ///   - events: in the order of their revisions.
    ///   - times: by revision, as far as they are known.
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
        return series.flatMap { changes -> [ChangeSummary] in
            guard changes.count > seriesMax, var sum = changes.first else { return changes }
            sum.lastRevision = changes[changes.count - 1].lastRevision
            sum.keys = Set(changes.flatMap(\.keys)).sorted()
            return [sum]
        }
    }

    /// A change of another size ends a series, so that a large one is never hidden in small ones.
    private func isContinued(by next: ChangeSummary) -> Bool {
        kind == next.kind && hasLeases == next.hasLeases && keys.count == next.keys.count
            && (first.time == 0 || next.first.time - first.time <= Self.pauseMillisecondsMax)
    }

    /// Such as `5` or `5-1804`.
    var revisionText: String {
        "\(first.revision)" + (lastRevision > first.revision ? "-\(lastRevision)" : "")
    }

    /// Such as `2 keys deleted: "a", "b"`.
    var text: OutputText {
        let shown = keys.count > Self.namesMax ? [keys[0], keys[keys.count - 1]] : keys
        let names = shown.map { key -> OutputText in "\(quoted: key)" }
        let separator: String = keys.count > Self.namesMax ? " ... " : ", "
        let noun: String = keys.count == 1 ? "key" : "keys"
        let verb: String = kind.rawValue + (hasLeases ? " with a lease" : "")
        return "\(keys.count) \(noun) \(verb): \(names, separator: separator)"
    }
}

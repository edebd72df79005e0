//  The changes for which `history` suggests an undo.

import EtcdProto
import RuntimeCore

/// A probable mistake: a burst of revisions that have deleted or overwritten keys without a lease.
///
/// Unrelated revisions may lie between those of the burst. Still, an undo of `revisions`, limited
/// to `prefix` if there is one, changes only keys that the burst has changed.
struct Loss: Sendable {
    /// If times are not known, a gap of more revisions than this ends a burst of deletions.
    private static let pauseRevisionsMax: Int64 = 10
    /// The longest pause within a burst that spans several directories. Scripts are faster than
    /// this, and people are slower.
    private static let scriptPauseMillisecondsMax: Int64 = 750
    private static let namesMax = 10

    private let kind: ChangeSummary.Kind
    private(set) var revisions: ClosedRange<Int64>
    /// A prefix that excludes the keys of the unrelated revisions within `revisions`; `nil` if
    /// there are none.
    private(set) var prefix: Bytes?
    /// Whether the history has other bursts, which the suggested undo does not cover.
    private(set) var isOneOfSeveral = false
    private var keys: Set<Bytes> = []
    /// The keys that the same revisions have created.
    private var created: Set<Bytes> = []
    private let firstKey: Bytes
    /// How many leading bytes all keys of the burst's revisions share with `firstKey`.
    private var shared = Int.max
    /// The longest prefix, in bytes, that a key of an unrelated revision shares with `firstKey`; -1
    /// if there is no such key.
    private var foreign = -1

    private init(kind: ChangeSummary.Kind, revision: Int64, firstKey: Bytes) {
        self.kind = kind
        revisions = revision...revision
        self.firstKey = firstKey
    }

    /// A description of all keys that an undo would change, such as `2 keys deleted: "a", "b"; 1
    /// created: "c"`.
    var text: OutputText {
        let noun: String = keys.count == 1 ? "key" : "keys"
        let verb: String = kind == .deleted ? "deleted" : "changed"
        let lost: OutputText = "\(keys.count) \(noun) \(verb)\(Self.names(of: keys))"
        return created.isEmpty
            ? lost : "\(lost); \(created.count) created\(Self.names(of: created))"
    }

    /// Returns whether an undo of the burst would select the key of an event.
    func covers(_ event: Event) -> Bool { event.kv?.key.hasPrefix(prefix ?? .empty) == true }

    /// Returns a list of the keys if they are few, and otherwise of their directories.
    private static func names(of keys: Set<Bytes>) -> OutputText {
        let isFew = keys.count <= namesMax
        let names = isFew ? keys : Set(keys.map(directory))
        if names.count > namesMax { return " in \(names.count) directories" }
        let lead: String = isFew ? ": " : " in "
        let quoted = names.sorted().map { name -> OutputText in "\(quoted: name)" }
        return "\(lead)\(quoted, separator: ", ")"
    }

    /// The key up to its last slash.
    private static func directory(of key: Bytes) -> Bytes {
        key.prefix(key.array.lastIndex(of: UInt8(ascii: "/")).map { $0 + 1 } ?? 0)
    }

    /// Returns the burst with the most keys, or `nil` if there is none. Of equally large bursts it
    /// returns the last, except that it prefers a deletion to later overwrites of other keys.
    /// Ignores a burst whose keys have all changed again, because its undo would restore nothing.
    ///
    /// - Parameters:
    ///   - events: in the order of their revisions.
    ///   - leased: the keys that had a lease before the first event.
    ///   - mayNarrow: whether the result may have a `prefix`. If not, any unrelated revision ends a
    ///     burst.
    ///   - repairs: revisions in which no mistake ends.
    static func largest(
        in events: [Event], leased: Set<Bytes> = [], times: [Int64: RevisionTime], mayNarrow: Bool,
        except repairs: [ClosedRange<Int64>] = []
    ) -> Loss? {
        var bursts: [Loss] = []
        var open: [ChangeSummary.Kind: Int] = [:]
        var leased = leased
        var lastChanges: [Bytes: Int64] = [:]
        var rest = events[...]
        while let revision = rest.first?.revision {
            let part = rest.prefix { $0.revision == revision }
            rest = rest.dropFirst(part.count)
            var touched: [Bytes] = []
            var lost: [Bytes] = []
            var kind = ChangeSummary.Kind.deleted
            for event in part {
                guard let pair = event.kv else { continue }
                lastChanges[pair.key] = revision
                let own = ChangeSummary.Kind(event)
                let hadLease = leased.remove(pair.key) != nil
                if pair.lease != 0 { leased.insert(pair.key) }
                let wasPermanent = !hadLease && own != .created
                // An undo skips the keys that belong to leases.
                guard wasPermanent || own != .deleted && pair.lease == 0 else { continue }
                touched.append(pair.key)
                if wasPermanent { lost.append(pair.key) }
                if wasPermanent, own == .changed { kind = .changed }
            }
            for (other, place) in open where lost.isEmpty || other != kind {
                bursts[place].pass(touched, mayNarrow: mayNarrow)
            }
            guard let first = lost.first else { continue }
            if let place = open[kind], bursts[place].continues(at: revision, touched, times) {
                bursts[place].add(revision, lost, touched)
            } else {
                open[kind] = bursts.count
                bursts.append(Loss(kind: kind, revision: revision, firstKey: first))
                bursts[bursts.count - 1].add(revision, lost, touched)
            }
        }
        bursts.removeAll { burst in repairs.contains { $0.contains(burst.revisions.upperBound) } }
        let restorable = bursts.filter { burst in
            burst.keys.contains { burst.revisions.contains(lastChanges[$0] ?? 0) }
        }
        var largest = restorable.reduce(nil) { (best: Loss?, next: Loss) -> Loss? in
            guard let best, best.keys.count >= next.keys.count else { return next }
            let isLikelier =
                best.kind == .deleted && next.kind == .changed && best.keys != next.keys
            return best.keys.count > next.keys.count || isLikelier ? best : next
        }
        largest?.isOneOfSeveral = bursts.count > 1
        return largest
    }

    /// Returns whether a revision belongs to this burst. Most overwrites are intended, so they
    /// continue a burst only within one directory, and only if their times are known.
    private func continues(
        at revision: Int64, _ touched: [Bytes], _ times: [Int64: RevisionTime]
    ) -> Bool {
        let last = revisions.upperBound
        let before = times[last]?.time ?? 0
        let now = times[revision]?.time ?? 0
        let length = shared(with: touched)
        let staysInDirectory = length >= Self.directory(of: firstKey).count
        let pauseMax =
            staysInDirectory ? ChangeSummary.pauseMillisecondsMax : Self.scriptPauseMillisecondsMax
        let isSoon =
            before > 0 && now > 0
            ? now - before <= pauseMax
            : kind == .deleted && revision - last <= Self.pauseRevisionsMax
        return isSoon && length > foreign && (kind == .deleted || staysInDirectory)
            && !touched.contains(where: keys.contains)
    }

    private mutating func add(_ revision: Int64, _ lost: [Bytes], _ touched: [Bytes]) {
        revisions = revisions.lowerBound...revision
        keys.formUnion(lost)
        created.formUnion(touched.filter { !keys.contains($0) })
        created.subtract(lost)
        shared = shared(with: touched)
        if foreign >= 0 { prefix = firstKey.prefix(shared) }
    }

    /// Notes the keys of a revision that is not part of the burst.
    private mutating func pass(_ others: [Bytes], mayNarrow: Bool) {
        for key in others { foreign = mayNarrow ? max(foreign, commonLength(key)) : .max }
    }

    private func shared(with others: [Bytes]) -> Int {
        others.reduce(shared) { min($0, commonLength($1)) }
    }

    /// Returns how many leading bytes `key` shares with `firstKey`. It stops at a zero byte, which
    /// a command-line argument cannot contain.
    private func commonLength(_ key: Bytes) -> Int {
        zip(firstKey.array, key.array).prefix(while: { $0.0 == $0.1 && $0.0 != 0 }).count
    }
}

//  What a member remembers about damage and repairs across restarts.

import Raft
package import RuntimeCore

/// The content of `member/repair`: lines of a name and a value.
package struct RepairRecord: Sendable, Equatable {
    package enum Phase: String, Sendable {
        case idle
        /// The database of a peer is taking the place of the damaged one.
        case installing
        /// The database has been moved aside, and the member is applying its whole log.
        case rebuilding
        /// All files are being moved aside. Those that remain must not be used.
        case emptying
        /// The files are sound, and the member is catching up.
        case returning
    }

    /// Damage in the present files, with which the member must not start.
    package internal(set) var damage: StorageDamage?
    package internal(set) var phase = Phase.idle
    /// The number of repairs that have begun, which names the folder of the last one.
    package internal(set) var count: UInt32 = 0
    /// When the recent repairs began, in Unix seconds.
    package internal(set) var times: [Int] = []
    /// The applied index of a peer's database, which the log may not have reached yet.
    var fetchedIndex: LogIndex?
    /// What this member and its peers hold, while it waits because the two do not fit together.
    package internal(set) var conflict: String?
    /// Whether intact files have been ahead of a running cluster. That cluster may overtake them,
    /// but does not get their writes by it.
    package internal(set) var wasAhead = false

    /// Returns the times within a day of `now`, in both directions because clocks can be wrong.
    package func recentTimes(at now: Int) -> [Int] {
        times.filter { (now - 86_400...now + 86_400).contains($0) }
    }

    /// Whether a repair may begin, or an interrupted one continue.
    package func allowsRepair(limit: Int, at now: Int) -> Bool {
        phase == .installing || recentTimes(at: now).count < limit
    }

    /// Whether the finding only shows that a rebuilt database has not reached the last snapshot.
    package func isInterruptedRebuild(_ damage: StorageDamage) -> Bool {
        phase == .rebuilding && damage.part == .database && damage.evidence == .mismatch
    }

    var text: String {
        var lines = ["phase \(phase.rawValue)", "count \(count)"] + times.map { "time \($0)" }
        if let fetchedIndex { lines.append("fetched \(fetchedIndex)") }
        if let conflict { lines.append("conflict \(conflict)") }
        if wasAhead { lines.append("ahead") }
        if let damage {
            lines.append("evidence \(damage.evidence.text)")
            lines.append("\(damage.part.rawValue) \(damage)")
        }
        return lines.map { $0.replacing("\n", with: " ") + "\n" }.joined()
    }
}

extension RepairRecord {
    /// Skips invalid lines, because this file is on the failing disk, too.
    init(text: String) {
        // The one that permits least.
        var evidence = StorageDamage.Evidence.mismatch
        for line in text.split(separator: "\n") {
            let name = String(line.prefix { $0 != " " })
            let value = String(line.dropFirst(name.count + 1))
            switch name {
            case "phase": phase = Phase(rawValue: value) ?? .idle
            case "count": count = UInt32(value) ?? 0
            case "time": if let time = Int(value) { times.append(time) }
            case "fetched": fetchedIndex = UInt64(value).map { LogIndex($0) }
            case "conflict": conflict = value
            case "ahead": wasAhead = true
            case "evidence": evidence = StorageDamage.Evidence(text: value) ?? evidence
            default:
                if let part = StorageDamage.Part(rawValue: name) {
                    damage = StorageDamage(part, value, evidence: evidence)
                }
            }
        }
    }
}

extension StorageDamage.Evidence {
    /// Only a start finds the end of a log invalid or short, and each start does so anew.
    fileprivate var text: String {
        switch self {
        case .unreadable: "unreadable"
        case .invalidEnd, .shortLog, .mismatch: "mismatch"
        case .peers(let term, let index): "peers \(term) \(index)"
        }
    }

    fileprivate init?(text: String) {
        let numbers = text.split(separator: " ").compactMap { UInt64($0) }
        if text == Self.unreadable.text {
            self = .unreadable
        } else if text.hasPrefix("peers"), numbers.count == 2 {
            self = .peers(term: numbers[0], index: numbers[1])
        } else {
            return nil
        }
    }
}

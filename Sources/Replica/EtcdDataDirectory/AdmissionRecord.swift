//  What a member remembers across restarts about joins and repairs (Admission.md, "The record").

package import EtcdMembership
import EtcdWAL
package import Raft
package import RuntimeCore

/// The state of a join or a repair that must survive a restart, stored in the file
/// `member/admission`. A voter that has never been repaired has no such file.
package struct AdmissionRecord: Sendable, Equatable {
    /// How far a repair has come, so that the next startup can continue it after a crash.
    package enum Phase: String, Sendable {
        case idle
        /// The database of a peer is taking the place of the corrupted one.
        case installing
        /// The database has been moved aside, and the member is applying its whole WAL.
        case rebuilding
        /// All files are being moved aside. Those that remain must not be used.
        case emptying
        /// The files are intact, and the member is catching up.
        case returning
    }

    /// Why a member neither votes nor campaigns until it has caught up.
    package enum Abstention: String, Sendable {
        /// Invalid bytes have followed the last record of its WAL. They may have replaced records.
        case tornTail = "torn-tail"
        /// Its WAL is empty, or ends before entries that the member has had.
        case lostEntries = "lost-entries"
    }

    /// The random number from which the member derives the ID that it offers for a bootstrap. It is
    /// deleted before the member can vote, so its presence proves that this ID has never voted.
    package var founder: UInt64?
    /// Whether the member has added itself to the cluster, and is still a learner. Only such a
    /// learner promotes itself.
    package var hasAddedItself = false
    package var rejoin: Rejoin?
    package var replacement: Replacement?
    /// Corruption that was found in the current files. The member must not start with them.
    package var corruption: StorageCorruption?
    package internal(set) var phase = Phase.idle
    /// The number of repairs that have begun. The last repair's files are in
    /// `member/damaged/COUNT`.
    package internal(set) var count: UInt32 = 0
    /// When the recent repairs began, in Unix seconds.
    package internal(set) var times: [Int] = []
    /// The applied index of a database that may be ahead of the WAL. That is a database from a
    /// peer, or the member's own database if the WAL has lost its end.
    package var fetchedIndex: LogIndex?
    package var abstention: Abstention? { didSet { abstentionIndex = nil } }
    /// The applied index when the member last stopped voting. If etcd has applied later entries in
    /// this data directory, it has voted as the member, and the abstention is over.
    package var abstentionIndex: LogIndex?
    /// A description of the member's data and its peers' data when they conflicted, for `diagnose`.
    /// While it is set, each startup compares the data again before it accepts a snapshot.
    package var conflict: String?
    /// Whether a run has ended with the removal of the member, which has not served since.
    package var wasRemoved = false
    /// The members that a majority has contradicted in each part, while this member is one of them.
    package var verdict: [DataPart: [MemberID]] = [:]

    package init() {}

    /// Whether the fields are one of the combinations that the admission handles.
    var isValid: Bool {
        let offersOrReturns = founder == nil || rejoin == nil
        let knowsItsPlace = phase != .emptying || rejoin != nil
        let hasOwnEvidence =
            phase == .emptying
            || corruption?.evidence != .superseded && corruption?.evidence != .shortLog
        return offersOrReturns && knowsItsPlace && hasOwnEvidence
    }

    /// Returns the times within a day of `now`, in both directions because clocks can be wrong.
    func recentTimes(at now: Int) -> [Int] {
        times.filter { (now - 86_400...now + 86_400).contains($0) }
    }

    /// Whether a repair may begin, or an interrupted one continue.
    package func allowsRepair(limit: Int, at now: Int) -> Bool {
        phase == .installing || recentTimes(at: now).count < limit
    }

    /// Whether this corruption only means that an interrupted rebuild of the database has not
    /// reached the last snapshot yet.
    package func isInterruptedRebuild(_ corruption: StorageCorruption) -> Bool {
        phase == .rebuilding && corruption.part == .database && corruption.evidence == .mismatch
    }
}

/// What a member that has given up its data needs to rejoin its cluster under a new ID. It is
/// recorded until the member is a voter or learner again, as before.
///
/// With this record, a startup without a WAL replaces the former member, whatever the bootstrap
/// settings are. It never bootstraps a cluster, and sends its peers no offer to bootstrap one.
package struct Rejoin: Sendable, Hashable {
    /// The ID to replace. With `.none`, the member replaces any member with its name, or else joins
    /// as an additional one.
    package let formerID: MemberID
    package let clusterID: UInt64
    /// The peer URLs of the other members.
    package let peerURLs: [String]
    /// Whether the member is to remain a learner.
    package var isLearner: Bool
    /// Whether that learner had added itself, so that its settings still decide its promotion.
    package var hadAddedItself: Bool = false
    /// Whether this member may have changed the membership already. If not, and the former member
    /// is missing, an operator has removed it.
    package var hasBegun = false

    package init(formerID: MemberID, clusterID: UInt64, peerURLs: [String], isLearner: Bool) {
        self.formerID = formerID
        self.clusterID = clusterID
        self.peerURLs = peerURLs
        self.isLearner = isLearner
    }
}

/// The member that `--replace` named when the replacement began. It is recorded from before the
/// first membership change until the new member is a voter. Only this ID is removed, because the
/// name may belong to another member by then.
package struct Replacement: Sendable, Hashable {
    /// The value of `--replace`.
    package let setting: String
    package let lost: MemberID
    /// The number of voters when the replacement is complete.
    let voters: Int

    package init(setting: String, lost: MemberID, voters: Int) {
        self.setting = setting
        self.lost = lost
        self.voters = voters
    }

    /// Whether a removed voter has not been replaced yet: the cluster has fewer voters than the
    /// record expects, or an even number of them.
    package static func hasVacancy(among members: [Member], after record: Replacement?) -> Bool {
        let voters = members.count { !$0.isLearner }
        return voters < record?.voters ?? 0 || voters.isMultiple(of: 2)
    }
}

extension DataDirectory {
    /// The file of the `AdmissionRecord`.
    package var admission: String { "\(member)/admission" }
}

// MARK: The file

extension AdmissionRecord {
    /// Returns an empty record if there is no file, and `nil` if the file fails its checksum.
    package static func read(from directory: DataDirectory, in files: any FileSystem)
        throws(FileError) -> AdmissionRecord?
    {
        guard try files.info(directory.admission) != nil else { return AdmissionRecord() }
        let text = String(decoding: try files.contents(of: directory.admission), as: UTF8.self)
        let content = text.drop { $0 != "\n" }.dropFirst()
        return text == withChecksum(content) ? AdmissionRecord(NamedLines(text: content)) : nil
    }

    /// Replaces the file atomically and durably. Deletes it if the record is empty; the file
    /// must then exist.
    func write(to directory: DataDirectory, in files: any FileSystem) throws(FileError) {
        let path = directory.admission
        if self == AdmissionRecord() {
            try files.remove(path)
            return try files.syncDirectory(directory.member)
        }
        try files.createDirectory(directory.member, permissions: 0o700)
        if try files.info(path) == nil { try files.syncAncestors(of: directory.member) }
        try files.replaceAtomically(
            path, temporary: "\(path).tmp", with: Array(Self.withChecksum(lines.text).utf8),
            permissions: 0o600)
    }

    private static func withChecksum(_ content: some StringProtocol) -> String {
        "crc32c \(CRC32C.extend(0, with: Bytes(String(content))))\n\(content)"
    }

    private var lines: NamedLines {
        var lines = NamedLines()
        lines.add("founder", founder)
        lines.add("added-itself", hasAddedItself)
        if let rejoin {
            lines.add("former-id", rejoin.formerID.rawValue)
            lines.add("former-cluster", rejoin.clusterID)
            for url in rejoin.peerURLs { lines.add("former-peer", url) }
            lines.add("former-learner", rejoin.isLearner)
            lines.add("former-added-itself", rejoin.hadAddedItself)
            lines.add("has-begun", rejoin.hasBegun)
        }
        lines.add("replace", replacement?.setting)
        lines.add("replace-id", replacement?.lost.rawValue)
        lines.add("replace-voters", replacement?.voters)
        lines.add("damage", corruption)
        lines.add("damage-part", corruption?.part.rawValue)
        lines.add("unreadable", corruption.map { $0.evidence == .unreadable })
        lines.add("phase", phase.rawValue)
        lines.add("repairs", count)
        for time in times { lines.add("repair-time", time) }
        lines.add("fetched", fetchedIndex?.rawValue)
        lines.add("conflict", conflict)
        lines.add("abstains", abstention?.rawValue)
        lines.add("abstains-at", abstentionIndex?.rawValue)
        lines.add("was-removed", wasRemoved)
        for part in DataPart.allCases {
            for id in verdict[part] ?? [] {
                lines.add("outvoted", "\(id.rawValue) \(part.rawValue)")
            }
        }
        return lines
    }

    private init(_ lines: NamedLines) {
        founder = lines["founder"]
        hasAddedItself = lines["added-itself"] ?? false
        if let id: UInt64 = lines["former-id"] {
            rejoin = Rejoin(
                formerID: MemberID(id), clusterID: lines["former-cluster"] ?? 0,
                peerURLs: lines.all("former-peer"), isLearner: lines["former-learner"] ?? false)
            rejoin?.hadAddedItself = lines["former-added-itself"] ?? false
            rejoin?.hasBegun = lines["has-begun"] ?? false
        }
        if let id: UInt64 = lines["replace-id"] {
            replacement = Replacement(
                setting: lines["replace"] ?? "", lost: MemberID(id),
                voters: lines["replace-voters"] ?? 0)
        }
        if let part = StorageCorruption.Part(rawValue: lines["damage-part"] ?? "") {
            let evidence: StorageCorruption.Evidence =
                lines["unreadable"] == true ? .unreadable : .mismatch
            corruption = StorageCorruption(part, lines["damage"] ?? "", evidence: evidence)
        }
        phase = Phase(rawValue: lines["phase"] ?? "") ?? .idle
        count = lines["repairs"] ?? 0
        times = lines.all("repair-time").compactMap { Int($0) }
        fetchedIndex = (lines["fetched"] as UInt64?).map { LogIndex($0) }
        conflict = lines["conflict"]
        abstention = Abstention(rawValue: lines["abstains"] ?? "")
        abstentionIndex = (lines["abstains-at"] as UInt64?).map { LogIndex($0) }
        wasRemoved = lines["was-removed"] ?? false
        for words in lines.all("outvoted").map({ $0.split(separator: " ", maxSplits: 1) }) {
            // Format 3 names neither a member nor a part.
            let part: DataPart = DataPart(rawValue: String(words.last ?? "")) ?? .keys
            verdict[part, default: []].append(MemberID(UInt64(words.first ?? "") ?? 0))
        }
    }
}

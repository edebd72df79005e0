//  The one question that a member asks its peers, and their response (Admission.md, "The
//  question").

package import EtcdDataDirectory
package import EtcdMembership
package import EtcdReplica
package import Raft
import RuntimeCore

/// Whom a member asks, and as which member.
package struct Question: Sendable, Hashable {
    package let urls: [String]
    /// `.none` and 0 if the caller has no ids.
    package let member: MemberID
    package let clusterID: UInt64
    /// Whether to find out if an etcd runs as `member`. That takes a request which etcd logs.
    package let identifiesEtcd: Bool

    package init(
        urls: [String], member: MemberID = .none, clusterID: UInt64 = 0,
        identifiesEtcd: Bool = false
    ) {
        self.urls = urls
        self.member = member
        self.clusterID = clusterID
        self.identifiesEtcd = identifiesEtcd
    }
}

/// The responses to a `Question`.
package struct Survey: Sendable {
    /// In the order of the URLs.
    package var reports: [PeerReport] = []
    /// Why there is no response, by URL.
    package var failures: [String: String] = [:]

    package init() {}
}

/// The state of a process, as its peers see it.
package enum MemberState: String, Sendable {
    /// It has no log.
    case empty
    /// It has not decided yet whether it may vote with its files.
    case unverified
    /// Its roles run. Every etcd that responds is in this state.
    case member
    /// It may have forgotten what it has promised, and does not vote until it has caught up.
    case behind
    case stopping
    /// It is damaged, and needs the database of a peer.
    case needsDatabase
    /// It is damaged: its log ends before its database.
    case hasShortLog
    /// It is damaged, and does not vote under its id with these files.
    case needsNewID

    /// The state of a member that has stopped with this finding.
    init(_ corruption: StorageCorruption) {
        self =
            switch corruption.evidence {
            case .shortLog: .hasShortLog
            default: corruption.part == .log ? .needsNewID : .needsDatabase
            }
    }
}

/// The statement of a process that it has no cluster, and would form one.
package struct FoundingOffer: Sendable, Hashable {
    /// The id that it would have.
    let id: MemberID
    /// A hash of the expected members, of the token, and of which member the process is.
    let settings: UInt64
}

/// What the process at one peer URL says about itself. Nothing in it can be trusted to be
/// consistent.
package struct PeerReport: Sendable {
    package var url = ""
    package var state = MemberState.member
    /// A random number for each start, which distinguishes two processes with one member id; 0 for
    /// etcd.
    package var process: UInt64 = 0
    /// `.none` and 0 while no files are open.
    package var member = MemberID.none
    package var clusterID: UInt64 = 0
    /// Empty also while a new member has not received its log.
    package var members: [Member] = []
    package var removed: [MemberID] = []
    package var offer: FoundingOffer?
    package var dataSummary = DataSummary()
    /// Whether it has a leader, and a disk that takes writes. That is assumed of etcd.
    package var canWrite = true
    /// Why it waits, if it does.
    package var situation: Situation?
    /// What it knows the caller to have stored.
    package var acknowledgement: Acknowledgement?
    /// The bytes that it has received from each peer since its start.
    package var receivedBytes: [MemberID: Double] = [:]

    init() {}

    /// The report of a member of etcd, which tells nothing but its list of members.
    package init(ofEtcd cluster: RunningCluster?, at url: String) {
        self.url = url
        clusterID = cluster?.clusterID ?? 0
        members = cluster?.members ?? []
    }

    package var isEtcd: Bool { process == 0 }
    package var isRunning: Bool { state == .member && !members.isEmpty }
    /// Whether it is replacing its member, and waits for nothing but other members.
    package var isLeaving: Bool {
        (state == .needsNewID || state == .empty) && situation ?? .noMajority == .noMajority
    }

    package var cluster: RunningCluster? {
        members.isEmpty ? nil : RunningCluster(members: members, clusterID: clusterID)
    }

    /// The name of its member, or else its URL.
    var title: String { members.first { $0.peerURLs.contains(url) && $0.isStarted }?.name ?? url }

    func knowsToHaveRun(_ id: MemberID) -> Bool { cluster?.hasRun(id) == true }
}

extension [PeerReport] {
    package subscript(member: Member) -> PeerReport? { first { member.peerURLs.contains($0.url) } }
}

extension [Member] {
    var voters: [Member] { filter { !$0.isLearner } }
    var quorum: Int { voters.count / 2 + 1 }
}

// MARK: On the peer port

extension PeerReport {
    /// Followed by the id of the caller. etcd responds with 404.
    package static let path = "/members/state/"
    /// A member adopts an acknowledged term, which must be as plausible as that of a Raft message.
    private static let termLimit: UInt64 = 1 << 62

    package var text: String {
        var lines = NamedLines()
        lines.add("state", state.rawValue)
        lines.add("process", process)
        lines.add("member", member.rawValue)
        lines.add("cluster", clusterID)
        lines.add("members", String(decoding: memberListJSON(members), as: UTF8.self))
        for id in removed { lines.add("removed", id.rawValue) }
        lines.add("offer", offer?.id.rawValue)
        lines.add("offer-settings", offer?.settings)
        lines.add("history", dataSummary.lineage.text)
        lines.add("keys", dataSummary.keys)
        lines.add("revision", dataSummary.revision)
        lines.add("changed", dataSummary.changedAt)
        lines.add("term", dataSummary.end?.term.rawValue)
        lines.add("index", dataSummary.end?.index.rawValue)
        lines.add("last-term", dataSummary.lastTerm.rawValue)
        lines.add("writes", canWrite)
        lines.add("situation", situation?.rawValue)
        lines.add("your-term", acknowledgement?.term.rawValue)
        lines.add("your-index", acknowledgement?.index.rawValue)
        for (id, bytes) in receivedBytes.sorted(by: { $0.key < $1.key }) {
            lines.add("received", "\(id.rawValue) \(bytes)")
        }
        return lines.text
    }

    /// Returns `nil` if the text has no state. Ignores unknown lines.
    package init?(text: String, from url: String) {
        let lines = NamedLines(text: text)
        guard let state = MemberState(rawValue: lines["state"] ?? "") else { return nil }
        self.url = url
        self.state = state
        process = max(1, lines["process"] ?? 1)
        member = MemberID(lines["member"] ?? UInt64(0))
        clusterID = lines["cluster"] ?? 0
        members = (try? parseMemberList(Bytes(lines["members"] ?? ""))) ?? []
        removed = lines.all("removed").compactMap { UInt64($0) }.map { MemberID($0) }
        if let id: UInt64 = lines["offer"], id != 0 {
            offer = FoundingOffer(id: MemberID(id), settings: lines["offer-settings"] ?? 0)
        }
        dataSummary.lineage = LineageID(text: lines["history"] ?? "")
        dataSummary.keys = lines["keys"]
        dataSummary.revision = lines["revision"] ?? 0
        dataSummary.changedAt = max(0, lines["changed"] ?? 0)
        if let term: UInt64 = lines["term"], let index: UInt64 = lines["index"] {
            dataSummary.end = LogEnd(term: Term(term), index: LogIndex(index))
        }
        dataSummary.lastTerm = Term(lines["last-term"] ?? UInt64(0))
        canWrite = lines["writes"] ?? false
        situation = Situation(rawValue: lines["situation"] ?? "")
        if let term: UInt64 = lines["your-term"], let index: UInt64 = lines["your-index"],
            term < Self.termLimit
        {
            acknowledgement = Acknowledgement(term: Term(term), index: LogIndex(index))
        }
        for words in lines.all("received").map({ $0.split(separator: " ") }) where words.count == 2
        {
            if let id = UInt64(words[0]) { receivedBytes[MemberID(id)] = Double(words[1]) }
        }
    }
}

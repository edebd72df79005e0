//  The request with which a member asks its peers for their state, and their response
//  (Admission.md, "The question").

import EtcdBackupPolicy
package import EtcdDataDirectory
package import EtcdMembership
package import EtcdReplica
package import Raft
import RuntimeCore

/// A request for the state of the processes at some peer URLs.
package struct Question: Sendable, Hashable {
    package let urls: [String]
    /// The member ID and the cluster ID of the process that asks; `.none` and 0 if it has none yet.
    package let member: MemberID
    package let clusterID: UInt64
    /// Whether to find out if a process of etcd runs as `member`. That needs an extra request,
    /// which appears in etcd's log.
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
    /// The process has no WAL.
    case empty
    /// The process has opened its files, but has not decided yet whether it may vote with them.
    case unverified
    /// The replica runs. Every process of etcd that responds is reported in this state.
    case member
    /// The member may have lost votes or entries, and does not vote until it has caught up.
    case behind
    case stopping
    /// The member's database is corrupted, and it needs the database of a peer.
    case needsDatabase
    /// The member's WAL ends before the last entry that its database has applied.
    case hasShortLog
    /// The member's WAL is corrupted, so it must not vote under its current ID again.
    case needsNewID

    /// Returns the state of a member that has stopped because of this corruption.
    init(_ corruption: StorageCorruption) {
        self =
            switch corruption.evidence {
            case .shortLog: .hasShortLog
            default: corruption.part == .log ? .needsNewID : .needsDatabase
            }
    }
}

/// The statement of an empty process that it is ready to bootstrap a cluster with its peers.
package struct FoundingOffer: Sendable, Hashable {
    /// The member ID that the process would have in the new cluster.
    let id: MemberID
    /// A hash of the expected members, of the token, and of which member the process is.
    let settings: UInt64
}

/// What the process at one peer URL reports about itself. The fields come from the network, and may
/// contradict each other.
package struct PeerReport: Sendable {
    package var url = ""
    package var state = MemberState.member
    /// A random number for each startup, which distinguishes two processes with one member ID; 0
    /// for etcd.
    package var process: UInt64 = 0
    /// The member ID and the cluster ID; `.none` and 0 while no files are open.
    package var member = MemberID.none
    package var clusterID: UInt64 = 0
    /// The members that the process knows. Empty without files, and until a new member has received
    /// the Raft log.
    package var members: [Member] = []
    package var removed: [MemberID] = []
    package var offer: FoundingOffer?
    package var dataSummary = DataSummary()
    /// Whether the process has a leader, and can write to its disk. Always true for etcd, which
    /// does not tell.
    package var canWrite = true
    /// Why it waits, if it does.
    package var situation: Situation?
    /// What it has learned from its backup store before it serves.
    var lossCheck: LossCheck.State?
    /// The IDs of the members for whose stores it waits.
    var lossWitnesses: [UInt64] = []
    /// How far the asking member has acknowledged the Raft log, as far as this process knows.
    package var acknowledgement: Acknowledgement?
    /// The bytes that it has received from each peer since its start.
    package var receivedBytes: [MemberID: Double] = [:]

    init() {}

    /// Creates the report for a process of etcd, which tells only its cluster ID and its member
    /// list.
    package init(ofEtcd cluster: RunningCluster?, at url: String) {
        self.url = url
        clusterID = cluster?.clusterID ?? 0
        members = cluster?.members ?? []
    }

    package var isEtcd: Bool { process == 0 }
    package var isRunning: Bool { state == .member && !members.isEmpty }
    /// Whether the process is about to remove its old member ID and rejoin under a new one, and
    /// waits only for other members.
    package var isLeaving: Bool {
        (state == .needsNewID || state == .empty) && situation ?? .noMajority == .noMajority
    }

    package var cluster: RunningCluster? {
        members.isEmpty ? nil : RunningCluster(members: members, clusterID: clusterID)
    }

    /// The name of the reporting member, or its URL if the name is unknown.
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
    /// The path of the request, which ends with the member ID of the caller. etcd responds with
    /// 404.
    package static let path = "/members/state/"
    /// The limit for a term in a report. The asking member adopts the reported term, so the limit
    /// is the same as for the term of a Raft message.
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
        lines.add("loss-check", lossCheck?.rawValue)
        for id in lossWitnesses { lines.add("loss-witness", id) }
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
        lossCheck = LossCheck.State(rawValue: lines["loss-check"] ?? "")
        lossWitnesses = lines.all("loss-witness").compactMap { UInt64($0) }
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

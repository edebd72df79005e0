//  Tells the operator about members that have another history than this one (History.md).

import EtcdAdmission
import EtcdDataDirectory
import EtcdMembership
import EtcdServer
import EtcdService
import EtcdStartup
import EtcdTransport
import Logging
import Raft
import Synchronization

/// Asks the peers what they hold: often while one of them is not connected, or this member does not
/// serve.
///
/// It only reports. The transport keeps histories apart, and connects again by itself when a peer
/// returns with other files.
struct HistoryWatch {
    static let message: Logger.Message =
        "this member has data that the others do not continue; keeping its files in place"
    private static let pause = Duration.seconds(1)
    /// Connections may be older than the knowledge of a history, so each of so many rounds asks.
    private static let roundsPerSurvey = 15

    private let parts: MemberComponents
    private var reminder = Reminder()

    init(_ parts: MemberComponents) { self.parts = parts }

    /// Returns false if the task is cancelled, and true if the member serves clients although its
    /// history can no longer have a quorum.
    mutating func run(isServing: () -> Bool) async -> Bool {
        for round in 1... {
            guard (try? await Task.sleep(for: Self.pause)) != nil else { break }
            let members = parts.replica.members
            let isConnected = members.list.allSatisfy {
                $0.id == members.localID || parts.transport.activeSince($0.id) != nil
            }
            let isNeeded =
                !isConnected || !isServing() || parts.replica.status.conflictsWithLeader
                || round.isMultiple(of: Self.roundsPerSurvey)
                || parts.repair.status.withLock { !$0.otherHistories.isEmpty }
            var peers: [RepairPeer] = []
            if isNeeded {
                peers = await unlessCancelled { [parts] in await parts.repair.survey(parts) } ?? []
            }
            if Task.isCancelled { break }
            if await report(peers, isServing: isServing()) { return true }
        }
        return false
    }

    /// Returns whether this member must stop serving.
    private mutating func report(_ peers: [RepairPeer], isServing: Bool) async -> Bool {
        let own = parts.holdings
        let conflictsWithLeader = parts.replica.status.conflictsWithLeader
        func differs(_ peer: RepairPeer) -> Bool {
            peer.report.holdings.history.differs(from: own.history)
                || conflictsWithLeader && peer.isRunning
        }
        let members = parts.replica.members
        let voters = members.list.filter { !$0.isLearner }
        // A member that serves gives those that do not respond the benefit of the doubt.
        let allies = voters.count { voter in
            peers[voter].map { !differs($0) } ?? (isServing || voter.id == members.localID)
        }
        let others = peers.filter(differs)
        if !others.isEmpty, conflictsWithLeader || allies <= voters.count / 2 {
            await reportOwnWait(against: others, own)
            return isServing
        }
        note(conflict: nil, wasAhead: parts.repair.record.wasAhead && !isServing)
        reportWaiting(peers.filter { isServing && (differs($0) || $0.report.hasConflict) }, own)
        return false
    }

    private mutating func reportOwnWait(against others: [RepairPeer], _ own: Holdings) async {
        let wasAhead = parts.repair.record.wasAhead || parts.replica.status.conflictsWithLeader
        guard reminder.isDue("against \(others.map(\.title).sorted()) \(wasAhead)") else { return }
        let client = RepairClient(parts)
        let counted = await unlessCancelled { await client.addingRevisions(to: others) } ?? others
        let text = counted.conflict(with: own, in: DataDirectory(parts.repair.config))
        parts.repair.logger.error(Self.message, metadata: ["reason": "\(text)"])
        note(conflict: text, wasAhead: wasAhead)
    }

    private func note(conflict: String?, wasAhead: Bool) {
        let record = parts.repair.record
        if (record.conflict, record.wasAhead) == (conflict, wasAhead) { return }
        // The log has the conflict in any case.
        try? parts.repair.change { try $0.note(conflict: conflict, wasAhead: wasAhead) }
    }

    /// - Parameter waiting: the peers that are left out while this member serves.
    private mutating func reportWaiting(_ waiting: [RepairPeer], _ own: Holdings) {
        let repair = parts.repair
        repair.status.withLock { $0.otherHistories = waiting }
        guard reminder.isDue("\(waiting.map(\.url).sorted())"), !waiting.isEmpty else { return }
        let theirs = waiting.map { "\($0.title) has \($0.report.holdings)" }
        repair.logger.warning(
            "a peer waits with data that this member does not continue; its log has the choices",
            metadata: ["reason": "this member has \(own); \(theirs.joined(separator: "; "))"])
    }
}

/// Lets a message be logged when its subject changes, and again each minute.
struct Reminder {
    private static let interval = Duration.seconds(60)
    private var last: (subject: String, time: ContinuousClock.Instant)?

    mutating func isDue(_ subject: String) -> Bool {
        let now = ContinuousClock.now
        if let last, last.subject == subject, now - last.time < Self.interval { return false }
        last = (subject, now)
        return true
    }
}

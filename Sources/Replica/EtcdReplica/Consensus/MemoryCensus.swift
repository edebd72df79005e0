//  Finds out for how much stored data a quorum has room (Memory.md, "Stored data").

import EtcdMembership
import EtcdStateMachine
import Logging
import Raft
import RuntimeCore

/// Knows which members are up, and their limits for stored data.
///
/// All members store the same data, so each compares its own count with the limits of the others.
/// That takes no round trip, needs no help from a leader that runs etcd, and does not mistake a
/// member that has yet to receive the data for one with room.
///
/// Time is counted in ticks, so that a pause of this process does not look like silent peers.
struct MemoryCensus {
    private struct Peer {
        /// `nil` for a member that reports nothing: it runs etcd, or an earlier release.
        var report: MemoryReport?
        /// The ticks since the last report, in which the peer was connected.
        var unreportedTicks = 0
        /// The ticks since the peer was last connected or heard; `nil` if it never was.
        var silentTicks: Int?
        /// Those of these ticks in which this member had a leader. Without one, the silence may be
        /// this member's own fault.
        var missedTicks = 0

        var limit: Int { report?.limit ?? .max }
    }

    private let localID: MemberID
    private let sensors: ConsensusRole.Sensors
    private let logger: Logger
    private let electionTicks: Int
    /// For how long a missing voter still counts, so that a restart stops no writes.
    private let graceTicks: Int
    private var peers: [MemberID: Peer] = [:]
    private var ticksUntilReport = 0
    /// The learner whose promotion was last rejected, so that the log names it once.
    private var rejectedLearner = MemberID.none
    /// Whether this member is full while another voter has room, and so should not lead.
    private(set) var lacksMemory = false

    init(settings: ConsensusRole.Settings, sensors: ConsensusRole.Sensors, logger: Logger) {
        localID = settings.localID
        self.sensors = sensors
        self.logger = logger
        electionTicks = settings.electionTicks
        graceTicks =
            Int(Limits.requestTimeoutMilliseconds / settings.tickMilliseconds) + 2 * electionTicks
    }

    mutating func receive(_ report: MemoryReport, from id: MemberID) {
        if peers[id] != nil { peers[id] = Peer(report: report, silentTicks: 0) }
    }

    /// Observes the peers, and returns the reports that are due to them.
    ///
    /// - Parameter isCurrent: see `publish`.
    mutating func tick(_ raft: RaftStatus, isCurrent: Bool) -> [Message] {
        guard let memory = sensors.memory else { return [] }
        // A joining member knows its leader before it knows the configuration.
        let ids = Set(Array(raft.confState.allMembers) + [raft.leader]).subtracting([
            localID, .none,
        ])
        let isDue = ticksUntilReport == 0
        ticksUntilReport = isDue ? max(0, electionTicks / 2 - 1) : ticksUntilReport - 1
        peers = peers.filter { ids.contains($0.key) }
        let receivers = ids.sorted().filter {
            observe($0, hasLeader: raft.leader != .none, isDue: isDue)
        }
        precondition((0...electionTicks).contains(ticksUntilReport), "a report would be late")
        publish(raft, isCurrent: isCurrent)
        guard memory.limit < MemoryReport.bytesMax else { return [] }
        let report = MemoryReport(
            limit: memory.limit, usedBytes: memory.usedBytes,
            quorumLimit: isCurrent ? quorumLimit(of: raft.confState.voters, where: isUp) : 0)
        return receivers.map { MemberNotice.memory(report).message(from: localID, to: $0) }
    }

    /// Updates the record of a peer. Returns whether the peer gets a report now.
    private mutating func observe(_ id: MemberID, hasLeader: Bool, isDue: Bool) -> Bool {
        var peer = peers[id] ?? Peer()
        defer { peers[id] = peer }
        precondition(peer.missedTicks <= peer.silentTicks ?? .max, "only silent ticks are missed")
        let link = sensors.link(id)
        // Only the stream that this member has dialled carries the peer's heartbeats. The other one
        // stays open while the peer is frozen, or its machine is off.
        guard let link, link.outbound else {
            peer.silentTicks = peer.silentTicks.map { $0 + 1 }
            if hasLeader { peer.missedTicks += 1 }
            return isDue && link.map { $0.inbound && sensors.takesNotices(id) } ?? true
        }
        peer.silentTicks = 0
        peer.missedTicks = 0
        peer.unreportedTicks += 1
        let takesNotices = sensors.takesNotices(id)
        if !takesNotices || peer.unreportedTicks > graceTicks { peer.report = nil }
        // A peer that has just started must learn this member's limit at once.
        let isNew = peer.report == nil && peer.unreportedTicks <= electionTicks
        return takesNotices && (isDue || isNew || peers[id]?.silentTicks != 0)
    }

    /// Tells the member's `StoredMemory` what the quorum has room for.
    ///
    /// - Parameter isCurrent: whether this member has a leader, and has replayed its WAL.
    ///   Otherwise its configuration may be an old one, and it draws no conclusions.
    mutating func publish(_ raft: RaftStatus, isCurrent: Bool) {
        guard let memory = sensors.memory else { return }
        guard isCurrent else { return memory.publish(nil) }
        let voters = raft.confState.voters
        var reports: [MemberID: StoredMemory.Use] = [:]
        // A peer may see voters to which this member has no connection.
        var confirmed = quorumLimit(of: voters, where: isUp)
        for (id, peer) in peers where isUp(id) {
            if let report = peer.report {
                reports[id] = StoredMemory.Use(bytes: report.usedBytes, limit: report.limit)
                confirmed = max(confirmed, report.quorumLimit)
            } else if sensors.takesNotices(id) {
                reports[id] = .unknown
            }
        }
        let assumed = voters.contains(localID) ? quorumLimit(of: voters, where: counts) : .max
        memory.publish(
            StoredMemory.Quorum(
                assumedLimit: max(assumed, confirmed), confirmedLimit: confirmed, peers: reports))
        precondition(reports[localID] == nil, "this member counts twice")
        let used = memory.usedBytes
        lacksMemory =
            used > memory.limit
            && voters.contains { isUp($0) && used <= StoredMemory.withMargin(limit(of: $0)) }
    }

    /// Returns false if a quorum has room now, but would not with this learner as a voter.
    mutating func allowsPromotion(of learner: MemberID, _ raft: RaftStatus) -> Bool {
        guard let used = sensors.memory?.usedBytes, used > limit(of: learner) else { return true }
        let voters = raft.confState.voters
        guard used <= quorumLimit(of: voters, where: counts),
            used > quorumLimit(of: voters + [learner], where: isUp)
        else { return true }
        if exchange(&rejectedLearner, with: learner) != learner {
            logger.warning(
                "rejecting the promotion of a learner whose memory is full",
                metadata: ["learner-member-id": "\(learner)", "next-step": "\(StoredMemory.cures)"])
        }
        return false
    }

    /// Whether there is evidence that the member is up, and of its limit.
    private func isUp(_ id: MemberID) -> Bool {
        if id == localID { return true }
        guard let peer = peers[id], peer.silentTicks ?? .max <= electionTicks else { return false }
        return peer.report != nil || peer.unreportedTicks > electionTicks
    }

    /// Whether there is no evidence that the member is down.
    private func counts(_ id: MemberID) -> Bool { peers[id]?.missedTicks ?? 0 <= graceTicks }

    private func limit(of id: MemberID) -> Int {
        (id == localID ? sensors.memory?.limit : peers[id]?.limit) ?? .max
    }

    /// Returns the most data for which a quorum of `voters` is present and has room.
    private func quorumLimit(of voters: [MemberID], where isPresent: (MemberID) -> Bool) -> Int {
        let limits = voters.filter(isPresent).map(limit).sorted(by: >)
        return limits.count > voters.count / 2 ? limits[voters.count / 2] : 0
    }
}

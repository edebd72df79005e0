//  The way of a message from its sender into the network.

import EtcdBackend
import EtcdProto
import EtcdReplica
import Raft
import RuntimeCore

extension SimulatedCluster {
    func send(_ message: Message, from member: SimulatedMember) {
        var bytes: [UInt8] = []
        sabotage(message).encode(into: &bytes)
        let delay = 1_000 * UInt64(20 + random.below(plan.latencyMicrosecondsMax))
        if message.kind == .vote, message.context == Bytes("CampaignEarly") {
            occurrences[.earlyElection] += 1
        }
        if message.carriesV2Keys { occurrences[.sentV2Keys] += 1 }
        let isSnapshot = message.kind == .snapshot && !message.carriesV2Keys
        let database = isSnapshot ? takeDatabase(of: member, for: message) : nil
        // A snapshot without its database is not sent.
        let isLost =
            plan.lossOneIn > 0 && random.oneIn(plan.lossOneIn) || isSnapshot && database == nil
        guard let target = receiver(message.to, of: member),
            var arrival = network.arrival(
                from: member, to: target, at: time.now + delay, isLost: isLost)
        else {
            occurrences[.lostMessage] += 1
            // The transport notices some losses, but not all.
            if isSnapshot {
                agenda.plan(
                    .snapshotOutcome(at: member.number, peer: message.to, succeeded: false),
                    at: time.now + 5_000_000_000)
            } else if random.oneIn(2) {
                _ = member.process?.mailboxes.consensus.post(.peerUnreachable(message.to))
            }
            return
        }
        let size = bytes.count + (database?.count ?? 0)
        if message.kind == .snapshot || message.kind == .append {
            arrival = network.departure(of: size, from: member, to: target, at: arrival) ?? arrival
        }
        agenda.plan(
            .deliver(to: target.number, from: member.number, Bytes(bytes), database: database),
            at: arrival)
        guard isSnapshot else { return }
        target.snapshotsSent[message.term, default: 0] += 1
        reportProgress(of: size, from: member, to: message.to, until: arrival)
        agenda.plan(
            .snapshotOutcome(at: member.number, peer: message.to, succeeded: true),
            at: arrival + delay)
    }

    /// The image that the apply role has created for the follower.
    private func takeDatabase(of member: SimulatedMember, for message: Message) -> Bytes? {
        member.process?.replica.databases.take(for: message)?.image.map { Bytes($0) }
    }

    /// Tells the sender of a snapshot about once a second how much has left, as the transport does.
    private func reportProgress(
        of bytes: Int, from member: SimulatedMember, to peer: MemberID, until end: UInt64
    ) {
        guard let databases = member.process?.replica.databases else { return }
        let parts = 1 + (end - time.now) / 1_000_000_000
        for part in 1...parts {
            agenda.plan(
                .action {
                    databases.noteSent(bytes / Int(parts), to: peer, isComplete: part == parts)
                }, at: time.now + (end - time.now) * part / parts)
        }
    }
}

//  Connections that close and are then refused: by a process that has ended, or by a firewall in
//  front of a leader that is alive.

import EtcdReplica
import Raft
import RuntimeCore

extension SimulatedCluster {
    /// Lets the peers of a member notice that its process has ended while its machine runs.
    func refuseConnections(to member: SimulatedMember) {
        guard plan.reportsRefusals else { return }
        for peer in members where peer !== member {
            reportRefusals(by: member, to: peer) { [unowned self, unowned member, unowned peer] in
                !member.isRunning && network.connects(member, peer)
            }
        }
    }

    /// Resets and refuses the connections of all or some peers to a leader, which notices nothing.
    /// Sometimes messages still pass, as they do on connections that the leader opens.
    func resetConnections(of leader: SimulatedMember) {
        let (hitsAll, cutsLinks) = (random.oneIn(2), !random.oneIn(4))
        let end = time.now + UInt64(50 + random.below(3_000)) * 1_000_000
        occurrences[.resetLeader] += 1
        for peer in members where peer !== leader {
            guard hitsAll || random.oneIn(2) else { continue }
            trace.add(time.now, leader.number, "is reset and refuses m\(peer.number)")
            reportRefusals(by: leader, to: peer) { [unowned self] in time.now < end && !isHealed }
            guard cutsLinks else { continue }
            network.cutBoth(leader, peer)
            agenda.plan(.action { [unowned self] in network.reconnect(leader, peer) }, at: end)
        }
    }

    /// Reports a refused connection for each of the next dials of `peer` at which `isRefused` is
    /// true.
    private func reportRefusals(
        by member: SimulatedMember, to peer: SimulatedMember, isRefused: @escaping () -> Bool
    ) {
        guard peer.release.program == .etcdSwift, let incarnation = peer.process?.incarnation
        else { return }
        let id = member.id
        let dial = SimulationEvent.work(member: peer.number, process: incarnation) {
            [unowned self, unowned peer] in
            guard isRefused() else { return }
            occurrences[.refusedConnection] += 1
            _ = peer.process?.mailboxes.consensus.post(.peerRefused(id))
        }
        let first = time.now + 1_000 * UInt64(20 + random.below(2 * plan.latencyMicrosecondsMax))
        for attempt in UInt64(0)..<4 {
            agenda.plan(dial, at: first + attempt * Limits.peerRedialMilliseconds * 1_000_000)
        }
    }
}

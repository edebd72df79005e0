//  The simulated peer transport: which machine a message reaches, and which senders are rejected.

import EtcdAdmission
import EtcdMembership
import EtcdReplica
import EtcdStateMachine
import Raft
import RuntimeCore

extension SimulatedCluster {
    private static let dialNanoseconds: UInt64 = 100_000_000

    /// Returns the machine that receives the messages of `sender` for this ID.
    func receiver(_ id: MemberID, of sender: SimulatedMember) -> SimulatedMember? {
        if plan.hasOneLineage { return member(id) }
        let copies = members.filter { $0.id == id && isConnected($0, to: sender) }
        return copies.first { knows(sender, theAddressOf: $0) } ?? copies.first
    }

    /// Returns whether a received message is passed to the replica. If all members of a run have
    /// the same lineage, the transport must never take one of them for another lineage.
    func admits(_ sender: SimulatedMember, as id: MemberID, at target: SimulatedMember) throws
        -> Bool
    {
        guard plan.hasOneLineage else { return sender.id == id && isConnected(sender, to: target) }
        guard sender.id == id, hasOtherLineage(sender, than: target) else { return true }
        throw Violation(
            description: "m\(target.number) takes m\(sender.number) for another lineage")
    }

    /// Whether two running members accept each other. It suffices that one can dial the other.
    func isConnected(_ one: SimulatedMember, to other: SimulatedMember) -> Bool {
        guard let own = one.process?.replica.members, let theirs = other.process?.replica.members
        else { return false }
        return own.clusterID == theirs.clusterID && !hasOtherLineage(one, than: other)
            && (knows(one, theAddressOf: other) || knows(other, theAddressOf: one))
    }

    private func hasOtherLineage(_ one: SimulatedMember, than other: SimulatedMember) -> Bool {
        guard let own = one.process?.replica.v3.lineageID,
            let theirs = other.process?.replica.v3.lineageID
        else { return false }
        let tell =
            plan.hasOneLineage || [one, other].allSatisfy { $0.release.program == .etcdSwift }
        return tell && own.differs(from: theirs)
    }

    private func knows(_ member: SimulatedMember, theAddressOf peer: SimulatedMember) -> Bool {
        member.process?.replica.members.member(peer.id)?.peerURLs.contains(peer.peerURL) == true
    }

    /// Lets a process dial its peers for as long as it runs. From these connections, a process
    /// without a WAL learns that a cluster expects it, and a removed member learns of its removal.
    func dialPeers(of member: SimulatedMember) {
        host(member).after(Self.dialNanoseconds) { [unowned self] in
            guard let process = member.process else { return }
            let known = process.replica.members
            for peer in known.list where peer.id != member.id {
                let found = receiver(peer.id, of: member).flatMap {
                    network.connects(member, $0) ? $0 : nil
                }
                process.connectivity.set(peer.id, found.map { _ in Instant(nanoseconds: 0) })
                if let found { process.connectivity.note(found) }
                guard let called = machine(at: peer.peerURLs), network.connects(member, called)
                else { continue }
                called.start?.local.contacts.noteCaller([member.peerURL])
                if let theirs = called.process?.replica, theirs.members.isRemoved(member.id),
                    theirs.members.clusterID == known.clusterID,
                    !theirs.v3.lineageID.beginsDifferently(from: process.replica.v3.lineageID)
                {
                    return try stopRoles(
                        of: member, .removed("m\(called.number) rejects its stream"))
                }
            }
            dialPeers(of: member)
        }
    }

    /// A replacement may have the address of a lost member.
    func machine(at urls: [String]) -> SimulatedMember? {
        members.last { urls.contains($0.peerURL) }
    }
}

//  What all connections of one peer share.

import EtcdHTTPClient
import EtcdMembership
import EtcdProto
import Logging
import NIOCore
import Raft
import RuntimeCore

/// The state and the services that all connections of one peer share.
struct PeerContext: Sendable {
    let peer: MemberID
    let identity: PeerIdentity
    let members: MemberDirectory
    let client: HTTPClient
    /// The event loop of the transport.
    let loop: any EventLoop
    /// The event loop whose connections carry the probes.
    let probeLoop: any EventLoop
    let clock: any Clock
    let delegate: any PeerTransportDelegate
    let statistics: PeerStatistics
    let counters: PeerCounters
    let activity: PeerActivity
    let program = ObservedProgram()
    let disagreements: PeerDisagreements
    let snapshots: SnapshotTransfers
    let logger: Logger

    /// Whether the peer has reported another lineage, which means that it belongs to another
    /// cluster with the same ID. New streams are rejected then, but open streams may date from
    /// before this member knew its own lineage.
    var hasOtherLineage: Bool { identity.hasOtherLineage(program.last) }

    /// Called when the peer reports that this member was removed from the cluster.
    func localMemberRemoved() {
        delegate.localMemberRemoved("the member has been permanently removed from the cluster")
    }

    /// Passes messages of a stream to the delegate, without those that consensus must not receive.
    func deliver(_ messages: [Message]) {
        if hasOtherLineage { return }
        if messages.contains(where: { $0.kind == .propose }) {
            activity.forwarded(at: clock.monotonic())
        }
        let delivery = PeerDelivery.deliver(
            messages, databasesAreDurable: false, to: delegate, identity: identity,
            members: members, statistics: statistics, clock: clock, logger: logger)
        if delivery == .snapshotWithoutDatabase { counters.receivedFailures.add() }
    }
}

/// The result of the last check of messages before the consensus role receives them.
enum PeerDelivery {
    case complete
    case removedSender
    case wrongReceiver
    /// A snapshot message without its database. A member that applied it could not start again.
    case snapshotWithoutDatabase

    /// Passes the acceptable messages to `delegate`, and drops the rest.
    ///
    /// - Returns: `.complete`, or why a message was rejected.
    static func deliver(
        _ messages: [Message], databasesAreDurable: Bool, to delegate: any PeerTransportDelegate,
        identity: PeerIdentity, members: MemberDirectory, statistics: PeerStatistics,
        clock: any Clock, logger: Logger
    ) -> PeerDelivery {
        guard let first = messages.first else { return .complete }
        var outcome = PeerDelivery.complete
        // Nearly all batches have one sender, so look it up once.
        var sender = first.from
        var isRemoved = members.isRemoved(sender)
        var accepted: [Message] = []
        accepted.reserveCapacity(messages.count)
        for message in messages {
            if message.from != sender {
                sender = message.from
                isRemoved = members.isRemoved(sender)
            }
            if isRemoved {
                outcome = .removedSender
                logger.warning(
                    "rejected Raft message from removed member",
                    metadata: ["removed-member-id": "\(sender)"])
            } else if message.to != identity.localID {
                outcome = .wrongReceiver
                logger.warning(
                    "rejected Raft message to mismatch member",
                    metadata: ["mismatch-member-id": "\(message.to)"])
            } else if message.kind == .snapshot, !databasesAreDurable {
                outcome = .snapshotWithoutDatabase
                noteWrongType(message, logger)
            } else if !PeerMessageCheck.isLocal(message.kind) {
                if message.kind == .append {
                    statistics.appendArrived(
                        from: sender, bytes: message.encodedSize, at: clock.monotonic())
                }
                accepted.append(message)
            }
        }
        if !accepted.isEmpty { delegate.receive(accepted) }
        return outcome
    }

    /// Logs a message whose type is not allowed on the connection that it came by.
    static func noteWrongType(_ message: Message, _ logger: Logger) {
        logger.warning(
            "unexpected Raft message type",
            metadata: ["message-type": "\(message.kind)", "remote-peer-id": "\(message.from)"])
    }
}

/// The URLs of a peer, and which of them to try next. Use on the Raft loop only.
final class PeerURLs {
    private var urls: [String]
    private var picked = 0

    init(_ urls: [String]) { self.urls = urls }

    /// The URL to try next. If the peer has no URL, it is an empty string, which makes the
    /// connection attempt fail.
    var current: String { urls.isEmpty ? "" : urls[picked] }

    func update(_ urls: [String]) {
        self.urls = urls
        picked = 0
    }

    /// Selects the next URL after `url` has failed, unless another connection has already done so.
    func failed(_ url: String) {
        if url == current, !urls.isEmpty { picked = (picked + 1) % urls.count }
    }
}

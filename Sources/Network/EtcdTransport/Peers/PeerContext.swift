//  What all connections of one peer share.

import EtcdHTTPClient
import EtcdMembership
import EtcdProto
import Logging
import NIOCore
import Raft
import RuntimeCore

struct PeerContext: Sendable {
    let peer: MemberID
    let identity: PeerIdentity
    let members: MemberDirectory
    let client: HTTPClient
    /// The loop of all connections that this member opens to the peer; streams that the peer has
    /// opened live on their own loops.
    let loop: any EventLoop
    let clock: any Clock
    let delegate: any PeerTransportDelegate
    let statistics: PeerStatistics
    let counters: PeerCounters
    let activity: PeerActivity
    let program = ObservedProgram()
    let disagreements: PeerDisagreements
    let snapshots: SnapshotTransfers
    let logger: Logger

    /// Whether the peer has reported another history. Streams are rejected then, but they may have
    /// been opened before this member knew its own.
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

/// The last check of messages before consensus receives them.
enum PeerDelivery {
    case complete
    case removedSender
    case wrongReceiver
    /// A snapshot message without its database. A member that applied it could not start again.
    case snapshotWithoutDatabase

    /// - Returns: why a message was left out.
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

/// The addresses of a peer and the one to try next. Confined to the peer's loop.
final class PeerURLs {
    private var urls: [String]
    private var picked = 0

    init(_ urls: [String]) { self.urls = urls }

    /// An empty string, which no connection attempt accepts, if the peer has no address.
    var current: String { urls.isEmpty ? "" : urls[picked] }

    func update(_ urls: [String]) {
        self.urls = urls
        picked = 0
    }

    /// Selects the next address, unless another connection has already done so.
    func failed(_ url: String) {
        if url == current, !urls.isEmpty { picked = (picked + 1) % urls.count }
    }
}

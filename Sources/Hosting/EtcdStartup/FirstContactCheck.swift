//  Keeps an emptied member from voting if the peers that could tell were down at its start.

package import EtcdConfig
import EtcdDataDirectory
import EtcdMembership
package import EtcdTransport
import NIOCore
package import Raft
import Synchronization

/// Holds the first messages of each peer back, and asks it whether this member has run before.
///
/// The check ends with the first message that can give this member a leader: from then on, a
/// publication under its id may be its own. Callable from any thread.
package final class FirstContactCheck: PeerTransportDelegate {
    /// For all peers together. Raft tolerates the loss of the others.
    private static let heldMax = 64
    /// How long a peer that sends messages but does not respond is ignored. Its name may resolve
    /// late, but etcd also works with connections in one direction only.
    private static let patience = Duration.seconds(30)

    private struct State {
        var held: [Message] = []
        var firstAsked: [MemberID: ContinuousClock.Instant] = [:]
        /// The peers that are no longer asked.
        var cleared: Set<MemberID> = []
        var isRefused = false
    }

    private let inbox: any PeerTransportDelegate
    private let localID: MemberID
    private let clusterID: UInt64
    private let peers: [Member]
    private let queries: ClusterQueries
    private let refuse: @Sendable () -> Void
    private let state = Mutex(State())
    /// Changes under the lock of `state`.
    private let hasEnded = Atomic(false)

    /// Returns `nil` unless the member is an initial one that has never had a leader.
    ///
    /// - Parameter onRefusal: called with the reason if the member must stop.
    package init?(
        _ member: RestoredMember, config: ServerConfig, queries: ClusterQueries,
        inbox: any PeerTransportDelegate, onRefusal: @escaping @Sendable (String) -> Void
    ) {
        let others = member.committed.members.filter { $0.id != member.localID }
        guard member.isUntouched, !others.isEmpty else { return nil }
        peers = others
        localID = member.localID
        clusterID = member.clusterID
        self.inbox = inbox
        self.queries = queries
        let reason =
            BootstrapError.emptied(member.localID, config).description
            + ". Before that, delete \(config.dataDirectory)/member"
            + (config.walDirectory.isEmpty ? "" : " and the files in \(config.walDirectory)")
        refuse = { onRefusal(reason) }
    }

    package func receive(_ messages: [Message]) {
        if hasEnded.load(ordering: .acquiring) { return inbox.receive(messages) }
        state.withLock { state in
            for message in messages { admit(message, &state) }
        }
    }

    private func admit(_ message: Message, _ state: inout State) {
        if state.isRefused { return }
        let sender = message.from
        if state.cleared.contains(sender) || hasEnded.load(ordering: .acquiring) {
            deliver(message)
        } else if state.held.count < Self.heldMax {
            if !state.held.contains(where: { $0.from == sender }) {
                let isFirst = state.firstAsked[sender] == nil
                let since = state.firstAsked[sender] ?? ContinuousClock.now
                state.firstAsked[sender] = since
                Task { await ask(sender, andOthers: isFirst, since: since) }
            }
            state.held.append(message)
        }
    }

    private func deliver(_ message: Message) {
        // A rejection would raise this member's term, and its next start would have no check. The
        // peer with the higher term can campaign instead.
        let isRejection = message.kind == .preVoteResponse && message.reject
        if isRejection, !hasEnded.load(ordering: .acquiring) { return }
        if ![.preVote, .preVoteResponse, .vote].contains(message.kind) {
            hasEnded.store(true, ordering: .releasing)
        }
        inbox.receive([message])
    }

    /// - Parameter andOthers: whether to ask all peers. Waiting for a silent one each time would
    ///   make every election time out.
    private func ask(_ sender: MemberID, andOthers: Bool, since: ContinuousClock.Instant) async {
        let all = peers.flatMap(\.peerURLs)
        let own = peers.first { $0.id == sender }?.peerURLs ?? all
        let clusters = await queries.states(at: andOthers ? all : own, timeout: .seconds(1))
            .compactMapValues(\.cluster).filter { $0.value.clusterID == clusterID }
        let hasRun = clusters.values.contains { $0.hasRun(localID) }
        let hasResponded = own.contains { clusters[$0] != nil }
        let isOverdue = ContinuousClock.now - since >= Self.patience
        state.withLock { state in
            if state.isRefused { return }
            if hasRun, !hasEnded.load(ordering: .acquiring) {
                state.isRefused = true
                return refuse()
            }
            if isOverdue { state.cleared.insert(sender) }
            if hasResponded || isOverdue {
                for message in state.held where message.from == sender { deliver(message) }
            }
            state.held.removeAll { $0.from == sender }
        }
    }

    package func peerUnreachable(_ id: MemberID) { inbox.peerUnreachable(id) }
    package func peerRefused(_ id: MemberID) { inbox.peerRefused(id) }
    package func localMemberRemoved(_ reason: String) { inbox.localMemberRemoved(reason) }

    package func snapshotSent(to id: MemberID, succeeded: Bool) {
        inbox.snapshotSent(to: id, succeeded: succeeded)
    }
}

extension BootstrapError {
    /// The member was started as a new one, but has run before.
    static func emptied(_ id: MemberID, _ config: ServerConfig) -> BootstrapError {
        BootstrapError(
            description: "member \(id) has already been bootstrapped: the other "
                + "members know it, but \(config.dataDirectory) is empty. If its data is "
                + "elsewhere, mount it or set --data-dir. If it is lost, start with --join "
                + "and the client URL of another member, and --replace \(config.name), in place "
                + "of --initial-cluster, or with --initial-cluster-state auto: it then receives "
                + "all keys from the others")
    }
}

//  The interface of the peer protocol: adding and removing members, sending and receiving messages.

package import EtcdHTTPClient
package import EtcdMembership
package import Logging
package import NIOCore
package import Raft
package import RuntimeCore

/// Receives messages and events of peers. Called from event loops and from the caller of `send`;
/// must not block.
package protocol PeerTransportDelegate: Sendable {
    /// Receives checked messages: addressed to this member, not from removed members, with
    /// plausible numbers. The database of a snapshot message is already durable under its index.
    func receive(_ messages: [Message])
    /// Messages to the peer were lost.
    func peerUnreachable(_ id: MemberID)
    /// The streams from the peer have closed, and it has refused a new connection. Either its
    /// process has ended, or a firewall rejects connections. Called again for each of the next few
    /// attempts.
    func peerRefused(_ id: MemberID)
    /// The receiver has stored the snapshot durably and accepted its message, or the transfer
    /// failed.
    func snapshotSent(to id: MemberID, succeeded: Bool)
    /// A peer reports that the cluster has removed this member, which must stop.
    func localMemberRemoved(_ reason: String)
}

/// The network between this member and its peers: sends Raft messages and snapshots, and passes
/// received ones to a `PeerTransportDelegate`. Callable from any thread.
package final class PeerTransport: Sendable {
    package struct Settings: Sendable {
        package var localID: MemberID
        package var clusterID: UInt64
        /// The advertised URLs.
        package var localPeerURLs: [String]
        package var serverVersion: SemanticVersion
        package var minimumClusterVersion: String
        /// The version of this program.
        package var programVersion: String
        /// The state of the local copy of the v2 keys.
        package var v2Keys: @Sendable () -> V2KeysCopy
        /// Returns the lineage of this member. No messages are exchanged with members of another
        /// lineage.
        package var lineage: @Sendable () -> LineageID

        package init(
            localID: MemberID, clusterID: UInt64, localPeerURLs: [String],
            serverVersion: SemanticVersion, programVersion: String,
            minimumClusterVersion: String = "3.0.0", v2Keys: @escaping @Sendable () -> V2KeysCopy,
            lineage: @escaping @Sendable () -> LineageID = { .unknown }
        ) {
            self.localID = localID
            self.clusterID = clusterID
            self.localPeerURLs = localPeerURLs
            self.serverVersion = serverVersion
            self.minimumClusterVersion = minimumClusterVersion
            self.programVersion = programVersion
            self.v2Keys = v2Keys
            self.lineage = lineage
        }
    }

    /// The maximum number of senders that are known only from their own requests. No cluster has
    /// that many members, so further IDs are invalid.
    static let remotesMax = 64

    private struct State {
        var peers: [MemberID: Peer] = [:]
        var remotes: [MemberID: Peer] = [:]
        var isStopped = false
    }

    let identity: PeerIdentity
    let members: MemberDirectory
    let clock: any Clock
    let delegate: any PeerTransportDelegate
    package let snapshots: SnapshotTransfers
    let statistics = PeerStatistics()
    let disagreements: PeerDisagreements
    let logger: Logger
    let client: HTTPClient
    /// The members with corrupted data to which a database is being sent for their repair.
    let deliveries = Locked<Set<MemberID>>([])
    /// The event loop of all streams, and of the other connections that the transport opens.
    let loop: any EventLoop
    private let probeLoop: any EventLoop
    private let state = Locked(State())
    /// The counters of all peers. They are kept here, so that totals survive when a `Peer` object
    /// is replaced.
    private let counters = Locked<[MemberID: PeerCounters]>([:])

    /// - Parameter probeLoop: the event loop that forwards keep-alives with `client`. The probes
    ///   keep its connection to each peer open, so that no lease waits for a flooded peer port.
    package init(
        settings: Settings, members: MemberDirectory, client: HTTPClient,
        loop: any EventLoop, probeLoop: any EventLoop, clock: any Clock,
        delegate: any PeerTransportDelegate, snapshots: SnapshotTransfers, logger: Logger
    ) {
        identity = PeerIdentity(
            localID: settings.localID, clusterID: settings.clusterID,
            localPeerURLs: settings.localPeerURLs, serverVersion: settings.serverVersion,
            minimumClusterVersion: settings.minimumClusterVersion,
            programVersion: settings.programVersion, v2Keys: settings.v2Keys,
            lineage: settings.lineage)
        disagreements = PeerDisagreements(identity: identity, logger: logger)
        self.members = members
        self.client = client
        self.loop = loop
        self.probeLoop = probeLoop
        self.clock = clock
        self.delegate = delegate
        self.snapshots = snapshots
        self.logger = logger
    }

    // MARK: Members

    /// Adds a peer. Ignores the local member and known peers. Discards the temporary peer that a
    /// `PeerLinkProbe` from its URLs has created.
    package func add(_ member: Member) {
        let old = state.withLock { state in
            if state.isStopped || member.id == identity.localID || state.peers[member.id] != nil {
                return nil as Peer?
            }
            state.peers[member.id] = makePeer(member.id, member.peerURLs, .member)
            logger.info(
                "added remote peer",
                metadata: [
                    "remote-peer-id": "\(member.id)", "remote-peer-urls": "\(member.peerURLs)",
                ])
            return state.remotes.removeValue(forKey: member.id)
        }
        old?.stop()
        remove(PeerLinkProbe.senderID(at: member.peerURLs))
    }

    /// Updates the URLs of a peer.
    package func update(_ member: Member) {
        let peer = state.withLock { $0.peers[member.id] }
        peer?.update(urls: member.peerURLs)
    }

    /// Closes the connections to a peer and forgets it. Ignores an unknown ID.
    package func remove(_ id: MemberID) {
        let (peer, remote) = state.withLock {
            ($0.peers.removeValue(forKey: id), $0.remotes.removeValue(forKey: id))
        }
        peer?.stop()
        remote?.stop()
        statistics.discard(id)
        counters.withLock { _ = $0.removeValue(forKey: id) }
        if peer != nil {
            logger.info("removed remote peer", metadata: ["removed-remote-peer-id": "\(id)"])
        }
    }

    /// Adds, updates and removes peers to match `members`. Ignores the local one.
    package func replaceAll(_ members: [Member]) {
        let known = state.withLock { Array($0.peers.keys) }
        let wanted = Set(members.map(\.id))
        for id in known where !wanted.contains(id) { remove(id) }
        for member in members {
            update(member)
            add(member)
        }
    }

    /// Stores the URLs that an unknown member has sent, so that this member can respond before it
    /// has applied the Raft log entry that adds the new member.
    func remember(_ id: MemberID, urls: [String]) {
        let areUsable = urls.allSatisfy { url in
            ["http://", "https://", "unix://", "unixs://"].contains { url.hasPrefix($0) }
        }
        if !areUsable || id == identity.localID || members.isRemoved(id) { return }
        state.withLock { state in
            if state.isStopped || state.peers[id] != nil || state.remotes[id] != nil
                || state.remotes.count >= Self.remotesMax
            {
                return
            }
            state.remotes[id] = makePeer(id, urls, .remote)
            logger.info(
                "added remote for a member that is not known yet",
                metadata: ["remote-peer-id": "\(id)", "remote-peer-urls": "\(urls)"])
        }
    }

    private func makePeer(_ id: MemberID, _ urls: [String], _ role: Peer.Role) -> Peer {
        let counters = counters(of: id)
        return Peer(
            context: PeerContext(
                peer: id, identity: identity, members: members, client: client, loop: loop,
                probeLoop: probeLoop, clock: clock, delegate: delegate, statistics: statistics,
                counters: counters,
                activity: PeerActivity(peer: id, counters: counters, logger: logger),
                disagreements: disagreements, snapshots: snapshots, logger: logger),
            urls: urls, role: role)
    }

    /// Returns a peer that is a member, not one known only from its own requests.
    func peer(_ id: MemberID) -> Peer? { state.withLock { $0.peers[id] } }

    func counters(of id: MemberID) -> PeerCounters {
        counters.withLock { counters in
            let found = counters[id] ?? PeerCounters()
            counters[id] = found
            return found
        }
    }

    /// Closes all connections. Messages sent before are still written if their streams are open.
    package func stop() {
        let all = state.withLock { state in
            state.isStopped = true
            defer {
                state.peers = [:]
                state.remotes = [:]
            }
            return Array(state.peers.values) + Array(state.remotes.values)
        }
        for peer in all { peer.stop() }
    }

    // MARK: Messages

    /// Sends messages to the members they are addressed to. Never blocks: messages that do not fit
    /// into a peer's queue are dropped, and the delegate is notified that the peer is unreachable.
    package func send(_ messages: [Message]) {
        var groups: [(to: MemberID, messages: [Message])] = []
        for message in messages where message.to != .none {
            // With a few peers a linear search is faster than hashing.
            if let place = groups.firstIndex(where: { $0.to == message.to }) {
                groups[place].messages.append(message)
            } else {
                groups.append((message.to, [message]))
            }
        }
        let now = clock.monotonic()
        for group in groups {
            let peer = state.withLock { $0.peers[group.to] ?? $0.remotes[group.to] }
            if let peer {
                if !peer.context.hasOtherLineage { peer.send(group.messages, at: now) }
            } else {
                logger.debug(
                    "ignored message send request; unknown remote peer target",
                    metadata: ["unknown-target-peer-id": "\(group.to)"])
            }
        }
    }

    /// Sends a snapshot and its database. Never blocks. Calls `snapshotSent` of the delegate
    /// exactly once, possibly before this returns, and then releases the image.
    ///
    /// - Parameters:
    ///   - message: of kind `.snapshot`.
    ///   - database: the database that follows the message. Without it the transfer fails at once,
    ///     because no receiver accepts the message alone.
    package func sendSnapshot(_ message: Message, database: (any DatabaseImage)?) {
        precondition(message.kind == .snapshot, "not a snapshot")
        let peer = state.withLock { $0.peers[message.to] ?? $0.remotes[message.to] }
        if let peer { return peer.sendSnapshot(message, database: database) }
        logger.debug(
            "ignored snapshot send request; unknown remote peer target",
            metadata: ["unknown-target-peer-id": "\(message.to)"])
        delegate.snapshotSent(to: message.to, succeeded: false)
    }

    // MARK: Status and statistics

    /// Returns since when a peer has been reachable, or `nil` if it is not.
    package func activeSince(_ id: MemberID) -> Instant? { peer(id)?.context.activity.since }

    /// Returns in which directions a stream is open: dialled by this member (`outbound`), and
    /// dialled by the peer (`inbound`).
    package func link(to id: MemberID) -> PeerLink {
        let peer = peer(id)
        return PeerLink(
            outbound: peer?.context.activity.hasStream ?? false, inbound: peer?.streamCount ?? 0 > 0
        )
    }

    /// Returns the program that a peer has reported last, even if it is disconnected.
    package func program(of id: MemberID) -> PeerProgram? { peer(id)?.context.program.last }

    /// Stores the program that a peer has reported outside of the streams, for example in its
    /// response to `/version`.
    package func note(_ program: PeerProgram, of id: MemberID) {
        peer(id)?.context.program.store(program)
    }

    /// Returns the number of streams that the peer has opened to this member. With 2, no message
    /// needs a POST.
    package func streamCount(_ id: MemberID) -> Int { peer(id)?.streamCount ?? 0 }

    package var leaderStatistics: LeaderStatistics { statistics.leader }
    package var serverStatistics: ServerStatistics { statistics.server(at: clock.monotonic()) }

    /// The traffic counters of all peers, sorted by member ID.
    package var traffic: [(id: MemberID, counters: PeerCounters)] {
        counters.withLock { $0 }.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}

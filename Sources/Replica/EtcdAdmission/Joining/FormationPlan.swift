//  Whether a member without data forms a cluster, joins one, or waits (Startup.md).

package import EtcdDataDirectory
package import EtcdMembership
package import Raft
package import RuntimeCore

/// Decides the next step from the states of the peers. Has no clock and no I/O.
///
/// Only the first of the expected members forms a cluster, from the ids that all of them offer. The
/// others then find their ids in its member list.
package struct FormationPlan: Sendable {
    package enum Step: Sendable, Hashable {
        /// Ask the peers again; the text says why.
        case wait(String)
        /// Start as one of the initial members of a new cluster.
        case form(local: Member, members: [Member])
        /// Start as a member that the cluster lists, and that has never run.
        case start(local: Member, members: [Member], clusterID: UInt64)
        /// Proceed as with `--join` and `--replace`.
        case join(endpoints: [String], replaces: String, clusterID: UInt64)
    }

    package enum Origin: Sendable {
        /// The directory shows no history. The id is that of `FounderFile`.
        case empty(MemberID)
        case returning(Rejoin)
    }

    /// A member whose address has had so many new ids within an hour does not replace itself.
    package static let idsPerHourMax = 3

    /// What this member tells its peers; `nil` if it has had a cluster.
    package let offer: FoundingOffer?
    /// The peer URLs to ask.
    package let peers: [String]

    private let name: String
    private let peerURLs: [String]
    private let expected: [Member]
    private let rejoin: Rejoin?
    /// The initial members according to the previous survey, if all were empty.
    private var founders: [Member]?

    /// - Parameter expected: the result of `ClusterFormation.initialMembers`.
    package init(name: String, peerURLs: [String], expected: [Member], origin: Origin) {
        self.name = name
        self.peerURLs = peerURLs
        self.expected = expected
        var others = expected.filter { $0.name != name }.flatMap(\.peerURLs)
        switch origin {
        case .empty(let id):
            rejoin = nil
            offer = expected.first { $0.name == name }.map {
                FoundingOffer(id: id, settings: Self.settings(of: $0, among: expected))
            }
        case .returning(let record):
            rejoin = record
            offer = nil
            others += record.peerURLs
        }
        peers = Set(others).subtracting(peerURLs).sorted()
    }

    private static func settings(of member: Member, among expected: [Member]) -> UInt64 {
        clusterID(of: expected.map(\.id) + [member.id])
    }

    /// - Parameter states: by URL, of `peers` and of processes that have called this one. A caller
    ///   can prevent a new cluster, but is not trusted with a join.
    package mutating func nextStep(_ states: [String: PeerState], now: WallTime) -> Step {
        let previous = founders.take()
        let found = peers.compactMap { url in
            states[url]?.cluster.map {
                (url: url, cluster: $0, removed: states[url]?.removed ?? [])
            }
        }.filter { isOwn($0.cluster) }
        if let id = offer?.id,
            !found.contains(where: { $0.cluster.hasRun(id) || $0.removed.contains(id) }),
            let step = found.lazy.compactMap({ Self.step(asFounder: id, of: $0.cluster) }).first
        {
            return step
        }
        if Set(found.map(\.cluster.clusterID)).count > 1 {
            let list = found.map { "\($0.url) in \(String($0.cluster.clusterID, radix: 16))" }
            return .wait(
                "the peers are in different clusters: \(list.joined(separator: ", ")). Stop those "
                    + "of the wrong one, and move their data aside")
        }
        let newest = found.max {
            ($0.removed.count, $0.cluster.members.count)
                < ($1.removed.count, $1.cluster.members.count)
        }
        if let newest {
            return join(newest.cluster, removed: newest.removed, via: found.map(\.url), now: now)
        }
        guard let offer else {
            return .wait("no member of its cluster responds at \(peers.joined(separator: ", "))")
        }
        return form(as: offer.id, states, previous: previous)
    }

    /// An outdated host name can lead to a member of any other cluster.
    private func isOwn(_ cluster: RunningCluster) -> Bool {
        if let rejoin { return rejoin.clusterID == cluster.clusterID }
        return !Set(peers + peerURLs).isDisjoint(with: cluster.members.flatMap(\.peerURLs))
    }

    // MARK: A new cluster

    private mutating func form(as id: MemberID, _ states: [String: PeerState], previous: [Member]?)
        -> Step
    {
        let callers = states.filter { $0.value.cluster?.members.contains(where: isHere) == true }
        if let caller = callers.keys.min() {
            return .wait(
                "\(caller) is in a cluster that has a member at this address; add the members of "
                    + "that cluster to --initial-cluster")
        }
        var members: [Member] = []
        var obstacles: [String] = []
        for var member in expected {
            switch member.name == name ? .success(id) : offeredID(of: member, states) {
            case .success(let offered): member.id = offered
            case .failure(let error): obstacles.append("\(member.name): \(error)")
            }
            members.append(member)
        }
        guard obstacles.isEmpty else {
            return .wait(
                "a new cluster needs all members of --initial-cluster to say that they have none; "
                    + obstacles.joined(separator: "; "))
        }
        guard members[0].name == name else {
            return .wait("no member has a cluster; \(members[0].name) is to form one")
        }
        // Responses come at different times. Two equal surveys show that all members were empty at
        // one moment, because an id is not offered again after its member has had a log.
        founders = members
        guard previous == members else { return .wait("no member has a cluster; asking again") }
        return .form(local: members[0], members: members.sorted { $0.id < $1.id })
    }

    private func offeredID(of member: Member, _ states: [String: PeerState])
        -> Result<MemberID, BootstrapError>
    {
        var problem = "no response"
        for url in member.peerURLs {
            switch states[url] {
            case .empty(let offer)?:
                if offer.settings == Self.settings(of: member, among: expected) {
                    return .success(offer.id)
                }
                problem = "\(url) has another --name, --initial-cluster or --initial-cluster-token"
            case .unknown(let reason)?: problem = "\(url): \(reason)"
            case .member?: problem = "\(url) is in a cluster that has none of these peer URLs"
            case nil: break
            }
        }
        return .failure(BootstrapError(description: problem))
    }

    /// Returns `nil` if the cluster was not formed with this id, or has not applied that yet.
    private static func step(asFounder id: MemberID, of cluster: RunningCluster) -> Step? {
        let members = cluster.members
        guard let local = members.first(where: { $0.id == id }) else { return nil }
        if members.contains(where: { cluster.hasRun($0.id) }) {
            return .start(local: local, members: members, clusterID: cluster.clusterID)
        }
        let isComplete = clusterID(of: members.map(\.id)) == cluster.clusterID
        return isComplete ? .form(local: local, members: members) : nil
    }

    // MARK: A running cluster

    private func join(
        _ cluster: RunningCluster, removed: [MemberID], via responding: [String], now: WallTime
    ) -> Step {
        let members = cluster.members
        let former =
            members.first { $0.id == rejoin?.formerID }
            ?? members.first { $0.name == name && !$0.isLearner }
            ?? members.first { $0.isStarted && isHere($0) }
        // The operator has replaced the member by hand, which needs no login here.
        if former == nil, rejoin?.hasBegun == false,
            let added = members.first(where: { isHere($0) && !$0.isLearner })
        {
            return .start(local: added, members: members, clusterID: cluster.clusterID)
        }
        let voters = members.filter { !$0.isLearner && $0 != former }
        let running = voters.filter { $0.peerURLs.contains(where: responding.contains) }
        // Those that respond may have missed the start of this member, and its votes.
        if rejoin == nil, let unstarted = voters.first(where: isHere),
            running.count < voters.count - 1, running.count <= voters.count / 2
        {
            return .wait(
                "too few members respond to tell whether member \(unstarted.id) has run at this "
                    + "address. Start the others. If you have just added it, start it with "
                    + "--initial-cluster-state existing")
        }
        let endpoints = (running + voters.filter { !running.contains($0) }).flatMap(\.clientURLs)
        if endpoints.isEmpty {
            return .wait(
                "the cluster at \(responding.joined(separator: ", ")) has had no leader yet. "
                    + "Start its other members. If it has never served a client, you can also "
                    + "delete the data of all members")
        }
        if let former, rejoin?.isLimited != false,
            recentIDs(among: removed + [former.id], now: now) >= Self.idsPerHourMax
        {
            return .wait(
                "this member has joined \(Self.idsPerHourMax) times within an hour, and has no "
                    + "data again. Check that its volume is mounted. It tries again when the hour "
                    + "has passed, or after etcdctl member remove \(former.id)")
        }
        let hasPlace = former != nil || rejoin.map { $0.formerID != .none } == true
        var replaces = hasPlace ? name : ""
        if let former, !former.isLearner, former.name != name { replaces = "\(former.id)" }
        return .join(endpoints: endpoints, replaces: replaces, clusterID: cluster.clusterID)
    }

    /// Counts the ids that were given to this address within the last hour. A member without data
    /// cannot keep a count, but an id is a hash of the address and the second of its addition. The
    /// next hour is searched as well, because the clock of the cluster may be ahead.
    private func recentIDs(among ids: [MemberID], now: WallTime) -> Int {
        let ids = Set(ids)
        if ids.count < Self.idsPerHourMax { return 0 }
        return (Int64(-3_600)...3_600).count { seconds in
            let time = WallTime(unixNanoseconds: now.unixNanoseconds &+ seconds * 1_000_000_000)
            return ids.contains(Member(name: "", peerURLs: peerURLs, token: "", addedAt: time).id)
        }
    }

    private func isHere(_ member: Member) -> Bool {
        member.peerURLs.contains(where: peerURLs.contains)
    }
}

//  Whether a member without data bootstraps a cluster, joins one, or waits (Admission.md).

package import EtcdDataDirectory
package import EtcdMembership
package import Raft
import RuntimeCore

/// Decides the next step of an empty member from the states of its peers. It is used with
/// `--initial-cluster-state auto`, and to rejoin after a repair. Has no clock and no I/O.
///
/// Only the first of the expected members bootstraps a cluster, from the IDs that all of them
/// offer. The other members then find their IDs in its member list.
package struct FormationPlan: Sendable {
    package enum Step: Sendable, Hashable {
        /// Ask the peers again; the text says why.
        case wait(Situation, String, MemberWait.Cause? = nil)
        /// Start as one of the initial members of a new cluster.
        case form(local: Member, members: [Member])
        /// Start as a member that the cluster lists, and that has never run.
        case start(local: Member, members: [Member], clusterID: UInt64)
        /// Proceed as with `--join` and `--replace`.
        case join(endpoints: [String], replaces: String, clusterID: UInt64)
    }

    package enum Origin: Sendable {
        /// The data directory has never been in a cluster. The ID is derived from
        /// `AdmissionRecord.founder`.
        case empty(MemberID)
        case returning(Rejoin)
    }

    /// The offer to bootstrap that this member shows its peers; `nil` if it has been in a cluster.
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

    /// Returns the next step.
    ///
    /// - Parameter survey: the reports of `peers`, and of other processes that have connected to
    ///   this one. Such a process can prevent a bootstrap, but this member never joins its cluster.
    package mutating func nextStep(_ survey: Survey) -> Step {
        let previous = founders.take()
        let found = survey.reports.filter { peers.contains($0.url) }.compactMap { peer in
            peer.cluster.map { (url: peer.url, cluster: $0, removed: peer.removed) }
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
                .peersDiffer,
                "the peers are in different clusters: \(list.joined(separator: ", ")). Stop the "
                    + "members of the wrong cluster")
        }
        // Use the most complete member list. A snapshot lacks the name of an initial member that
        // has never served, so a peer that started from a snapshot may take it for a newly added
        // member.
        let newest = found.max { one, other in
            let first = one.cluster.members
            let second = other.cluster.members
            return (one.removed.count, first.count, first.count(where: \.isStarted))
                < (other.removed.count, second.count, second.count(where: \.isStarted))
        }
        if let newest { return join(newest.cluster, via: found.map(\.url)) }
        guard let offer else {
            let text = "no member of its cluster responds at \(peers.joined(separator: ", "))"
            guard let other = survey.reports.first(where: { $0.cluster != nil }) else {
                return .wait(.noMajority, text)
            }
            return .wait(
                .noMajority, "\(text), and \(other.url) is in another cluster", .otherCluster)
        }
        return form(as: offer.id, survey, previous: previous)
    }

    /// Whether this is the cluster that the member belongs to. An outdated host name can lead to a
    /// member of any other cluster.
    private func isOwn(_ cluster: RunningCluster) -> Bool {
        if let rejoin { return rejoin.clusterID == cluster.clusterID }
        return !Set(peers + peerURLs).isDisjoint(with: cluster.members.flatMap(\.peerURLs))
    }

    // MARK: A new cluster

    private mutating func form(as id: MemberID, _ survey: Survey, previous: [Member]?) -> Step {
        if let caller = survey.reports.first(where: { $0.members.contains(where: isHere) })?.url {
            return .wait(
                .wrongSettings,
                "\(caller) is in a cluster that has a member at this address. Add the members of "
                    + "that cluster to --initial-cluster")
        }
        var members: [Member] = []
        var problems: [String] = []
        var situation = Situation.noMajority
        for var member in expected {
            switch member.name == name ? .success(id) : offeredID(of: member, survey) {
            case .success(let offered): member.id = offered
            case .failure(let error):
                problems.append("\(member.name): \(error)")
                if error.situation == .wrongSettings { situation = .wrongSettings }
            }
            members.append(member)
        }
        // If an expected member has data, correcting the settings would not allow a bootstrap, so
        // the situation is not `wrongSettings`.
        if expected.contains(where: { survey.reports[$0].map { $0.state != .empty } == true }) {
            situation = .noMajority
        }
        guard problems.isEmpty else {
            let hasUsedPeer = expected.compactMap { survey.reports[$0] }.contains {
                $0.offer == nil && $0.cluster == nil
            }
            return .wait(
                situation,
                "found no running cluster; check that --initial-cluster lists the current members. "
                    + "A new cluster bootstraps only when all of them run without data: "
                    + problems.joined(separator: "; "), hasUsedPeer ? .partlyEmpty : nil)
        }
        guard members[0].name == name else {
            return .wait(
                .noMajority,
                "all members are empty; waiting for \(members[0].name) to bootstrap the cluster")
        }
        // Responses come at different times. Two equal surveys show that all members were empty at
        // one moment, because a member never offers an ID again after it has had a WAL.
        founders = members
        guard previous == members else {
            return .wait(
                .noMajority, "all members are empty; checking once more before the bootstrap")
        }
        return .form(local: members[0], members: members.sorted { $0.id < $1.id })
    }

    private func offeredID(of member: Member, _ survey: Survey) -> Result<MemberID, BootstrapError>
    {
        guard let peer = survey.reports[member] else {
            let text = survey.problems(at: member.peerURLs)
            return .failure(BootstrapError(description: text, situation: .noMajority))
        }
        guard let offer = peer.offer else {
            let text =
                peer.cluster == nil
                ? "\(peer.url) has been in a cluster before, or its --initial-cluster-state is "
                    + "not auto"
                : "\(peer.url) is in a cluster that has none of these peer URLs"
            return .failure(BootstrapError(description: text, situation: .noMajority))
        }
        if offer.settings == Self.settings(of: member, among: expected) {
            return .success(offer.id)
        }
        return .failure(
            .settings(
                "\(peer.url) has another --name, --initial-cluster or --initial-cluster-token"))
    }

    /// Returns how to start in a cluster that was bootstrapped with the offered `id`. Returns `nil`
    /// if the cluster does not list that ID, or has not applied all its initial members yet.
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

    private func join(_ cluster: RunningCluster, via responding: [String]) -> Step {
        let members = cluster.members
        let former =
            members.first { $0.id == rejoin?.formerID }
            ?? members.first { $0.name == name && !$0.isLearner }
            ?? members.first { $0.isStarted && isHere($0) }
            ?? members.first { $0.isStarted && $0.name == name }
        // The operator has replaced the member by hand, so this process needs no credentials to
        // start.
        if former == nil, rejoin?.hasBegun == false,
            let added = members.first(where: { isHere($0) && !$0.isLearner })
        {
            return .start(local: added, members: members, clusterID: cluster.clusterID)
        }
        let voters = members.filter { !$0.isLearner && $0 != former }
        let running = voters.filter { $0.peerURLs.contains(where: responding.contains) }
        // Too few members respond: they may have missed that this member has run and voted.
        if rejoin == nil, let unstarted = voters.first(where: isHere),
            running.count < voters.count - 1, running.count <= voters.count / 2
        {
            return .wait(
                .noMajority,
                "too few members respond to tell whether member \(unstarted.id) has run at this "
                    + "address. Start the other members")
        }
        let endpoints = (running + voters.filter { !running.contains($0) }).flatMap(\.clientURLs)
        if endpoints.isEmpty {
            return .wait(
                .noMajority,
                "the cluster at \(responding.joined(separator: ", ")) has had no leader yet. "
                    + "Start its other members")
        }
        let hasPlace = former != nil || rejoin != nil
        var replaces = hasPlace ? name : ""
        if let former, !former.isLearner, former.name != name { replaces = "\(former.id)" }
        return .join(endpoints: endpoints, replaces: replaces, clusterID: cluster.clusterID)
    }

    private func isHere(_ member: Member) -> Bool { member.hasAny(of: peerURLs) }
}

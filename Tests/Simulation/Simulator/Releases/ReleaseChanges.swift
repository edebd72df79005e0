//  A simulated operator who changes the releases of members, adds and removes members, and
//  downgrades the cluster.

import EtcdMembership
import EtcdProto
import EtcdRequests
import EtcdStateMachine
import Raft
import RuntimeCore

struct ReleaseChanges {
    private static let membersMax = 8

    private let plan: SimulationPlan
    private var random: RandomSource
    private let port = SimulatedReplyPort(number: 998)
    private var token: UInt64 = 0
    /// The requested addition.
    private var joining: (member: Member, release: Release)?
    /// The number of members that now run another release, or have joined with one.
    private(set) var count = 0

    init(plan: SimulationPlan, random: inout RandomSource) {
        self.plan = plan
        self.random = random.split()
    }

    /// The time until the next change, in nanoseconds.
    mutating func pause() -> UInt64 {
        UInt64(100 + random.below(plan.releases.pauseMilliseconds)) * 1_000_000
    }

    /// Makes one change, if the rules permit the one that was drawn.
    mutating func act(in cluster: SimulatedCluster) throws {
        let running = cluster.running
        guard !running.isEmpty else { return }
        let member = running[random.below(running.count)]
        if plan.releases.lowersBesideEtcd36 {
            let etcd36 = Release(.etcd, minor: 6)
            if running.contains(where: { $0.release == etcd36 }) {
                lower(via: member, cluster)
            } else if cluster.permits(etcd36, for: member) {
                try replace(member, by: etcd36, cluster)
            }
            return
        }
        switch random.below(8) {
        case 0: add(via: member, cluster)
        case 1: remove(via: member, cluster)
        case 2: if plan.releases.lowers { lower(via: member, cluster) }
        default:
            let release = draw()
            guard joining == nil, cluster.permits(release, for: member) else { return }
            try replace(member, by: release, cluster)
        }
    }

    private mutating func draw() -> Release {
        Release(random.oneIn(2) ? .etcd : .etcdSwift, minor: 5 + random.below(3))
    }

    private mutating func replace(
        _ member: SimulatedMember, by release: Release, _ cluster: SimulatedCluster
    ) throws {
        count += 1
        let pause = UInt64(50 + random.below(1_000)) * 1_000_000
        try cluster.replace(member, by: release, after: pause)
    }

    // MARK: membership

    private mutating func add(via member: SimulatedMember, _ cluster: SimulatedCluster) {
        let release = draw()
        guard joining == nil, cluster.members.count < ReleaseChanges.membersMax,
            !cluster.isDowngrading, cluster.permits(release, for: nil),
            let handler = member.process?.handler
        else { return }
        let added = Member(
            name: "", peerURLs: [SimulatedCluster.url(cluster.members.count)], token: "",
            addedAt: member.clock.now().wall)
        cluster.trace.add(cluster.time.now, member.number, "adds \(added.id), \(release)")
        if case .success = handler.cluster.addMember(added, address: address()) {
            joining = (added, release)
        }
    }

    private mutating func remove(via member: SimulatedMember, _ cluster: SimulatedCluster) {
        guard joining == nil, let handler = member.process?.handler else { return }
        let current = handler.members.list
        // A member that joins knows no others at first.
        guard current.count > 2 else { return }
        let target = current[random.below(current.count)].id
        guard let removed = cluster.member(target), cluster.permitsRemoval(of: removed)
        else { return }
        cluster.trace.add(cluster.time.now, member.number, "removes \(target)")
        removed.isLeaving = true
        _ = handler.cluster.removeMember(target, address: address())
    }

    private mutating func address() -> ReplyAddress {
        token += 1
        return ReplyAddress(port: port, token: token)
    }

    /// Starts the member whose addition has succeeded.
    mutating func collect(in cluster: SimulatedCluster) throws {
        for reply in port.take() {
            if case .members(let members) = reply.reply, let joining,
                members.contains(where: { $0.id == joining.member.id })
            {
                try start(joining.member, joining.release, cluster)
            }
        }
    }

    private mutating func start(_ member: Member, _ release: Release, _ cluster: SimulatedCluster)
        throws
    {
        joining = nil
        count += 1
        try cluster.addMember(id: member.id, release: release)
    }

    // MARK: versions

    private mutating func lower(via member: SimulatedMember, _ cluster: SimulatedCluster) {
        guard joining == nil, !cluster.isDowngrading, let handler = member.process?.handler,
            let version = cluster.checkers.v2Log.clusterVersion, version > .etcd35
        else { return }
        var request = DowngradeRequest()
        request.action = .enable
        request.version = version.lineBelow.description
        cluster.trace.add(cluster.time.now, member.number, "lowers to \(request.version)")
        _ = handler.versions.downgrade(request, context: CallContext(), address: address())
    }

    // MARK: end

    /// Replaces all members by the newest etcd-swift, cancels a downgrade, and starts a member that
    /// may have been added without a response.
    mutating func finish(in cluster: SimulatedCluster) throws {
        cluster.cancelsDowngrades = true
        if let joining, cluster.member(joining.member.id) == nil {
            try start(joining.member, .newest, cluster)
        }
        for member in cluster.members where !member.isRetired && member.release != .newest {
            try replace(member, by: .newest, cluster)
        }
    }
}

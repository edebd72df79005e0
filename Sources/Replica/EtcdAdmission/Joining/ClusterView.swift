//  Which members are running, as far as a joining process can tell, and whether it is connected to
//  them.

package import EtcdMembership
package import Raft
package import RuntimeCore

/// One observation of a cluster by a process that wants to join it.
package struct JoinSurvey: Sendable {
    /// The reports were read between `began` and `time`.
    package var began: Instant
    package var time: Instant
    /// The member list, from a linearizable read.
    package var cluster: RunningCluster
    package var leader: MemberID
    /// The reports of the members that have responded.
    package var reports: [MemberID: PeerTraffic]
    /// The connections between the newcomer and each member.
    package var links: [MemberID: PeerLink]
    /// False at cluster version 3.3, where a member that is added as a learner is a voter.
    var hasLearners: Bool
    /// The size of the endpoint's database.
    package var databaseBytes = 0
    /// Whether the endpoints add a member only while all voters run, as older releases of etcd do.
    package var needsAllVoters = false
    /// The members that are about to remove themselves for a repair. Filled only if
    /// `needsAllVoters`.
    package var leaving: [MemberID] = []

    var members: [Member] { cluster.members }

    package init(
        time: Instant, cluster: RunningCluster, leader: MemberID,
        reports: [MemberID: PeerTraffic] = [:], links: [MemberID: PeerLink] = [:],
        hasLearners: Bool = true
    ) {
        began = time
        self.time = time
        self.cluster = cluster
        self.leader = leader
        self.reports = reports
        self.links = links
        self.hasLearners = hasLearners
    }
}

/// Derives from successive surveys which members are running. Has no clock and no I/O.
///
/// A member may be running although the joining process cannot reach it. So a member counts as lost
/// only if the leader has received nothing from it for some time; a running member responds to
/// every heartbeat. etcd's gauge of active peers is not used, because it can stay at 1 for a member
/// that is down.
struct ClusterView: Sendable {
    enum State: Sendable, Hashable {
        case running, lost
        /// The member does not respond, but it is too early to count it as lost.
        case unknown
    }

    /// How long the leader must receive nothing from a member before that member counts as lost.
    let silenceMilliseconds: UInt64
    private var survey = JoinSurvey(
        time: Instant(nanoseconds: 0), cluster: RunningCluster(members: [], clusterID: 0),
        leader: .none)
    /// The last report of each member.
    private var reports: [MemberID: PeerTraffic] = [:]
    private var lastActive: [MemberID: Instant] = [:]
    /// The time of the first report of the current leader.
    private var observedSince: Instant?

    /// The time until a member counts as lost is the election timeout, but at least five seconds,
    /// the interval by which etcd judges the health of a member.
    init(electionMilliseconds: UInt64) { silenceMilliseconds = max(5_000, electionMilliseconds) }

    mutating func add(_ new: JoinSurvey) {
        if new.leader != survey.leader { observedSince = nil }
        survey = new
        var active = Set(new.reports.keys).union(new.links.filter(\.value.outbound).keys)
        active.insert(new.leader)
        for (id, report) in new.reports {
            guard let old = reports.updateValue(report, forKey: id) else { continue }
            for member in new.members.map(\.id) {
                let growth = (report.receivedBytes[member] ?? 0) - (old.receivedBytes[member] ?? 0)
                if growth > 0 { active.insert(member) }
                // A counter that decreases means that the reporting member has restarted.
                if growth < 0 { observedSince = nil }
            }
        }
        for id in active { lastActive[id] = new.time }
        if observedSince == nil, new.reports[new.leader] != nil { observedSince = new.time }
    }

    /// Returns the state of a member at the time of the last survey.
    func state(of id: MemberID) -> State {
        if lastActive[id] == survey.time { return .running }
        guard let observedSince, survey.reports[survey.leader] != nil else { return .unknown }
        // Count only from the end of one survey to the beginning of another. A message may have
        // arrived at any time during a survey.
        let silentSince = max(observedSince, lastActive[id] ?? observedSince)
        let end = silentSince.advanced(byMilliseconds: silenceMilliseconds)
        return survey.began < end ? .unknown : .lost
    }

    /// Returns the message for the operator about a member whose state is `unknown`.
    func doubt(about member: Member) -> String {
        survey.reports[survey.leader] == nil
            ? "--replace: cannot ask the leader whether member \(member.title) is lost. Make the "
                + "leader's peer port reachable from this machine; see "
                + "troubleshooting.md#a-member-cannot-join"
            : "--replace: checking that the cluster receives nothing from member \(member.title)"
    }

    /// Returns why the joining process could not work as a voter, or `nil` if it could. It needs
    /// connections in both directions to all running voters, and must have a quorum with them.
    ///
    /// - Parameter lost: the member that it replaces.
    func linkProblem(replacing lost: MemberID?) -> String? {
        let voters = survey.members.filter { !$0.isLearner && $0.id != lost }
        let running = voters.filter { lastActive[$0.id].map(isRecent) ?? false }
        let required = running.count + 1 > (voters.count + 1) / 2 ? running : voters
        let unreachable = required.filter { survey.links[$0.id]?.outbound != true }
        if !unreachable.isEmpty {
            // A member that has moved keeps running, because it opens connections itself.
            let moves = unreachable.filter { member in running.contains { $0.id == member.id } }
                .map {
                    ". Member \($0.title) is running; if it has moved, run: etcdctl member update "
                        + "\($0.id) --peer-urls=NEW_URLS"
                }
            return "cannot connect to the peer URLs of the cluster, "
                + "\(unreachable.flatMap(\.peerURLs).joined(separator: ", ")): check DNS, the "
                + "firewall and the settings --peer-cert-file, --peer-key-file and "
                + "--peer-trusted-ca-file\(moves.joined())"
        }
        let silent = required.filter { survey.links[$0.id]?.inbound != true }
        if silent.isEmpty { return nil }
        return "the peer URLs of this member cannot be reached by "
            + "\(silent.map(\.title).joined(separator: ", ")): check DNS, the firewall and the "
            + "settings --initial-advertise-peer-urls, --listen-peer-urls and --peer-cert-file"
    }

    private func isRecent(_ time: Instant) -> Bool {
        survey.time < time.advanced(byMilliseconds: silenceMilliseconds)
    }
}

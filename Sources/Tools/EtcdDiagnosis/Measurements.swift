//  What was measured in a cluster or in a data directory: the input of all rules.

import EtcdDataDirectory
import EtcdProto
import EtcdTLS
import RuntimeCore

/// Everything that `diagnose` has measured in a cluster or in a data directory.
struct Measurements: Sendable {
    /// The result of a call that needs a quorum.
    enum Probe: Sendable, Equatable {
        case succeeded
        case failed(String)
        case notTried
    }

    /// Whether the members that respond are connected to a member that does not.
    enum PeerView: Sendable {
        case connected, disconnected, unknown
    }

    /// An endpoint that has responded.
    struct Endpoint: Sendable {
        let address: String
        var status: StatusResponse
        var read = Probe.notTried
        /// The members that it lists; `nil` if the list could not be read.
        var listed: [ClusterMember]?
        /// Whether `status` was derived from the metrics, because the call needs authentication.
        var isSeenWithoutLogin = false
        /// The other members that have responded at this address, as behind a load balancer.
        var others: [Endpoint] = []
        /// Whether several processes with the same member ID respond at this address.
        var hasCopies = false
        /// Whether a further connection to this address has failed.
        var isUnreliable = false

        var isBalanced: Bool { !others.isEmpty }
        var memberID: UInt64 { status.header?.memberID ?? 0 }
        /// `nil` if the status was derived from the metrics.
        var clusterID: UInt64? { isSeenWithoutLogin ? nil : status.header?.clusterID }

        /// Compares the cluster IDs only if both are known.
        func hasSameIDs(as other: Endpoint) -> Bool {
            memberID == other.memberID
                && Set([clusterID, other.clusterID].compactMap(\.self)).count < 2
        }
    }

    /// The measurements of one member.
    struct Member: Sendable {
        let id: UInt64
        var name = ""
        var isLearner = false
        /// Empty if the member has never started.
        var clientURLs: [String] = []
        var peerURLs: [String] = []
        /// The endpoint that responded.
        var endpoint = ""
        /// The response to the call Status; `nil` if the member did not respond.
        var status: StatusResponse?
        /// Whether `status` was derived from the metrics, because the call needs authentication.
        var isSeenWithoutLogin = false
        /// Why the member serves no clients yet, as reported by the member itself or by a peer.
        var wait: MemberWait?
        /// The error that explains why `status` is `nil`.
        var failure = ""
        /// What the other members say about this one, if `status` is `nil`.
        var peerView = PeerView.disconnected
        /// Whether a member of another cluster responds at its client URL.
        var isReplaced = false
        /// The result of a linearizable read.
        var read = Probe.notTried
        /// The result of a request that passes through the Raft log like a write, but changes
        /// nothing.
        var proposal = Probe.notTried
        /// Whether the command line of a member of etcd has `--force-new-cluster`.
        var hasForceFlag = false
        /// Whether a member of etcd serves the v2 keys without credentials, but not the v3 keys.
        var hasOpenV2Keys = false
        /// The rejected calls with the addresses of their clients, which only root can read.
        var lockouts: [MetricsReading.Lockout] = []
        /// Why `/health` reports an error; empty if the member is healthy.
        var healthError = ""
        /// Whether `/health` responded.
        var hasHealthPage = false
        var metrics: MemberMetrics?
        /// The seconds by which the member's clock is ahead of the local clock. The width of the
        /// range is the uncertainty of the measurement.
        var clockLead: ClosedRange<Double>?
        /// The hash of the member's keys, taken at the same revision on all members.
        var hash: HashKVResponse?

        /// The member's name for messages, or its hexadecimal ID if it has no name yet.
        var title: String { name.isEmpty ? String(id, radix: 16) : name }
        var hasStarted: Bool { !name.isEmpty || !clientURLs.isEmpty }
        var hasFullDisk: Bool { metrics?.latest["etcd_swift_disk_full"] == 1 }
        /// The version of etcd-swift or of etcd that the member runs.
        var release: String { metrics?.latest.ownVersion ?? status?.version ?? "" }
        /// Whether the member is known to run etcd. On its peer port, etcd's status has no header.
        var runsEtcd: Bool {
            metrics.map { $0.latest.ownVersion == nil } ?? (status != nil && status?.header == nil)
        }
    }

    /// A certificate, and where it was found.
    struct Certificate: Sendable {
        let place: String
        let summary: CertificateSummary

        /// Returns the certificates in PEM files. Skips empty paths and unreadable files. Also
        /// skips files with more than ten certificates: these are bundles of public CAs, which
        /// always contain some expired ones.
        static func inFiles(_ paths: [String]) -> [Certificate] {
            Set(paths).sorted().filter { !$0.isEmpty }.flatMap { path in
                let found = (try? CertificateSummary.read(path)) ?? []
                return found.count > 10
                    ? [] : found.map { Certificate(place: path, summary: $0) }
            }
        }
    }

    /// The number of leases in the cluster, and what a sample of them has shown.
    struct Leases: Sendable {
        var count = 0
        var sampled = 0
        /// The sampled leases that have no key.
        var unused: [Int64] = []
    }

    /// Something that could not be measured.
    struct Gap: Sendable {
        let subject: String
        let reason: String
        var step: String?
        let next: Finding.Command
        /// Whether `diagnose` must fail without this measurement.
        var isEssential = false
    }

    /// Seconds since 1970.
    var now = 0
    /// All members of the cluster; empty if no member responded, and for a data directory.
    var members: [Member] = []
    /// False if the member list could not be read, usually for lack of credentials. `members` then
    /// has only the endpoints that responded.
    var hasAllMembers = true
    /// The processes that wait at startup and are not in `members`. The title is an endpoint or a
    /// member ID.
    var waiting: [(title: String, wait: MemberWait)] = []
    /// Why the endpoints of the command line did not respond, if no list of members is known.
    var unreachable: [(endpoint: String, reason: String)] = []
    /// The endpoints that have responded, first those of the command line.
    var endpoints: [Endpoint] = []
    /// The endpoints that report the same member ID, but lead to different processes.
    var copies: [Endpoint] = []
    /// The given host names that have more addresses than the cluster has members.
    var ambiguousHosts: [String] = []
    /// The number of v3 keys; `nil` if they could not be counted.
    var keyCount: Int64?
    /// Whether `alarms` could be read.
    var knowsAlarms = false
    var alarms: [AlarmMember] = []
    var leases = Leases()
    /// The keys and clients that lead in load, watches or leases; `nil` if they are not known.
    var usage: UsageReport?
    /// Whether findings must name no key and no client, because every user may read them.
    var hidesNames = false
    var certificates: [Certificate] = []
    /// One description for each peer port that clients can use, and so bypass authentication.
    var peerPortAccess: [String] = []
    /// The key prefixes that occupy the most space. Measured only if space is low.
    var prefixes: [PrefixSize] = []
    /// The path of the examined data directory; an empty string if a running cluster is examined.
    var directory = ""
    var directorySpace: Space?
    /// The cluster version in the data directory, if this program has run in it.
    var directoryVersion: SemanticVersion?
    /// The corruption that `etcd-swift check` finds in the data directory, one text for each error.
    var fileErrors: [String] = []
    /// The description of a lineage conflict with its peers that the member has recorded in its
    /// data directory; `nil` if there is none.
    var conflict: String?
    /// The advice for repairing `fileErrors` that loses the least data.
    var remedy: String?
    /// The WAL directory, if it is not in the data directory.
    var walDirectory: String?
    /// The size of the largest database, if it was too large for a comparison of the members' keys;
    /// otherwise 0.
    var uncomparedBytes: Int64 = 0
    var gaps: [Gap] = []

    /// Members that responded.
    var responding: [Member] { members.filter { $0.status != nil } }

    /// Whether a linearizable read has succeeded. If not, the cluster may still have a quorum.
    var hasConfirmedQuorum: Bool { members.contains { $0.read == .succeeded } }

    /// Sets `peerView` of the members that did not respond, from the metrics of the others.
    mutating func derivePeerViews() {
        let views = members.compactMap { $0.metrics.map { $0.latest.activePeers ?? [] } }
        for place in members.indices where members[place].status == nil {
            let isConnected = views.contains { $0.contains(members[place].id) }
            members[place].peerView =
                views.isEmpty ? .unknown : isConnected ? .connected : .disconnected
        }
    }

    /// The database usage of the data directory, or of the member that is closest to its quota.
    var space: Space? {
        directorySpace ?? members.compactMap(Space.init).max { $0.share < $1.share }
    }

    /// The number and the size of the v2 keys on the member that has applied the most entries;
    /// `nil` if no member reports them, as with etcd.
    var v2Keys: (count: Int, bytes: Int)? {
        let applied = "etcd_server_proposals_applied_total"
        let readings = members.compactMap(\.metrics?.latest).filter {
            $0["etcd_swift_v2_keys"] != nil
        }
        return readings.max { $0[applied] ?? 0 < $1[applied] ?? 0 }.map {
            (Int($0["etcd_swift_v2_keys"] ?? 0), max(0, Int($0["etcd_swift_v2_keys_bytes"] ?? 0)))
        }
    }

    /// Such as `30 v2 keys (5 KiB)`; `nil` if none are known.
    var v2KeysText: String? {
        guard let (count, bytes) = v2Keys, count > 0 else { return nil }
        return "\(counted(count, "v2 key")) (\(SizeText.text(bytes)))"
    }

    func title(of member: UInt64) -> String {
        members.first { $0.id == member }?.title ?? String(member, radix: 16)
    }
}

/// How much of its quota a database uses, and how much history a compaction could delete.
struct Space: Sendable {
    /// Bytes that count against the quota: the pages in use, or with etcd the whole file.
    var used: Int64
    var inUse: Int64
    var quota: Int64
    var revision: Int64
    /// Revisions since the last compaction.
    var history: Int64
    var keys: Int64
    /// Whether the database file shrinks by itself, which it does in etcd-swift but not in etcd.
    var shrinks: Bool
    /// The size of the v2 keys; 0 if it is not known.
    var v2Bytes: Int64 = 0

    /// Once a database uses this fraction of its quota, `diagnose` examines what occupies the
    /// space. The value is just above one half, where automatic compaction in the mode `quota`
    /// begins.
    static let watchedShare = 0.55

    /// From this fraction on, the database counts as almost full.
    static let fullShare = 0.8

    var share: Double { quota > 0 ? Double(used) / Double(quota) : 0 }

    /// Whether most records are old versions of keys.
    var isMostlyHistory: Bool { history >= max(100, 10 * keys) && !isMostlyV2 }
    /// Whether the v2 keys take most of the space. The database may have two copies of them.
    var isMostlyV2: Bool { Double(v2Bytes) > 0.45 * Double(inUse) }

    var text: String {
        "\(SizeText.text(Int(used))) of \(SizeText.text(Int(quota))) (\(Int(share * 100)) %)"
    }
}

extension Space {
    /// Derives the usage from a member's status and metrics. Returns `nil` if the member did not
    /// respond, or has no quota.
    init?(_ member: Measurements.Member) {
        guard let status = member.status else { return nil }
        let metrics = member.metrics
        // Status contains the quota from 3.6 on.
        let quota =
            status.dbSizeQuota != 0
            ? status.dbSizeQuota : Int64(metrics?.value("etcd_server_quota_backend_bytes") ?? 0)
        guard quota > 0 else { return nil }
        let revision = status.header?.revision ?? 0
        let compacted = metrics?.value("etcd_debugging_mvcc_compact_revision") ?? Double(revision)
        let shrinks = metrics?.latest.ownVersion != nil
        self.init(
            used: shrinks ? status.dbSizeInUse : status.dbSize, inUse: status.dbSizeInUse,
            quota: quota, revision: revision, history: revision - Int64(max(0, compacted)),
            keys: Int64(metrics?.value("etcd_debugging_mvcc_keys_total") ?? 0), shrinks: shrinks,
            v2Bytes: Int64(metrics?.value("etcd_swift_v2_keys_bytes") ?? 0))
    }
}
